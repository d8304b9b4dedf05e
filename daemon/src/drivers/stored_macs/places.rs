//! Maps between the IDs of the MAC table and the names under which MACs are stored.

use bridge_model::compile::{BridgePortKey, Numbering};
use bridge_model::replicated::{MacPlace, MacPort};
use bridge_model::topology::{LinkKey, Topology};
use bridge_model::types::{BridgePortId, Fid, Name};

/// Returns `None` for a trunk in mode `stp-transparent`, because the tree may open another after a restart.
pub(super) fn place(
    site: &Topology,
    numbering: &Numbering,
    fid: Fid,
    id: BridgePortId,
) -> Option<MacPlace> {
    let at = numbering.locate(fid, id)?;
    let port = match numbering.segment_of(fid, id).cloned() {
        Some(gateway_bridge) => {
            MacPort::Segment(LinkKey { gateway_bridge, vid: at.vid?, inner_vid: at.inner_vid })
        }
        None if site.trunks.contains_key(&at.port) => return None,
        None => MacPort::Named(at.port),
    };
    Some(MacPlace { bridge: at.owner, payload_vid: numbering.domain_of(fid)?.1, port })
}

/// Returns this host's way to a place that `owner` has stored, if it has one.
pub(super) fn bridge_port(
    numbering: &Numbering,
    owner: &Name,
    place: &MacPlace,
) -> Option<(Fid, BridgePortId)> {
    let fid = numbering.fid_of_bridge(&place.bridge, place.payload_vid)?;
    let (domain, _) = numbering.domain_of(fid).filter(|(_, vid)| *vid == place.payload_vid)?;
    let id = |key| numbering.bridge_port_id(domain, &key);
    let found = match &place.port {
        MacPort::Segment(link) => id(BridgePortKey::segment(link)),
        MacPort::Named(port) if port.peer().is_some() => id(BridgePortKey::Peer(port.clone())),
        MacPort::Named(port) => id(BridgePortKey::Access(port.clone()))
            .or_else(|| id(BridgePortKey::Peer(Name::of_peer(owner)))),
    };
    Some((fid, found?))
}
