//! Merges captured frames from the workers' rings into response messages.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use bridge_model::catalog::reason::{DropReason, Stage};
use bridge_model::types::MacAddr;
use fwd::capture::{Event, Reader, Record};
use fwd::counters::{Owner, PortSlot};
use proto::v1::{self, TrafficDirection};
use wire::host_message;
use wire::reserved::PROBE;

use super::request::Plan;
use crate::api::service::timestamp;
use crate::state::Shared;
use crate::status::owner_text;

/// Size limit of a message, small enough that building one delays other requests only briefly.
const MESSAGE_BYTES: usize = 128 << 10;
/// Approximate bytes of metadata per frame in a message.
const FRAME_OVERHEAD: usize = 128;

/// The captured frames of all workers, merged in time order.
#[derive(Debug)]
pub(super) struct Frames {
    /// One ring reader per worker.
    pub(super) readers: Vec<Reader>,
    /// Number of frames put into messages.
    pub(super) delivered: u64,
    /// Number of missed frames already reported to the client.
    pub(super) missed: u64,
    missed_by_port: BTreeMap<PortSlot, u64>,
    names: BTreeMap<PortSlot, String>,
    last_time: SystemTime,
}

impl Frames {
    pub(super) const fn new() -> Self {
        Self {
            readers: Vec::new(),
            delivered: 0,
            missed: 0,
            missed_by_port: BTreeMap::new(),
            names: BTreeMap::new(),
            last_time: UNIX_EPOCH,
        }
    }

    /// Clears the cached port names. Needed after a site change, when a slot may belong to another port.
    pub(super) fn clear_names(&mut self) {
        self.names.clear();
    }

    /// Whether a frame is queued and the capture's frame count is not yet reached.
    pub(super) fn has_more(&self, plan: &Plan) -> bool {
        self.delivered < plan.selection.count && self.earliest().is_some()
    }

    /// Builds a message from as many queued frames as fit, plus any new counts of missed frames.
    pub(super) fn message(&mut self, shared: &Shared, plan: &Plan) -> v1::CaptureResponse {
        // Pair the wall clock with the workers' tick counter anew for each message, because DPDK knows the tick rate
        // only approximately.
        let (wall, ticks) = (shared.clock.system_time(), rte_rs::ticks());
        let site = shared.site();
        let vxlan_ports = &site.tables.underlay.vxlan_ports;
        let mut frames = Vec::new();
        let mut len = 0;
        while len < MESSAGE_BYTES
            && self.delivered < plan.selection.count
            && let Some(at) = self.earliest()
            && let Some((record, bytes)) = self.readers.get_mut(at).and_then(Reader::pop)
            && let Some(worker) = shared.workers.get(at)
        {
            let time = match ticks.checked_sub(record.ticks) {
                Some(age) => wall - worker.time_of(age),
                None => wall + worker.time_of(record.ticks - ticks),
            };
            self.last_time = self.last_time.max(time);
            self.delivered += 1;
            len += bytes.len() + FRAME_OVERHEAD;
            let summary = plan.with_summary.then(|| summarise(&bytes, vxlan_ports));
            frames.push(v1::CapturedFrame {
                time: Some(timestamp(self.last_time)),
                port: self.name(shared, record.port),
                worker: worker.index,
                summary: summary.unwrap_or_default(),
                octets: bytes.into(),
                ..frame(record)
            });
        }
        v1::CaptureResponse { frames, missed: self.newly_missed(shared), ..Default::default() }
    }

    /// Returns the index of the worker whose next frame is the oldest.
    fn earliest(&self) -> Option<usize> {
        let next = self.readers.iter().map(Reader::next_ticks).enumerate();
        next.filter_map(|(at, ticks)| Some((ticks?, at))).min().map(|(_, at)| at)
    }

    fn newly_missed(&mut self, shared: &Shared) -> Vec<v1::MissedFrames> {
        let missed = self.readers.iter().map(Reader::missed).sum();
        if std::mem::replace(&mut self.missed, missed) == missed {
            return Vec::new();
        }
        let mut by_port = BTreeMap::<PortSlot, u64>::new();
        for (port, frames) in self.readers.iter().flat_map(Reader::missed_by_port) {
            *by_port.entry(port).or_default() += frames;
        }
        by_port.retain(|port, frames| self.missed_by_port.insert(*port, *frames) != Some(*frames));
        let named = |(port, frames)| v1::MissedFrames { port: self.name(shared, port), frames };
        by_port.into_iter().map(named).collect()
    }

    fn name(&mut self, shared: &Shared, port: PortSlot) -> String {
        let look_up = || {
            let site = shared.site();
            owner_text(&site, site.slots.owners().get(port.index()).unwrap_or(&Owner::Unattributed))
        };
        self.names.entry(port).or_insert_with(look_up).clone()
    }
}

/// Converts the fields of a record that need no lookup.
fn frame(record: Record) -> v1::CapturedFrame {
    let (direction, reason) = match record.event {
        Event::Received => (TrafficDirection::Rx, ""),
        Event::Sent => (TrafficDirection::Tx, ""),
        Event::Dropped(reason) if is_egress_drop(reason) => (TrafficDirection::Tx, reason.name()),
        Event::Dropped(reason) => (TrafficDirection::Rx, reason.name()),
    };
    v1::CapturedFrame {
        direction: direction.into(),
        drop_reason: reason.to_owned(),
        frame_length: record.len,
        ..Default::default()
    }
}

/// Whether the drop counts against the egress port.
fn is_egress_drop(reason: DropReason) -> bool {
    reason.stage() == Stage::Transmit
        || matches!(reason, DropReason::TunnelNoRoute | DropReason::NeighborUnresolved)
}

/// Returns a one-line summary of a frame, and of the frame inside it if it is a tunnel packet.
fn summarise(bytes: &[u8], vxlan_ports: &[u16]) -> String {
    let outer = describe(bytes);
    match wire::text::decapsulate(bytes, vxlan_ports) {
        None => outer,
        Some((_, inner)) if inner.starts_with(&host_message::ETHERNET) => {
            format!("{outer} Sluice host message")
        }
        Some((header, inner)) => format!("{outer} {header}: {}", describe(inner)),
    }
}

/// Describes one frame. A probe is labelled as such instead of showing its envelope.
fn describe(bytes: &[u8]) -> String {
    let line = wire::text::describe(bytes);
    let is_probe = bytes.first_chunk().is_some_and(|mac| MacAddr::new(*mac) == PROBE);
    if is_probe
        && let Some((head, _)) =
            line.split_once(" IPv4 ").or_else(|| line.split_once(" ethertype 0x88b5"))
    {
        return format!("{head} Sluice probe");
    }
    line
}

#[cfg(test)]
mod tests {
    use wire::probe::Envelope;

    use super::*;

    #[test]
    fn summary_labels_probes_in_both_envelopes() {
        for envelope in [Envelope::Quiet, Envelope::Legacy] {
            let probe = envelope.frame(MacAddr::from_u64(0x0200_0000_0001), &[], &[0; 32]);
            assert_eq!(describe(&probe), "02:00:00:00:00:01 > 03:53:4c:50:52:42 Sluice probe");
        }
    }

    #[test]
    fn summary_shows_the_vni_and_the_inner_frame() {
        let (mac, ends) = (MacAddr::from_u64(1), ([10, 0, 0, 1].into(), [10, 0, 0, 2].into()));
        let packet = host_message::build(ends, host_message::Carrier::Vxlan(4789), &[]).unwrap();
        let mut frame = wire::ethernet::build(mac, mac, &[], 0x0800, &packet);
        let outer = "IPv4 10.0.0.1 > 10.0.0.2 UDP 49152 > 4789 (VXLAN)";
        assert!(summarise(&frame, &[4789]).ends_with(&format!("{outer} Sluice host message")));

        frame[46..50].copy_from_slice(&[0, 0x13, 0x89, 0]);
        frame[62..64].copy_from_slice(&[0x88, 0xcc]);

        let inner = "VNI 5001: 00:00:00:00:00:00 > 01:80:c2:00:00:0e LLDP";
        assert!(summarise(&frame, &[4789]).ends_with(&format!("{outer} {inner}")));
    }
}
