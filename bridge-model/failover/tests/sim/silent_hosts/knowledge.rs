//! Follows what each gateway can know about a silent host, for the excuses.

use std::time::Duration;

use bridge_model::types::VlanId;
use failover::announce::MacSide;

use super::SilentHost;
use crate::faults::{Fault, Kind};
use crate::site::{self, HOSTS, VTEPS};
use crate::support::MS;
use crate::traffic::FABRIC;
use crate::world::World;

impl World {
    /// Whether the MAC table of a gateway has a silent host at its place.
    pub(super) fn has_right_entry(&self, gateway: usize, host: &SilentHost) -> bool {
        let entry = self.data_plane(gateway).and_then(|plane| plane.locate(host.vlan(), host.mac));
        entry.is_some_and(|at| match at.port.peer() {
            _ if at.vid.is_some() => self.physical_locations().contains(&host.location),
            Some(peer) => site::index_of(&peer.parse().unwrap()) == host.location,
            None => gateway == host.location,
        })
    }

    /// Whether the running process of a gateway has had the place of a silent host. It must not lose that again.
    pub(crate) fn knows(&self, gateway: usize, host: &SilentHost) -> bool {
        host.known_at[gateway].is_some_and(|at| at >= self.hosts[gateway].started)
            || self.has_right_entry(gateway, host)
    }

    /// Whether a gateway has a silent host at its place only from an earlier stay there.
    pub(crate) fn has_missed_absence(&self, gateway: usize, host: &SilentHost) -> bool {
        let shared =
            self.data_plane(gateway).and_then(|plane| plane.shared_at(host.vlan(), host.mac));
        self.has_right_entry(gateway, host)
            && self.ledger.0[host.frame].copies[HOSTS - 1] == 0
            && shared.is_some_and(|at| (1..host.since).contains(&at))
    }

    /// Whether a gateway has lost the right entry, and MAC sync has brought back an older one in its place.
    pub(crate) fn has_older_share(&self, gateway: usize, host: &SilentHost) -> bool {
        host.was_in_table[gateway]
            && !self.has_right_entry(gateway, host)
            && self
                .data_plane(gateway)
                .is_some_and(|plane| plane.is_shared_here(host.vlan(), host.mac))
    }

    pub(super) fn note_knowledge(&mut self) {
        for index in 0..self.silent.hosts.len() {
            for gateway in self.plan.layout.gateways() {
                if self.has_right_entry(gateway, &self.silent.hosts[index]) {
                    self.silent.hosts[index].known_at[gateway] = Some(self.now);
                    self.silent.hosts[index].was_in_table[gateway] = true;
                }
            }
        }
    }

    /// Records the times at which a gateway cannot count on the overlay's copy of a flooded frame.
    pub(crate) fn note_overlay(&mut self, gateway: usize) {
        let is_settled = self.hosts[gateway].bfd.iter().all(|(is_up, at)| *is_up || at.is_none());
        if !is_settled || !self.has_underlay(gateway) {
            self.silent.lacked_overlay_at[gateway] = self.now;
        }
        // A sibling's claim ends the gap, even if it gives the VLAN up before its tables forward it.
        // With slow compiles, only another host's tables may show that claim.
        let is_claimed = [0, 1].map(|vlan| {
            (0..HOSTS).any(|host| self.adopter(host, vlan).is_some_and(|by| by != gateway))
        });
        for host in self.silent.hosts.iter_mut().filter(|host| is_claimed[host.vlan()]) {
            host.is_gap_claimed[gateway] = true;
        }
    }

    /// Whether a gateway can tell that no forwarder has flooded the frame of a silent host. That takes the overlay,
    /// where the copy would have arrived, or else claims that had long been missing.
    fn is_clearly_in_gap(&self, gateway: usize, host: &SilentHost) -> bool {
        let Some(began) = host.gap_began.filter(|_| !host.is_gap_claimed[gateway]) else {
            return false;
        };
        let hold = u64::try_from(self.plan.timing().claim_hold().as_nanos()).unwrap();
        let started = self.hosts[gateway].started;
        let has_stalled = |one: &Fault| {
            (one.kind, one.host) == (Kind::Pause, gateway)
                && one.begin < self.now
                && one.end.is_none_or(|end| end > began)
        };
        let with_overlay = self.silent.lacked_overlay_at[gateway].max(started) + 100 * MS;
        let without_claims = began.max(started) + hold / 2 + self.plan.scaled(500);
        host.since > with_overlay.min(without_claims) && !self.plan.faults.iter().any(has_stalled)
    }

    /// Records that a gateway begins to forward a VLAN. It has reason to know of the VMs that have moved there in the
    /// gap, if its trunk has heard them.
    pub(crate) fn note_opening(&mut self, gateway: usize, vlan: usize) {
        let Some(plane) = self.data_plane(gateway) else { return };
        let (clock, mut hosts) = (self.hosts[gateway].clock, self.silent.hosts.clone());
        for host in hosts.iter_mut().filter(|host| host.vlan() == vlan) {
            let heard_at = plane.workers.on_standby.get(&(vlan, host.mac));
            if !std::mem::replace(&mut host.has_seen_opening, true)
                && self.is_clearly_in_gap(gateway, host)
                && self.physical_locations().contains(&host.location)
                && heard_at.is_some_and(|at| *at >= clock.read(host.since))
                && plane.side_of(vlan, host.mac) == Some(MacSide::Overlay)
            {
                host.known_at[gateway] = Some(self.now);
            }
        }
        self.silent.hosts = hosts;
    }

    pub(crate) fn note_announcement(&mut self, gateway: usize, mac: u8, delay: u64) {
        let Some(index) = self.silent.hosts.iter().position(|host| host.mac == mac) else { return };
        let host = self.silent.hosts[index];
        let last = self.silent.announced_at.entry(mac).or_default();
        *last = (*last).max(self.now + delay);
        // After a flush, MAC sync can bring back the old place from a gateway that has missed the move.
        let side = self.data_plane(gateway).and_then(|plane| plane.side_of(host.vlan(), mac));
        self.note(format!("h{gateway}: announces {mac:#x}, which it has on the side {side:?}"));
        let has_relapsed = self.silent.flushed_at[gateway] > host.known_at[gateway]
            && self.physical_locations().contains(&host.location)
            && side.is_some_and(MacSide::is_overlay);
        self.silent.hosts[index].is_misannounced |=
            has_relapsed || self.has_older_share(gateway, &host) || !self.knows(gateway, &host);
    }

    /// Records that a gateway takes a MAC to have moved, because of a frame that its trunk heard at its time `heard`.
    pub(crate) fn note_move_in_gap(&mut self, gateway: usize, mac: (usize, u8), heard: Duration) {
        let at = self.hosts[gateway].clock.when(heard);
        // A peer sends nothing until its end of the BFD session is up again.
        let recovery = self.plan.scaled(300);
        let has_hidden_copy = |one: &Fault| {
            let end = one.end.unwrap_or(u64::MAX);
            let from = match one.kind {
                Kind::Blackhole => one.begin,
                // The gateway knows when it lacks carrier.
                Kind::Dark => end,
                _ => return false,
            };
            one.host == gateway && (from..end.saturating_add(recovery)).contains(&at)
        };
        let is_server = |one: &SilentHost| {
            one.mac == mac.1 && self.physical_locations().contains(&one.location)
        };
        let has_just_started = at < self.hosts[gateway].started + recovery;
        if (has_just_started || self.plan.faults.iter().any(has_hidden_copy))
            && !self.silent.hosts.iter().any(is_server)
        {
            self.silent.mistaken.insert(mac);
        }
    }

    /// Whether a silent host is a VM on a host that is not in the cluster of a gateway.
    pub(crate) fn is_on_a_stranger(&self, gateway: usize, host: &SilentHost) -> bool {
        host.location < HOSTS && self.cluster_of(host.location) != self.cluster_of(gateway)
    }

    /// Whether a silent host is a VM on a partitioned sibling, which a gateway has fenced and flushed, and the switch
    /// has missed announcements since the partition began.
    pub(crate) fn is_on_a_fenced_gateway(&self, gateway: usize, host: &SilentHost) -> bool {
        let has_met_deaf_switch = |one: &Fault| {
            (one.kind, one.host) == (Kind::Partition, host.location)
                && (one.begin..one.end.unwrap_or(u64::MAX)).contains(&self.now)
                && one.begin < self.silent.switch_deaf_until
        };
        self.plan.layout.gateways().contains(&host.location)
            && self.plan.faults.iter().any(has_met_deaf_switch)
            && self.data_plane(gateway).is_some_and(|plane| plane.has_fenced(host.location))
            && !self.has_right_entry(gateway, host)
    }

    /// The host behind which the MAC table of `sender` has a silent host, and the VID if that is on a segment.
    fn host_of_entry(&self, sender: usize, host: &SilentHost) -> Option<(usize, Option<VlanId>)> {
        let entry = self.data_plane(sender)?.locate(host.vlan(), host.mac)?;
        let peer = site::index_of(&entry.port.peer()?.parse().ok()?);
        (peer < HOSTS).then_some((peer, entry.vid))
    }

    /// Whether the MAC table of `sender` has a silent host behind a host that has been removed from the cluster.
    pub(crate) fn is_behind_a_removed_host(&self, sender: usize, host: &SilentHost) -> bool {
        self.host_of_entry(sender, host).is_some_and(|(peer, _)| self.has(peer, &[Kind::Remove]))
    }

    /// Whether `sender` takes a server for a VM of a gateway with slow compiles, which has restarted since,
    /// unnoticed by BFD.
    pub(crate) fn is_behind_a_restarted_gateway(&self, sender: usize, host: &SilentHost) -> bool {
        self.physical_locations().contains(&host.location)
            && self.host_of_entry(sender, host).is_some_and(|(peer, vid)| {
                vid.is_none()
                    && self.has(peer, &[Kind::SlowCompiles])
                    && self.hosts[peer].started > host.since
                    && self.hosts[sender].bfd_changed_at[peer] < host.since
            })
    }

    /// Whether the frame of a silent host has arrived twice in a tree. The check of loops judges if it may.
    pub(crate) fn has_looped(&self, host: &SilentHost) -> bool {
        self.plan.tree.is_some()
            && self.ledger.0[host.frame].copies.iter().any(|copies| *copies > 1)
    }

    /// Whether the frame of a server in a tree has missed the other switch.
    pub(crate) fn has_misled_a_switch(&self, host: &SilentHost) -> bool {
        let (servers, copies) = (self.physical_locations(), self.ledger.0[host.frame].copies);
        self.plan.tree.is_some()
            && servers.contains(&host.location)
            && servers.iter().any(|at| *at != host.location && copies[*at] == 0)
    }

    /// Whether the switch or VTEP at the location `from` sends the frames for a silent host to a gateway.
    pub(crate) fn sends_to_a_gateway(&self, host: &SilentHost, from: usize) -> bool {
        let key = (host.vlan(), host.mac);
        let next = match from {
            _ if self.plan.tree.is_some() && self.physical_locations().contains(&from) => {
                return self.switches.edges_with(key.0, key.1).all(|at| at == host.location);
            }
            FABRIC => self.switch.port_of(key.0, key.1),
            _ if VTEPS.contains(&from) => self.vteps[from - VTEPS.start].macs.get(&key).copied(),
            // A host follows the gateways.
            _ => None,
        };
        next.is_none_or(|to| self.plan.layout.gateways().contains(&to))
    }
}
