//! Sends the rounds of announcements that a gateway asks for.

use bridge_model::compile::Location;
use bridge_model::types::{BridgePortId, Fid, IndividualMac, MacAddr};
use failover::Host;
use failover::announce::{
    Announcer, KnownMac, KnownMacs, MacSide, Place, Present, Rarp, Round, Site, Stray,
};
use failover::gateway::Event;

use crate::data_plane::DataPlane;
use crate::process::{Io, Output, Task};
use crate::site::VOTERS;
use crate::traffic::{self, BROADCAST, Frame};
use crate::workers::{Image, Mark, WORKER_LAG, Workers};

/// The address of a simulated MAC.
pub(crate) fn address(mac: u8) -> IndividualMac {
    MacAddr::new([2, 0, 0, 0, 0, mac]).try_into().unwrap()
}

fn short(mac: IndividualMac) -> u8 {
    mac.get().octets()[5]
}

/// Looks a MAC up. Entries on retired bridge ports do not count.
fn port_of(workers: &Workers, image: &Image, fid: Fid, mac: u8) -> Option<BridgePortId> {
    workers
        .macs
        .get(&(fid, mac))
        .copied()
        .filter(|port| image.numbering.locate(fid, *port).is_some())
}

impl DataPlane {
    pub(crate) fn announce(&mut self, io: &mut Io<'_>, round: &Round) {
        io.outputs.push(Output::Note(format!("announces {round:?}")));
        let macs = self.known_macs();
        let Image { tables, numbering, .. } = &*self.published;
        let (site, reached) =
            (Site { topology: &self.topology, numbering, tables }, &mut self.workers.reached);
        self.announcer.add(site, round, &macs, |fid, mac| {
            if round.number == 0 {
                reached.remove(&(fid, short(mac)));
            }
            reached.contains(&(fid, short(mac)))
        });
        self.send_announcements(io);
    }

    fn known_macs(&self) -> KnownMacs {
        let mut macs = KnownMacs::new();
        let mut add = |fid: Fid, mac, place| {
            macs.entry(fid).or_default().push(KnownMac { mac: address(mac), place });
        };
        for (&(fid, mac), &port) in &self.workers.macs {
            if port_of(&self.workers, &self.published, fid, mac).is_some() {
                add(fid, mac, Place::Port(port));
            }
        }
        for fid in self.published.fids.into_iter().flatten().filter(|_| self.has_recent_macs) {
            for mac in traffic::vms(VOTERS)
                .filter(|mac| port_of(&self.workers, &self.published, fid, *mac).is_none())
            {
                add(fid, mac, Place::Recent(MacSide::Overlay));
            }
        }
        for (&(vlan, mac), &side) in &self.recent {
            let lacks = |fid: &Fid| port_of(&self.workers, &self.published, *fid, mac).is_none();
            if let Some(fid) = self.published.fids[vlan].filter(lacks) {
                add(fid, mac, Place::Recent(side));
            }
        }
        macs
    }

    pub(crate) fn locate(&self, vlan: usize, mac: u8) -> Option<Location> {
        let fid = self.published.fids[vlan]?;
        self.published.numbering.locate(fid, *self.workers.macs.get(&(fid, mac))?)
    }

    /// The side on which the table, or else the list of recent MACs, has a MAC.
    pub(crate) fn side_of(&self, vlan: usize, mac: u8) -> Option<MacSide> {
        let side = |at| MacSide::of(&at, &failover::trunk_hosts(&self.topology));
        self.locate(vlan, mac).map(side).or_else(|| self.recent.get(&(vlan, mac)).copied())
    }

    /// Updates the list of recent MACs from the table.
    pub(crate) fn remember(&mut self, vlan: usize, mac: u8) {
        let Some(mut side) = self.side_of(vlan, mac) else { return };
        if self.locate(vlan, mac).is_some() && self.is_shared_here(vlan, mac) {
            let host = Host { topology: &self.topology, view: &self.view };
            side = side.as_shared(host, &format!("b{vlan}").parse().unwrap());
        }
        self.recent.insert((vlan, mac), side);
    }

    pub(crate) fn repair(&mut self, io: &mut Io<'_>, strays: Vec<Stray>) {
        self.with_present(io, |announcer, present| announcer.repair(io.own, present, strays));
        self.send_announcements(io);
    }

    fn with_present<T>(
        &mut self,
        io: &Io<'_>,
        work: impl FnOnce(&mut Announcer, Present<'_>) -> T,
    ) -> T {
        let forwarded = self.gateway.at(io.own).announceable(|id| self.announcer.has_round(id));
        let Image { tables, numbering, .. } = &*self.published;
        let present = Present {
            site: Site { topology: &self.topology, numbering, tables },
            forwarded: &forwarded,
            port_of: &|fid, mac| port_of(&self.workers, &self.published, fid, short(mac)),
        };
        work(&mut self.announcer, present)
    }

    /// Sends the frames that are due. The simulation has so few MACs that it does not pace them.
    pub(crate) fn send_announcements(&mut self, io: &mut Io<'_>) {
        let due = self.with_present(io, |it, present| it.take_due(io.own, usize::MAX, present));
        for rarp in due {
            let delay = if io.has_slow_workers { io.random.below(WORKER_LAG) } else { 0 };
            io.outputs.push(Output::Announced(short(rarp.mac), delay));
            if delay > 0 {
                io.outputs.push(Output::Later(delay, Task::Inject(rarp)));
            } else {
                self.inject(io, &rarp);
            }
        }
        for id in self.announcer.take_sent() {
            self.handle(io, Event::Announced(id));
        }
    }

    /// Lets a worker send an announcement, by the tables that it runs by now.
    pub(crate) fn inject(&self, io: &mut Io<'_>, rarp: &Rarp) {
        let fids = self.published.fids;
        let Some(vlan) = fids.iter().position(|one| *one == Some(rarp.fid)) else { return };
        let frame = Frame { vlan, source: short(rarp.mac), destination: BROADCAST, number: 0 };
        let (is_redirected, is_flooded) = (rarp.mark().is_redirected(), rarp.mark().is_flooded());
        let mark = Mark { is_flooded, is_redirected, ..Mark::default() };
        for to in &*rarp.to {
            self.workers.inject(io, rarp.fid, *to, mark, frame);
        }
    }
}
