//! Converts the stored MACs to and from protobuf.

use bridge_model::replicated::{MacBatch, MacPlace, MacPort, NodeId, StoredMacs};
use bridge_model::topology::LinkKey;
use bridge_model::types::{IndividualMac, MacAddr, VlanId};

use super::{each, fixed_bytes};
use crate::cluster;
use crate::failure::BadField;
use crate::field::{self, bad};

impl From<&MacBatch> for cluster::MacBatch {
    fn from(batch: &MacBatch) -> Self {
        let [removed, added] = [&batch.removed, &batch.added].map(|places| {
            places.iter().map(|(place, macs)| set_to_wire(place, macs.iter())).collect()
        });
        Self { member: batch.member.0, removed, added }
    }
}

/// Returns batches that make an empty store equal to `stored`.
pub(super) fn stored_to_wire(stored: &StoredMacs) -> Vec<cluster::MacBatch> {
    let batches = stored.iter().map(|(member, place, macs)| cluster::MacBatch {
        member: member.0,
        removed: Vec::new(),
        added: vec![set_to_wire(place, macs.iter())],
    });
    batches.collect()
}

fn set_to_wire<'a>(
    place: &MacPlace,
    macs: impl Iterator<Item = &'a IndividualMac>,
) -> cluster::MacSet {
    let (name, vid, inner_vid) = match &place.port {
        MacPort::Named(port) => (port, None, None),
        MacPort::Segment(link) => (&link.gateway_bridge, Some(link.vid), link.inner_vid),
    };
    let raw = |vid: VlanId| u32::from(vid.get());
    cluster::MacSet {
        bridge: place.bridge.to_string(),
        payload_vid: place.payload_vid.map(raw),
        name: name.to_string(),
        vid: vid.map(raw),
        inner_vid: inner_vid.map(raw),
        macs: macs.flat_map(|mac| mac.get().octets()).collect(),
    }
}

pub(super) fn stored(path: &str, batches: &[cluster::MacBatch]) -> Result<StoredMacs, BadField> {
    let mut stored = StoredMacs::default();
    for one in each(path, batches, batch)? {
        stored.apply(&one);
    }
    Ok(stored)
}

pub(super) fn batch(path: &str, wire: &cluster::MacBatch) -> Result<MacBatch, BadField> {
    Ok(MacBatch {
        member: NodeId(wire.member),
        removed: each(&format!("{path}.removed"), &wire.removed, set)?,
        added: each(&format!("{path}.added"), &wire.added, set)?,
    })
}

fn set(path: &str, wire: &cluster::MacSet) -> Result<(MacPlace, Vec<IndividualMac>), BadField> {
    let port = match field::optional_vid(path, wire.vid)? {
        None => MacPort::Named(field::port_name(path, &wire.name)?),
        Some(vid) => MacPort::Segment(LinkKey {
            gateway_bridge: field::name(path, &wire.name)?,
            vid,
            inner_vid: field::optional_vid(path, wire.inner_vid)?,
        }),
    };
    let (bridge, payload_vid) =
        (field::name(path, &wire.bridge)?, field::optional_vid(path, wire.payload_vid)?);
    let mac = |bytes| {
        IndividualMac::try_from(MacAddr::new(fixed_bytes(path, bytes)?))
            .map_err(|why| bad(path, &why))
    };
    Ok((
        MacPlace { bridge, payload_vid, port },
        wire.macs.chunks(6).map(mac).collect::<Result<_, _>>()?,
    ))
}
