//! End hosts that send one frame when they appear or migrate, and nothing else. Switches and VTEPs can therefore reach
//! them only by entries that the gateways keep right.

mod checks;
mod knowledge;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use self::checks::Judge;
pub(crate) use self::checks::silent_hosts_are_reached;
use crate::faults::Class;
use crate::site::{HOSTS, VTEPS};
use crate::support::MS;
use crate::traffic::{self, BROADCAST, FABRIC, Frame, SERVER};
use crate::tree;
use crate::world::{SimEvent, World};

/// The silent hosts alternate between the two VLANs.
const MACS: Range<u8> = 0x80..0x86;
/// An end host stays at a location for at least this long, in milliseconds on the default timers.
const SHORTEST_STAY: u64 = 1000;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// A silent host appears or migrates.
    Move(u8),
    /// The switch or a VTEP begins to lose frames.
    Miss,
    /// The access ports of a host come up, and their VMs announce themselves.
    PortsUp(usize),
    /// Hosts share one MAC, ahead of the next round.
    Share(u8),
    /// Hosts share their MACs, and the silent hosts are tried.
    Round,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SilentHost {
    pub(crate) mac: u8,
    location: usize,
    /// When it came there. The other fields are about the time since.
    since: u64,
    /// The index in the ledger of its frame.
    frame: usize,
    /// For each gateway, when it last had the right place, or reason to have it.
    known_at: [Option<u64>; HOSTS],
    /// For each gateway, whether its MAC table has had that place.
    was_in_table: [bool; HOSTS],
    /// Since when no gateway had forwarded the VLAN when it came.
    gap_began: Option<u64>,
    /// For each gateway, whether it has heard that a sibling has adopted the VLAN.
    is_gap_claimed: [bool; HOSTS],
    pub(crate) has_seen_opening: bool,
    /// A gateway has announced it without knowing its place.
    pub(crate) is_misannounced: bool,
}

impl SilentHost {
    pub(crate) const fn vlan(&self) -> usize {
        vlan_of(self.mac)
    }
}

#[derive(Debug, Default)]
pub(crate) struct SilentHosts {
    hosts: Vec<SilentHost>,
    /// Until when the switch loses the announcements of silent hosts.
    switch_deaf_until: u64,
    /// When a topology change last flushed the MACs on each gateway's trunks.
    pub(crate) flushed_at: [Option<u64>; HOSTS],
    /// The VLANs and MACs that a gateway took to have moved, because it lacked a frame's copy without knowing.
    pub(crate) mistaken: BTreeSet<(usize, u8)>,
    /// When each gateway last lacked its underlay, or a BFD session that could be up.
    lacked_overlay_at: [u64; HOSTS],
    /// When the last announcement of each MAC leaves a gateway.
    announced_at: BTreeMap<u8, u64>,
    judge: Judge,
}

const fn vlan_of(mac: u8) -> usize {
    mac as usize % 2
}

/// The end host that sends to the silent hosts from a location.
fn talker(location: usize) -> u8 {
    if location == FABRIC { SERVER } else { traffic::vms(location).end }
}

impl World {
    /// Schedules the appearance of most silent hosts before the first fault. The others appear later.
    pub(crate) fn plan_silent_hosts(&mut self) {
        let ready = self.plan.ready();
        for mac in MACS.skip(2) {
            let at = self.random.between(ready - self.plan.scaled(300), ready);
            self.at(at, SimEvent::Silent(Event::Move(mac)));
        }
        self.at(ready - self.plan.scaled(300), SimEvent::Silent(Event::Round));
    }

    /// Whether frames would be evidence that the class must do without.
    fn is_idle(&self) -> bool {
        self.plan.class == Class::SilentAndQuiet
    }

    /// Schedules migrations and lost frames into the gap that a fault or a repair may cause now.
    pub(crate) fn stir_silent_hosts(&mut self) {
        if self.is_idle() || self.now < self.plan.ready() {
            return;
        }
        for _ in 0..self.random.below(3) {
            let (mac, within) = (self.any_silent_host(), self.random.pick(&[20, 150, 1000]));
            self.soon(0, self.plan.scaled(within), SimEvent::Silent(Event::Move(mac)));
        }
        if self.random.below(3) == 0 {
            self.soon(0, self.plan.scaled(20), SimEvent::Silent(Event::Miss));
        }
    }

    fn any_silent_host(&mut self) -> u8 {
        self.random.pick(&MACS.collect::<Vec<_>>())
    }

    pub(crate) fn run_silent_hosts(&mut self, event: Event) {
        match event {
            Event::Move(mac) => self.move_silent_host(mac),
            Event::Miss => self.begin_to_miss(),
            Event::PortsUp(host) => {
                for one in self.silent.hosts.clone().iter().filter(|one| one.location == host) {
                    self.send_apart(one.vlan(), (one.mac, host), (BROADCAST, FABRIC));
                }
            }
            Event::Share(mac) => self.sync_mac(vlan_of(mac), mac),
            Event::Round => {
                for mac in MACS {
                    self.sync_mac(vlan_of(mac), mac);
                }
                self.note_knowledge();
                if !self.is_idle() {
                    if self.now < self.plan.last_change() && self.random.below(10) == 0 {
                        let mac = self.any_silent_host();
                        self.soon(0, 100 * MS, SimEvent::Silent(Event::Move(mac)));
                    }
                    self.try_silent_hosts();
                }
                self.soon(100 * MS, 200 * MS, SimEvent::Silent(Event::Round));
            }
        }
    }

    /// Shares a corrected MAC as quickly as the daemon does. No frame tells the other hosts of that move, and the
    /// entry may be flushed before the next round.
    pub(crate) fn share_soon(&mut self, mac: u8) {
        if MACS.contains(&mac) {
            self.at(self.now + 10 * MS, SimEvent::Silent(Event::Share(mac)));
        }
    }

    /// The locations of the physical network.
    fn physical_locations(&self) -> &'static [usize] {
        if self.plan.tree.is_some() { &tree::SERVERS } else { &[FABRIC] }
    }

    fn move_silent_host(&mut self, mac: u8) {
        let (vlan, now) = (vlan_of(mac), self.now);
        let before = self.silent.hosts.iter().find(|one| one.mac == mac).copied();
        if before.is_some_and(|one| now < one.since + self.plan.scaled(SHORTEST_STAY)) {
            return;
        }
        // A VM announces itself when its host starts. A frame in the VLAN right after that would pass for the copy.
        let skew = u64::try_from(self.plan.timing().copy_skew().as_nanos()).unwrap() + 50 * MS;
        let has_just_started = |at: usize| at < HOSTS && now < self.hosts[at].started + skew;
        if before.is_some_and(|one| has_just_started(one.location)) {
            return;
        }
        let vteps = self.plan.vteps();
        let overlay = self.plan.layout.forwarding_hosts().chain(vteps.clone()).chain(vteps);
        let overlay: Vec<usize> =
            overlay.filter(|at| *at >= HOSTS || self.is_running(*at)).collect();
        let is_physical = overlay.is_empty() || self.random.below(2) == 0;
        let side = if is_physical { self.physical_locations() } else { &overlay };
        let location = self.random.pick(side);
        match before.map(|one| one.location) {
            Some(left) if left == location => return,
            Some(left) if VTEPS.contains(&left) => {
                self.vtep(left).macs.retain(|key, at| (*key, *at) != ((vlan, mac), left));
            }
            Some(left) if left < HOSTS => self.remove_port(left, vlan, mac),
            _ => {}
        }
        if is_physical {
            // No gateway has a say in what one switch believes about the servers of the other.
            self.switches.leave_edges(vlan, mac);
        }
        self.note(format!("{mac:#x} comes to location {location}"));
        self.silent.hosts.retain(|one| one.mac != mac);
        self.silent.mistaken.remove(&(vlan, mac));
        self.silent.hosts.push(SilentHost {
            mac,
            location,
            since: now,
            frame: self.ledger.0.len(),
            gap_began: Some(self.forwarders.covered_until[vlan]).filter(|until| *until <= now),
            // An announcement that is still under way can arrive after the host's own frame.
            is_misannounced: self.silent.announced_at.get(&mac).is_some_and(|at| now < at + MS),
            ..SilentHost::default()
        });
        // A new guest may know its server already, and then only the forwarder sees it.
        let is_unicast = before.is_none() && !is_physical && self.random.below(2) == 0;
        self.send_apart(
            vlan,
            (mac, location),
            if is_unicast { (SERVER, FABRIC) } else { (BROADCAST, FABRIC) },
        );
    }

    fn begin_to_miss(&mut self) {
        let until = self.now + self.random.below(self.plan.scaled(2000));
        let receivers: Vec<usize> = self.plan.learning_vteps().chain([FABRIC]).collect();
        let receiver = self.random.pick(&receivers);
        self.note(format!("location {receiver} misses frames until {} ms", until / MS));
        if receiver == FABRIC {
            self.silent.switch_deaf_until = until;
        } else {
            self.vtep(receiver).deaf_until = until;
        }
    }

    /// Whether the switch loses a frame from a trunk.
    pub(crate) fn switch_misses(&self, frame: Frame) -> bool {
        frame.number == 0
            && MACS.contains(&frame.source)
            && self.now < self.silent.switch_deaf_until
    }
}
