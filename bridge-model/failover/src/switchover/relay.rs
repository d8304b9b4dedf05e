//! Replays, from copies, the frames that neither the old nor the new forwarder has forwarded.
//!
//! BUM reaches both hosts. The new forwarder queues the frames that it receives before it may forward. The old one
//! reports digests of the frames that it receives after it has stopped. A frame that is both queued and reported is
//! replayed. Nothing is concluded from silence, so a late host duplicates no frame. Known unicast reaches only one
//! host, which relays it at once.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::time::Duration;

use bridge_model::compile::{SwitchoverRole, SwitchoverTable};
use bridge_model::switchover::{Copies, FrameOutcome, FrameReport, Side};
use bridge_model::topology::NativeEgress;
use bridge_model::types::{BridgePortRef, Epoch, InterfaceId, Name, VlanId, VlanTag};
use wire::ethernet::{ADDRESSES_LEN, Header, TAG_LEN, has_tag_at};

use super::digest::FrameDigest;
use crate::timing::Timing;
use crate::vids::Vids;

/// Maximum number of queued frames per VLAN, and of pending digests.
const MAX_QUEUED: usize = 8192;
/// Maximum number of relayed source MACs that are remembered per VLAN.
const MAX_RELAYED_SOURCES: usize = 4096;
/// The `EtherType` of a RARP announcement.
const RARP: [u8; 2] = [0x80, 0x35];

#[derive(Debug)]
struct QueuedFrame {
    side: Side,
    digest: FrameDigest,
    since: Duration,
    frame: Vec<u8>,
}

#[derive(Debug)]
struct Vlan {
    table: SwitchoverTable,
    /// This host's roles in the VLAN's switchover, oldest first, each with the epoch of the first table image in which
    /// it applies.
    roles: Vec<(Epoch, SwitchoverRole)>,
    /// When the VLAN's switchover began.
    since: Duration,
    /// Maximum age of a queued frame.
    max_age: Duration,
    queue: VecDeque<QueuedFrame>,
    /// Source MACs of the bridge whose frames this host has relayed to the physical network.
    relayed_sources: BTreeSet<[u8; 6]>,
    /// All workers run the tables that contain `table`.
    is_running: bool,
}

type DigestCounts = HashMap<FrameDigest, i32>;

/// A frame that this host, as old forwarder, has received and not forwarded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unforwarded {
    pub gateway: Name,
    pub vid: VlanId,
    pub digest: FrameDigest,
}

/// A frame to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send to the physical network, tagged as the VLAN is on the trunk.
    ToFabric(SwitchoverTable, Vec<u8>),
    /// Inject into the bridge, as if received from the segment.
    ToBridge(SwitchoverTable, Vec<u8>),
}

/// How the switch forwards unicast frames addressed to the overlay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Switch {
    /// The switch sends each frame to one trunk.
    #[default]
    KnowsMacs,
    /// The switch may flood each frame to all trunks.
    Floods,
}

/// Queues and replays the frames of the VLANs in switchover.
#[derive(Debug, Default)]
pub struct Relay {
    timing: Timing,
    switch: Switch,
    /// The epoch of the newest table image that the relay has been configured with.
    image: Epoch,
    vlans: Vec<Vlan>,
    /// Frames from workers that already run a newer image than `image`.
    early: Vec<(FrameReport, BridgePortRef, Vec<u8>)>,
    /// Digests from old forwarders that are still within the digest delay, with their arrival times.
    received: VecDeque<(Duration, FrameDigest)>,
    /// When the queues were last checked.
    last_tick: Duration,
    /// For each digest, the number of such frames that the old forwarders did not forward, minus the number that this
    /// host has forwarded.
    unforwarded: DigestCounts,
    own: Vec<Unforwarded>,
}

impl Relay {
    /// Sets the timers to those of the current assignment.
    pub const fn set_timing(&mut self, timing: Timing) {
        self.timing = timing;
    }

    /// Sets the value of [`Gateway::switch`](crate::gateway::Gateway::switch). This does not wait for new tables,
    /// because the new forwarder may be back before they are compiled.
    pub const fn set_switch(&mut self, switch: Switch) {
        self.switch = switch;
    }

    /// Applies the switchover tables of an image, which workers may already run.
    pub fn configure(
        &mut self,
        now: Duration,
        (image, tables): (Epoch, &[SwitchoverTable]),
    ) -> Vec<Step> {
        let mut before = std::mem::take(&mut self.vlans);
        let vlan = |table: &SwitchoverTable| {
            let same = |old: &Vlan| {
                let (old, new) = (&old.table, table);
                (old.fid, old.bridge_port, old.vid) == (new.fid, new.bridge_port, new.vid)
            };
            let known = before.iter().position(same).map(|at| before.swap_remove(at));
            let known = known.filter(|known| known.is_same_switchover(table.role));
            let mut vlan =
                known.unwrap_or_else(|| Vlan::new(now, self.timing.copy_lifetime(), table.clone()));
            if vlan.roles.last().is_none_or(|(_, role)| *role != table.role) {
                vlan.roles.push((image, table.role));
            }
            Vlan { table: table.clone(), is_running: false, ..vlan }
        };
        self.vlans = tables.iter().map(vlan).collect();
        self.image = image;
        if !self.is_new_forwarder() {
            self.received.clear();
            self.unforwarded.clear();
        }
        let early = std::mem::take(&mut self.early);
        let take = |(sight, location, frame): (_, _, Vec<u8>)| {
            self.handle_frame(now, sight, location, &frame)
        };
        early.into_iter().flat_map(take).collect()
    }

    fn is_new_forwarder(&self) -> bool {
        self.vlans.iter().any(|vlan| vlan.table.role != SwitchoverRole::OldDf)
    }

    /// Records that all workers run the newest tables.
    pub fn mark_running(&mut self) {
        for vlan in &mut self.vlans {
            vlan.is_running = true;
        }
    }

    /// Handles a frame that a worker has copied. `location` is its learning domain and bridge port, if known.
    pub fn handle_frame(
        &mut self,
        now: Duration,
        sight: FrameReport,
        location: BridgePortRef,
        frame: &[u8],
    ) -> Vec<Step> {
        let is_early = sight.image > self.image;
        if sight.missed || is_early && self.early.len() == MAX_QUEUED {
            // Copies were lost, so this host may have forwarded frames equal to queued ones. Drop the queues to avoid
            // duplicates.
            for vlan in &mut self.vlans {
                vlan.queue.clear();
            }
        }
        if is_early {
            if self.early.len() < MAX_QUEUED {
                self.early.push((FrameReport { missed: false, ..sight }, location, frame.to_vec()));
            }
            return Vec::new();
        }
        let (copies, is_known) = match sight.outcome {
            FrameOutcome::Standby(interface) => {
                return self.on_trunk(now, interface, sight.image, frame).into_iter().collect();
            }
            FrameOutcome::RemoteSegment(copies) => (copies, true),
            FrameOutcome::Flooded(copies) => (copies, false),
        };
        let mut steps = Vec::new();
        for vlan in self.vlans.iter_mut().filter(|vlan| vlan.table.fid == location.fid) {
            // `location` is the destination's bridge port for known unicast, and otherwise the ingress port.
            let side = match (is_known, vlan.table.bridge_port == location.id) {
                (true, false) => continue,
                (false, true) => Side::Fabric,
                _ => Side::Bridge,
            };
            match (vlan.role_in(sight.image), side, copies) {
                (Some(SwitchoverRole::NewDf), ..) if !vlan.queue.is_empty() => {
                    vlan.count_forwarded(&mut self.unforwarded, side, frame);
                }
                (Some(SwitchoverRole::NewDf) | None, ..) | (_, Side::Fabric, _) => {}
                (_, _, Copies::OnlyHere) => steps.push(vlan.relay_unicast(frame)),
                (Some(SwitchoverRole::OldDf), ..) => {
                    self.own.extend(vlan.digest_to_report(now, side, frame));
                }
                (Some(SwitchoverRole::PendingDf), ..) => vlan.enqueue(now, side, frame),
            }
        }
        steps
    }

    /// Records the digests of frames that old forwarders received and did not forward.
    pub fn receive_digests(&mut self, now: Duration, frames: &[FrameDigest]) {
        if self.is_new_forwarder() {
            let room = MAX_QUEUED.saturating_sub(self.received.len());
            self.received.extend(frames.iter().take(room).map(|frame| (now, *frame)));
        }
    }

    /// Returns the digests of the frames that this host received and did not forward since the last call.
    pub fn take_digests(&mut self) -> Vec<Unforwarded> {
        std::mem::take(&mut self.own)
    }

    /// Handles a frame received on a standby trunk.
    fn on_trunk(
        &mut self,
        now: Duration,
        interface: InterfaceId,
        image: Epoch,
        frame: &[u8],
    ) -> Option<Step> {
        let tag = Header::parse(frame).ok()?.outer;
        let rest = frame.get(ADDRESSES_LEN + tag.map_or(0, |_| TAG_LEN)..)?;
        let vid = tag.map(VlanTag::vid_raw).filter(|vid| *vid != 0);
        let is_it = |vlan: &&mut Vlan| {
            let table = &vlan.table;
            table.interfaces.contains(&interface)
                && tag.is_none_or(|tag| tag.tpid == table.tpid)
                && vid.map_or(table.native.is_some(), |vid| vid == table.vid.get())
        };
        let vlan = self.vlans.iter_mut().find(is_it)?;
        let role = vlan.role_in(image)?;
        let untagged = [frame.get(..ADDRESSES_LEN)?, rest].concat();
        if rest.starts_with(&RARP) {
            // Both forwarders send identical announcements. Replaying one would move a VM's MAC to the segment.
            return None;
        }
        if untagged.first()? & 1 != 0 {
            match role {
                SwitchoverRole::OldDf => {
                    self.own.extend(vlan.digest_to_report(now, Side::Fabric, &untagged));
                }
                SwitchoverRole::PendingDf => vlan.enqueue(now, Side::Fabric, &untagged),
                SwitchoverRole::NewDf => {}
            }
            return None;
        }
        // A switch sends unicast here either because it has learned the MAC on this trunk, or because it floods, in
        // which case the other host has a copy too.
        let is_ours = match role {
            SwitchoverRole::OldDf => self.switch == Switch::KnowsMacs,
            SwitchoverRole::PendingDf => vlan.relayed_sources.contains(untagged.get(..6)?),
            SwitchoverRole::NewDf => false,
        };
        is_ours.then(|| Step::ToBridge(vlan.table.clone(), untagged))
    }

    /// Whether no VLAN is in switchover.
    pub fn is_empty(&self) -> bool {
        self.vlans.is_empty()
    }

    /// Returns when [`tick`](Self::tick) is next due.
    pub fn due(&self) -> Option<Duration> {
        self.vlans
            .iter()
            .any(|vlan| !vlan.queue.is_empty())
            .then_some(self.last_tick + Timing::REPLAY_INTERVAL)
    }

    /// Replays the queued frames that old forwarders have reported, in the VLANs that this host has
    /// [`leased`](crate::gateway::Gateway::leased).
    pub fn tick(&mut self, now: Duration, leased: &Vids) -> Vec<Step> {
        self.last_tick = now;
        let delay = self.timing.digest_delay();
        let unforwarded = &mut self.unforwarded;
        let settled = self.received.partition_point(|(since, _)| now >= *since + delay);
        for (_, frame) in self.received.drain(..settled) {
            *unforwarded.entry(frame).or_default() += 1;
        }
        self.vlans.iter_mut().flat_map(|vlan| vlan.replay(now, unforwarded, leased)).collect()
    }
}

impl Vlan {
    fn new(since: Duration, max_age: Duration, table: SwitchoverTable) -> Self {
        let (roles, queued, relayed_sources) = (Vec::new(), VecDeque::new(), BTreeSet::new());
        Self { table, roles, since, max_age, queue: queued, relayed_sources, is_running: false }
    }

    /// Whether `role` continues the current switchover instead of starting the next.
    fn is_same_switchover(&self, role: SwitchoverRole) -> bool {
        let was = self.table.role;
        was == role || (was, role) == (SwitchoverRole::PendingDf, SwitchoverRole::NewDf)
    }

    /// Returns this host's role in the VLAN under the image that a worker ran when it saw a frame.
    fn role_in(&self, image: Epoch) -> Option<SwitchoverRole> {
        let mut roles = self.roles.iter().rev();
        roles.find(|(first, _)| *first <= image).map(|(_, role)| *role)
    }

    fn digest(&self, side: Side, frame: &[u8]) -> FrameDigest {
        FrameDigest::of((&self.table.gateway_bridge, self.table.vid), side, frame)
    }

    /// Returns the digest of an unforwarded frame, while the new forwarder may still have the frame queued.
    fn digest_to_report(&self, now: Duration, side: Side, frame: &[u8]) -> Option<Unforwarded> {
        (now < self.since + self.max_age).then(|| Unforwarded {
            gateway: self.table.gateway_bridge.clone(),
            vid: self.table.vid,
            digest: self.digest(side, frame),
        })
    }

    fn enqueue(&mut self, now: Duration, side: Side, frame: &[u8]) {
        // Drop the oldest frame, which the old forwarder has most likely forwarded itself.
        if self.queue.len() == MAX_QUEUED {
            self.queue.pop_front();
        }
        let digest = self.digest(side, frame);
        self.queue.push_back(QueuedFrame { side, digest, since: now, frame: frame.to_vec() });
    }

    /// Decrements the unforwarded counts for a frame that this host forwards. A frame from the bridge is also counted
    /// on the physical side, because the old forwarder may receive it a second time on its trunk.
    fn count_forwarded(&self, unforwarded: &mut DigestCounts, from: Side, frame: &[u8]) {
        *unforwarded.entry(self.digest(Side::Fabric, frame)).or_default() -= 1;
        if from == Side::Bridge {
            *unforwarded.entry(self.digest(Side::Bridge, frame)).or_default() -= 1;
        }
    }

    fn replay(
        &mut self,
        now: Duration,
        unforwarded: &mut DigestCounts,
        leased: &Vids,
    ) -> Vec<Step> {
        self.queue.retain(|queued| now < queued.since + self.max_age);
        let mut steps = Vec::new();
        // Until all workers forward here, the old forwarder may still pick up frames replayed to the physical network.
        if self.table.role != SwitchoverRole::NewDf || !self.is_running {
            return steps;
        }
        // Replay nothing once this host's lease has ended, because the next forwarder may also pick up the replayed
        // frames.
        if !leased.get(&self.table.gateway_bridge).is_some_and(|vids| vids.contains(self.table.vid))
        {
            return steps;
        }
        for queued in std::mem::take(&mut self.queue) {
            if unforwarded.get(&queued.digest).is_none_or(|count| *count <= 0) {
                self.queue.push_back(queued);
                continue;
            }
            self.count_forwarded(unforwarded, queued.side, &queued.frame);
            steps.push(match queued.side {
                Side::Bridge => self.to_fabric(&queued.frame),
                Side::Fabric => Step::ToBridge(self.table.clone(), queued.frame),
            });
        }
        steps
    }

    /// Relays a frame of which no other host has a copy. The switch then learns its source MAC on this trunk.
    fn relay_unicast(&mut self, frame: &[u8]) -> Step {
        let source = frame.get(6..12).and_then(|source| source.try_into().ok());
        if self.relayed_sources.len() < MAX_RELAYED_SOURCES {
            self.relayed_sources.extend::<Option<[u8; 6]>>(source);
        }
        self.to_fabric(frame)
    }

    fn to_fabric(&self, frame: &[u8]) -> Step {
        if self.table.native == Some(NativeEgress::Untagged) && !has_tag_at(frame, ADDRESSES_LEN) {
            return Step::ToFabric(self.table.clone(), frame.to_vec());
        }
        let (addresses, rest) = frame.split_at(frame.len().min(ADDRESSES_LEN));
        let (tpid, vid) = (self.table.tpid.ether_type(), self.table.vid.get());
        let tagged = [addresses, &tpid.to_be_bytes(), &vid.to_be_bytes(), rest].concat();
        Step::ToFabric(self.table.clone(), tagged)
    }
}

#[cfg(test)]
mod tests;
