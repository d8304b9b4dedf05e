//! Compiles each interface's actions for reserved destination addresses (forwarding rules section 5).

use crate::catalog::reason::{DropReason, PuntReason};
use crate::compile::numbering::Numbering;
use crate::compile::output::{Relay, ReservedAction, ReservedTable};
use crate::compile::resolve::{Local, LocalAccess, LocalTrunk};
use crate::topology::{RedundancyMode, ReservedPolicy};
use crate::types::MacAddr;

/// A table that drops everything for the same reason.
pub(super) fn drop_all(reason: DropReason) -> ReservedTable {
    let drop = ReservedAction::Drop(reason);
    ReservedTable {
        link_local: [drop; 16],
        registration: [drop; 16],
        pvst: drop,
        vendor: drop,
        probe: drop,
        relay: Vec::new(),
    }
}

/// The role of an interface in the underlay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnUnderlay {
    /// The interface is not part of the underlay.
    No,
    /// The interface carries underlay links.
    Link,
    /// The interface is a member of a LAG that carries underlay links.
    Lag,
    /// The interface is a tap to the kernel.
    Kernel,
}

/// Builds the table of an interface. Control frames belong to the physical link, so a trunk's actions apply even if an
/// access port shares the device.
pub(super) fn build(
    local: &Local<'_>,
    trunk: Option<&LocalTrunk<'_>>,
    access: Option<&LocalAccess<'_>>,
    underlay: OnUnderlay,
    numbering: &Numbering,
) -> ReservedTable {
    let mut table = match (trunk, access, underlay) {
        (Some(trunk), ..) if !trunk.is_up => drop_all(DropReason::AdminDown),
        (Some(trunk), ..) => on_trunk(local, trunk, numbering),
        (None, Some(access), _) if !access.is_up => drop_all(DropReason::AdminDown),
        (None, Some(_), _) => on_access(),
        (None, None, OnUnderlay::Link | OnUnderlay::Lag) => on_underlay(),
        (None, None, OnUnderlay::Kernel) => drop_all(DropReason::Reserved),
        (None, None, OnUnderlay::No) => drop_all(DropReason::PortUnbound),
    };
    // The underlay needs LACP even if the LAG has no trunk, or one that is administratively down.
    if underlay == OnUnderlay::Lag {
        table.link_local[0x2] = ReservedAction::Consume(PuntReason::SlowProtocol);
    }
    table
}

/// The table of an interface that carries only the underlay. It consumes LLDP to identify the neighbouring switch.
fn on_underlay() -> ReservedTable {
    let mut table = drop_all(DropReason::Reserved);
    table.link_local[0xe] = ReservedAction::Consume(PuntReason::Lldp);
    table
}

/// The table of an access port, which also applies inside a tunnel.
pub(super) fn on_access() -> ReservedTable {
    let bpdu = ReservedAction::Drop(DropReason::BpduOnAccess);
    let mut table = drop_all(DropReason::Reserved);
    table.link_local[0x0] = bpdu;
    table.link_local[0x8] = bpdu;
    table.pvst = bpdu;
    table.probe = ReservedAction::Consume(PuntReason::LoopProbe);
    table
}

fn on_trunk(local: &Local<'_>, trunk: &LocalTrunk<'_>, numbering: &Numbering) -> ReservedTable {
    let is_blocked = trunk.blocked.is_some_and(|blocked| blocked.port.is_some());
    let spanning_tree = |reason| match trunk.gateway.mode {
        // A blocked trunk separates two spanning trees, so neither should depend on the other's BPDUs.
        RedundancyMode::StpTransparent if !is_blocked => ReservedAction::Relay(Some(reason)),
        _ => ReservedAction::Consume(reason),
    };
    let mut table = drop_all(DropReason::Reserved);
    table.link_local[0x0] = spanning_tree(PuntReason::Bpdu);
    table.link_local[0x8] = spanning_tree(PuntReason::Bpdu);
    table.link_local[0x2] = ReservedAction::Consume(PuntReason::SlowProtocol);
    table.link_local[0xe] = ReservedAction::Consume(PuntReason::Lldp);
    table.pvst = spanning_tree(PuntReason::Pvst);
    table.probe = ReservedAction::Consume(PuntReason::LoopProbe);
    for (last, action) in (0x00..).zip(&mut table.link_local) {
        apply_policy(trunk, last, action);
    }
    for (last, action) in (0x20..).zip(&mut table.registration) {
        apply_policy(trunk, last, action);
    }
    table.relay = relays(local, trunk, numbering);
    table
}

/// Relays an address if the gateway bridge's policy passes it. The topology check rejects policies for addresses with a
/// fixed action.
fn apply_policy(trunk: &LocalTrunk<'_>, last: u8, action: &mut ReservedAction) {
    let address = MacAddr::new([0x01, 0x80, 0xc2, 0x00, 0x00, last]);
    if trunk.gateway.reserved.get(&address) == Some(&ReservedPolicy::Pass) {
        *action = ReservedAction::Relay(None);
    }
}

fn relays(local: &Local<'_>, trunk: &LocalTrunk<'_>, numbering: &Numbering) -> Vec<Relay> {
    local
        .trunks
        .iter()
        .filter(|other| {
            other.is_usable
                && other.blocked.is_none_or(|blocked| blocked.port.is_none())
                && other.gateway.name == trunk.gateway.name
                && other.trunk.name != trunk.trunk.name
        })
        .filter_map(|other| {
            Some(Relay {
                interface: other.interface,
                port: numbering.port_id(&other.trunk.name)?,
                vids: other.carried.clone(),
            })
        })
        .collect()
}
