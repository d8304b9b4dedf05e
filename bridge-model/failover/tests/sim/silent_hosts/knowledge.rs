//! Follows what each gateway can know about a silent host, for the excuses.

use failover::announce::MacSide;

use super::SilentHost;
use crate::site::{self, VTEPS};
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

    pub(super) fn note_knowledge(&mut self) {
        for index in 0..self.silent.hosts.len() {
            for gateway in self.plan.layout.gateways() {
                if self.has_right_entry(gateway, &self.silent.hosts[index]) {
                    self.silent.hosts[index].known_at[gateway] = Some(self.now);
                }
            }
        }
    }

    /// Records that a gateway begins to forward a VLAN. It has reason to know of the VMs that have moved there in the
    /// gap, if its trunk has heard them.
    pub(crate) fn note_opening(&mut self, gateway: usize, vlan: usize) {
        let Some(plane) =
            self.hosts[gateway].process.as_ref().and_then(|it| it.data_plane.as_ref())
        else {
            return;
        };
        let (clock, physical) = (self.hosts[gateway].clock, self.physical_locations());
        for host in self.silent.hosts.iter_mut().filter(|host| host.vlan() == vlan) {
            let heard_at = plane.workers.on_standby.get(&(vlan, host.mac));
            if !std::mem::replace(&mut host.has_seen_opening, true)
                && host.is_in_gap
                && physical.contains(&host.location)
                && heard_at.is_some_and(|at| *at >= clock.read(host.since))
                && plane.side_of(vlan, host.mac) == Some(MacSide::Overlay)
            {
                host.known_at[gateway] = Some(self.now);
            }
        }
    }

    pub(crate) fn note_announcement(&mut self, gateway: usize, mac: u8) {
        let Some(index) = self.silent.hosts.iter().position(|host| host.mac == mac) else { return };
        let host = self.silent.hosts[index];
        // After a flush, MAC sync can bring back the old place from a gateway that has missed the move.
        let side = self.data_plane(gateway).and_then(|plane| plane.side_of(host.vlan(), mac));
        self.note(format!("h{gateway}: announces {mac:#x}, which it has on the side {side:?}"));
        let has_relapsed = self.silent.flushed_at[gateway] > host.known_at[gateway]
            && self.physical_locations().contains(&host.location)
            && side == Some(MacSide::Overlay);
        self.silent.hosts[index].is_misannounced |= has_relapsed || !self.knows(gateway, &host);
    }

    /// Whether the frame of a server in a tree has missed the other switch, or has looped.
    pub(crate) fn has_misled_a_switch(&self, host: &SilentHost) -> bool {
        let (servers, copies) = (self.physical_locations(), self.ledger.0[host.frame].copies);
        self.plan.tree.is_some()
            && servers.contains(&host.location)
            && servers.iter().any(|at| *at != host.location && copies[*at] != 1)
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
