//! Limits on the interfaces that a running daemon can accept.

use std::collections::BTreeSet;

use rte_rs::VHOST_SLOTS;

use super::Difference;
use crate::node::{Interface, Kind, MAX_ETHDEVS, MAX_INTERFACES, ObjectName, vm_slots};
use crate::plan::{Pages, Plan};

/// Reasons for rejecting a set of interfaces.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// There are more interfaces than `MAX_INTERFACES`.
    #[error(
        "interface {0}: a host has at most {MAX_INTERFACES} interfaces; remove another one first"
    )]
    TooMany(ObjectName),
    /// There are more ethdevs than DPDK port IDs.
    #[error(
        "interface {0}: it needs a DPDK port, and all {MAX_ETHDEVS} are taken; remove another interface \
         that has one (vhost-user, memif, af_packet and af_xdp need none)"
    )]
    TooManyEthdevs(ObjectName),
    /// There are more vhost-user sockets than the library supports.
    #[error(
        "interface {0}: DPDK serves at most {VHOST_SLOTS} vhost-user sockets, and a server counts as two; \
         remove another interface, or use role = \"client\""
    )]
    TooManyVms(ObjectName),
    /// The interface's frames do not fit into the packet buffers.
    #[error(
        "interface {interface}: mtu {mtu} is more than the {most} that the packet buffers were made for"
    )]
    Mtu {
        interface: ObjectName,
        mtu: u16,
        /// The largest MTU that fits.
        most: u16,
    },
    /// A NIC cannot use ordinary memory.
    #[error(
        "interface {0}: a NIC needs hugepages, and sluiced started without enough of them \
         (reserve what `sluice check --host` says)"
    )]
    NoHugepages(ObjectName),
    /// The interface's rings would exhaust the pool.
    #[error(
        "interface {0}: there are no spare packet buffers for its queues, unless you remove another interface"
    )]
    NoBuffers(ObjectName),
}

impl Refusal {
    /// Whether a start with the interface in the node file would plan for it.
    pub const fn is_cured_by_restart(&self) -> bool {
        matches!(self, Self::Mtu { .. } | Self::NoHugepages(_) | Self::NoBuffers(_))
    }
}

/// Checks the interface counts against the limits that apply to every host.
///
/// # Errors
/// Names the first interface that exceeds a limit.
pub fn check_counts(interfaces: &[Interface]) -> Result<(), Refusal> {
    if let Some(one) = interfaces.get(MAX_INTERFACES) {
        return Err(Refusal::TooMany(one.name.clone()));
    }
    let mut slots = 0;
    for one in interfaces {
        slots += vm_slots(std::slice::from_ref(one));
        if slots > VHOST_SLOTS {
            return Err(Refusal::TooManyVms(one.name.clone()));
        }
    }
    let past = interfaces.iter().filter(|one| one.kind.is_ethdev()).nth(MAX_ETHDEVS);
    past.map_or(Ok(()), |one| Err(Refusal::TooManyEthdevs(one.name.clone())))
}

/// Checks that a daemon started with `plan` can switch to the interfaces `wanted`. `difference` is the change from its
/// current ones.
///
/// # Errors
/// Names an added or changed interface that does not fit.
pub fn admit(plan: &Plan, wanted: &[Interface], difference: &Difference) -> Result<(), Refusal> {
    let touched: BTreeSet<_> = difference.added.iter().chain(&difference.changed).collect();
    // Sort existing interfaces first, so that an error names a new one.
    let mut ordered = wanted.to_vec();
    ordered.sort_by_key(|one| touched.contains(&one.name));
    check_counts(&ordered)?;
    for (at, one) in ordered.iter().enumerate().filter(|(_, one)| touched.contains(&one.name)) {
        let (interface, most) = (one.name.clone(), plan.mtu_max());
        if one.mtu > most {
            return Err(Refusal::Mtu { interface, mtu: one.mtu, most });
        }
        if matches!(one.kind, Kind::Pci { .. }) && plan.memory.pages == Pages::Ordinary {
            return Err(Refusal::NoHugepages(interface));
        }
        let may_keep_buffers = one.kind.is_ethdev() || matches!(one.kind, Kind::Memif { .. });
        if may_keep_buffers && !plan.has_buffers_for(&ordered[..=at]) {
            return Err(Refusal::NoBuffers(interface));
        }
    }
    Ok(())
}
