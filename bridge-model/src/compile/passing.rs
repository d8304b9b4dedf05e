//! VLANs that pass from one host to another in order: what must not be lost on the way.

use super::fids::bridge_domain;
use super::local::{Local, LocalTrunk};
use super::{Numbering, Place};
use crate::topology::{NativeEgress, RedundancyMode};
use crate::types::{Fid, InterfaceId, MemberId, Name, PortId, SegmentId, Tpid, VlanId};

/// What this host has to do with a VLAN that passes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PassingRole {
    /// It has forwarded the VLAN until now.
    Leaver,
    /// It is about to forward the VLAN, and has got all that is flooded to it since before.
    Heir,
    /// It does so by now.
    Holder,
}

/// A VLAN that passes from this host to another one, or to this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PassingTable {
    /// The learning domain that it leads to.
    pub fid: Fid,
    /// The member of it that its segment is.
    pub member: MemberId,
    /// What the segment is called in tunnels.
    pub segment: SegmentId,
    /// The gateway bridge whose VLAN it is.
    pub gateway_bridge: Name,
    /// The interface of the only trunk of this host that carries it; of an aggregation, all.
    pub interfaces: Vec<InterfaceId>,
    /// That trunk.
    pub port: PortId,
    /// The tag of its frames there.
    pub tpid: Tpid,
    /// The same.
    pub vid: VlanId,
    /// How its frames leave, if it is the trunk's native VLAN: they may then arrive untagged.
    pub native: Option<NativeEgress>,
    /// What this host has to do with it.
    pub role: PassingRole,
}

/// Those among the links that are compiled.
pub(super) fn build(local: &Local<'_>, numbering: &Numbering) -> Vec<PassingTable> {
    let links = local.links.iter().filter(|(key, _)| key.inner_vid.is_none());
    let passing = links.filter_map(|(key, link)| {
        let role = local.rights.passing(&key.gateway_bridge, key.vid)?;
        let carries = |one: &&LocalTrunk<'_>| {
            one.gateway.name == key.gateway_bridge && one.carried.contains(key.vid) && one.is_usable
        };
        let mut trunks = local.trunks.iter().filter(carries);
        let trunk = trunks.next()?;
        match (trunk.gateway.mode, trunk.lag) {
            (RedundancyMode::Lease, _) | (RedundancyMode::Mlag, Some(_)) => {}
            _ => return None,
        }
        if trunks.next().is_some() {
            // Each sees what is flooded in the fabric.
            return None;
        }
        let domain = bridge_domain(local, &link.bridge);
        Some(PassingTable {
            fid: numbering.fid_of(&domain)?,
            member: numbering.member_of(&domain, &Place::segment(key))?,
            segment: local.segment_id(key),
            gateway_bridge: key.gateway_bridge.clone(),
            interfaces: trunk.interfaces.clone(),
            port: numbering.port_id(&trunk.trunk.name)?,
            tpid: trunk.trunk.tpid,
            vid: key.vid,
            native: (trunk.trunk.native == Some(key.vid))
                .then(|| trunk.trunk.native_egress.unwrap_or_default()),
            role,
        })
    });
    passing.collect()
}
