//! Sends on, from copies, the frames that neither the old nor the new forwarder has forwarded.
//!
//! BUM reaches both hosts. The new forwarder keeps what it gets before it may forward, the old one names what it gets
//! after it has stopped, and what is both kept and named is replayed. Nothing is concluded from silence, so a late host
//! duplicates no frame. Known unicast reaches one host only, which sends it on at once.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::time::Duration;

use bridge_model::compile::{PassingRole, PassingTable};
use bridge_model::switchover::{Copies, Seen, Side, Sight};
use bridge_model::topology::NativeEgress;
use bridge_model::types::{Epoch, Fid, InterfaceId, MemberId, VlanTag};
use wire::ethernet::{ADDRESSES_LEN, Header, TAG_LEN, has_tag_at};

use super::digest::FrameDigest;
use crate::{Timing, Vids};

/// Frames of one VLAN that wait at most, and digests.
const WAITING: usize = 8192;
/// Stations that are remembered at most.
const TAUGHT: usize = 4096;
/// The type field of an announcement.
const RARP: [u8; 2] = [0x80, 0x35];

#[derive(Debug)]
struct Waiting {
    side: Side,
    digest: FrameDigest,
    since: Duration,
    frame: Vec<u8>,
}

#[derive(Debug)]
struct Vlan {
    table: PassingTable,
    /// What this host has had to do with it, each from an image on, oldest first.
    roles: Vec<(Epoch, PassingRole)>,
    /// When it began its switchover.
    since: Duration,
    /// What waits for longer is nobody's any more.
    stale: Duration,
    waiting: VecDeque<Waiting>,
    /// Stations of the bridge that this host has shown to the fabric.
    taught: BTreeSet<[u8; 6]>,
    /// All workers run the tables that say so.
    runs: bool,
}

type Left = HashMap<FrameDigest, i32>;

/// A frame to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// To the fabric, tagged as its VLAN leaves the trunk.
    ToFabric(PassingTable, Vec<u8>),
    /// Into the bridge, from the segment.
    ToBridge(PassingTable, Vec<u8>),
}

/// What the switch does with unicast frames for the overlay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Switch {
    /// It sends each to one trunk.
    #[default]
    KnowsMacs,
    /// It may send each to all trunks.
    Floods,
}

/// The VLANs in switchover.
#[derive(Debug, Default)]
pub struct Relay {
    timing: Timing,
    switch: Switch,
    /// The newest image whose tables are known here.
    image: Epoch,
    vlans: Vec<Vlan>,
    /// What workers saw that run a newer one.
    early: Vec<(Sight, (Fid, MemberId), Vec<u8>)>,
    /// Digests of old forwarders that do not count yet, and when they came.
    heard: VecDeque<(Duration, FrameDigest)>,
    /// When the frames that wait were looked at last.
    looked: Duration,
    /// How often old forwarders have left a frame that this one has not carried either.
    left: Left,
    /// What this host has left, as an old one.
    own: Vec<FrameDigest>,
}

impl Relay {
    /// Follows the timers of the current assignment.
    pub const fn set_timing(&mut self, timing: Timing) {
        self.timing = timing;
    }

    /// Follows [`Gateway::switch`](crate::gateway::Gateway::switch). This does not wait for new tables, because the
    /// new forwarder may be back before they are compiled.
    pub const fn set_switch(&mut self, switch: Switch) {
        self.switch = switch;
    }

    /// Follows the tables of an image, which workers may run already.
    pub fn configure(
        &mut self,
        now: Duration,
        (image, tables): (Epoch, &[PassingTable]),
    ) -> Vec<Step> {
        let mut before = std::mem::take(&mut self.vlans);
        let vlan = |table: &PassingTable| {
            let same = |old: &Vlan| {
                let (old, new) = (&old.table, table);
                (old.fid, old.member, old.vid) == (new.fid, new.member, new.vid)
            };
            let known = before.iter().position(same).map(|at| before.swap_remove(at));
            let known = known.filter(|known| known.goes_on_as(table.role));
            let mut vlan =
                known.unwrap_or_else(|| Vlan::new(now, self.timing.copy_lifetime(), table.clone()));
            if vlan.roles.last().is_none_or(|(_, role)| *role != table.role) {
                vlan.roles.push((image, table.role));
            }
            Vlan { table: table.clone(), runs: false, ..vlan }
        };
        self.vlans = tables.iter().map(vlan).collect();
        self.image = image;
        if !self.inherits() {
            self.heard.clear();
            self.left.clear();
        }
        let early = std::mem::take(&mut self.early);
        let take = |(sight, place, frame): (_, _, Vec<u8>)| self.take(now, sight, place, &frame);
        early.into_iter().flat_map(take).collect()
    }

    fn inherits(&self) -> bool {
        self.vlans.iter().any(|vlan| vlan.table.role != PassingRole::Leaver)
    }

    /// All workers run the newest tables.
    pub fn runs(&mut self) {
        for vlan in &mut self.vlans {
            vlan.runs = true;
        }
    }

    /// A worker has seen a frame, at `place` if that is known.
    pub fn take(
        &mut self,
        now: Duration,
        sight: Sight,
        place: (Fid, MemberId),
        frame: &[u8],
    ) -> Vec<Step> {
        let is_early = sight.image > self.image;
        if sight.missed || is_early && self.early.len() == WAITING {
            // This host may have carried frames that are equal to those that wait, and that will be named.
            for vlan in &mut self.vlans {
                vlan.waiting.clear();
            }
        }
        if is_early {
            if self.early.len() < WAITING {
                self.early.push((Sight { missed: false, ..sight }, place, frame.to_vec()));
            }
            return Vec::new();
        }
        let (copies, is_known) = match sight.seen {
            Seen::Standby(interface) => {
                return self.on_trunk(now, (interface, sight.image), frame).into_iter().collect();
            }
            Seen::Distant(copies) => (copies, true),
            Seen::Flooded(copies) => (copies, false),
        };
        let mut steps = Vec::new();
        for vlan in self.vlans.iter_mut().filter(|vlan| vlan.table.fid == place.0) {
            // The place is where a known station is, and else where the frame is from.
            let side = match (is_known, vlan.table.member == place.1) {
                (true, false) => continue,
                (false, true) => Side::Fabric,
                _ => Side::Bridge,
            };
            match (vlan.role_in(sight.image), side, copies) {
                (Some(PassingRole::Holder), ..) if !vlan.waiting.is_empty() => {
                    vlan.count_carried(&mut self.left, side, frame);
                }
                (Some(PassingRole::Holder) | None, ..) | (_, Side::Fabric, _) => {}
                (_, _, Copies::HereAlone) => steps.push(vlan.send_on(frame)),
                (Some(PassingRole::Leaver), ..) => self.own.extend(vlan.name(now, side, frame)),
                (Some(PassingRole::Heir), ..) => vlan.keep(now, side, frame),
            }
        }
        steps
    }

    /// Other hosts have got these frames and not carried them.
    pub fn hear(&mut self, now: Duration, frames: &[FrameDigest]) {
        if self.inherits() {
            let room = WAITING.saturating_sub(self.heard.len());
            self.heard.extend(frames.iter().take(room).map(|frame| (now, *frame)));
        }
    }

    /// What this host has got and not carried since the last call.
    pub fn take_left(&mut self) -> Vec<FrameDigest> {
        std::mem::take(&mut self.own)
    }

    /// A frame came by a trunk that stands by.
    fn on_trunk(
        &mut self,
        now: Duration,
        (interface, image): (InterfaceId, Epoch),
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
            // Both forwarders' announcements are equal. Replayed, one would move a VM's MAC to the segment.
            return None;
        }
        if untagged.first()? & 1 != 0 {
            match role {
                PassingRole::Leaver => self.own.extend(vlan.name(now, Side::Fabric, &untagged)),
                PassingRole::Heir => vlan.keep(now, Side::Fabric, &untagged),
                PassingRole::Holder => {}
            }
            return None;
        }
        // A switch sends it here because it takes the station for ours, or because it does not know it: then
        // the other host has it, too.
        let is_ours = match role {
            PassingRole::Leaver => self.switch == Switch::KnowsMacs,
            PassingRole::Heir => vlan.taught.contains(untagged.get(..6)?),
            PassingRole::Holder => false,
        };
        is_ours.then(|| Step::ToBridge(vlan.table.clone(), untagged))
    }

    /// Whether no VLAN is in switchover.
    pub fn is_empty(&self) -> bool {
        self.vlans.is_empty()
    }

    /// When [`tick`](Self::tick) has something to do.
    pub fn due(&self) -> Option<Duration> {
        self.vlans
            .iter()
            .any(|vlan| !vlan.waiting.is_empty())
            .then_some(self.looked + Timing::REPLAY_INTERVAL)
    }

    /// Replays what is this host's to carry, in the VLANs that it has [`leased`](crate::gateway::Gateway::leased).
    pub fn tick(&mut self, now: Duration, leased: &Vids) -> Vec<Step> {
        self.looked = now;
        let delay = self.timing.digest_delay();
        let left = &mut self.left;
        let settled = self.heard.partition_point(|(since, _)| now >= *since + delay);
        for (_, frame) in self.heard.drain(..settled) {
            *left.entry(frame).or_default() += 1;
        }
        self.vlans.iter_mut().flat_map(|vlan| vlan.settle(now, left, leased)).collect()
    }
}

impl Vlan {
    fn new(since: Duration, stale: Duration, table: PassingTable) -> Self {
        let (roles, waiting, taught) = (Vec::new(), VecDeque::new(), BTreeSet::new());
        Self { table, roles, since, stale, waiting, taught, runs: false }
    }

    /// Whether this role belongs to the same move, and not to the next one.
    fn goes_on_as(&self, role: PassingRole) -> bool {
        let was = self.table.role;
        was == role || (was, role) == (PassingRole::Heir, PassingRole::Holder)
    }

    /// What this host had to do with it when a worker saw a frame: by the image that the worker ran.
    fn role_in(&self, image: Epoch) -> Option<PassingRole> {
        let mut roles = self.roles.iter().rev();
        roles.find(|(first, _)| *first <= image).map(|(_, role)| *role)
    }

    fn digest(&self, side: Side, frame: &[u8]) -> FrameDigest {
        FrameDigest::of((&self.table.gateway_bridge, self.table.vid), side, frame)
    }

    /// The digest for a frame that this host has left, while another one may wait for it.
    fn name(&self, now: Duration, side: Side, frame: &[u8]) -> Option<FrameDigest> {
        (now < self.since + self.stale).then(|| self.digest(side, frame))
    }

    fn keep(&mut self, now: Duration, side: Side, frame: &[u8]) {
        // The oldest frames are the ones that the old forwarder has most likely carried itself.
        if self.waiting.len() == WAITING {
            self.waiting.pop_front();
        }
        let digest = self.digest(side, frame);
        self.waiting.push_back(Waiting { side, digest, since: now, frame: frame.to_vec() });
    }

    /// Uses up the digests for a frame that this host carries. One that goes to the fabric the old forwarder may get a second
    /// time, by its trunk.
    fn count_carried(&self, left: &mut Left, from: Side, frame: &[u8]) {
        *left.entry(self.digest(Side::Fabric, frame)).or_default() -= 1;
        if from == Side::Bridge {
            *left.entry(self.digest(Side::Bridge, frame)).or_default() -= 1;
        }
    }

    fn settle(&mut self, now: Duration, left: &mut Left, leased: &Vids) -> Vec<Step> {
        self.waiting.retain(|waiting| now < waiting.since + self.stale);
        let mut steps = Vec::new();
        // Until then the old forwarder may still take from the fabric what is sent there.
        if self.table.role != PassingRole::Holder || !self.runs {
            return steps;
        }
        // So may the next one, once the lease has ended.
        if !leased.get(&self.table.gateway_bridge).is_some_and(|vids| vids.contains(self.table.vid))
        {
            return steps;
        }
        for waiting in std::mem::take(&mut self.waiting) {
            if left.get(&waiting.digest).is_none_or(|count| *count <= 0) {
                self.waiting.push_back(waiting);
                continue;
            }
            self.count_carried(left, waiting.side, &waiting.frame);
            steps.push(match waiting.side {
                Side::Bridge => self.to_fabric(&waiting.frame),
                Side::Fabric => Step::ToBridge(self.table.clone(), waiting.frame),
            });
        }
        steps
    }

    /// A frame that no other host has. The switch learns from it that its source is here.
    fn send_on(&mut self, frame: &[u8]) -> Step {
        let source = frame.get(6..12).and_then(|source| source.try_into().ok());
        if self.taught.len() < TAUGHT {
            self.taught.extend::<Option<[u8; 6]>>(source);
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
