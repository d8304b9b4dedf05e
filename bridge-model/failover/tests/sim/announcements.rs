//! Sends the rounds of announcements that a gateway asks for.

use bridge_model::types::{BridgePortId, Fid, IndividualMac, MacAddr};
use failover::announce::{KnownMac, KnownMacs, MacSide, Place, Present, Round, Site};
use failover::gateway::Event;

use crate::data_plane::DataPlane;
use crate::process::{Io, Output};
use crate::site::VOTERS;
use crate::traffic::{self, BROADCAST, Frame};
use crate::workers::{Image, Mark, Workers};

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
            macs.entry(fid).or_default().push(KnownMac { mac: address(mac), place })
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
        macs
    }

    /// Sends the frames that are due. The simulation has so few MACs that it does not pace them.
    pub(crate) fn send_announcements(&mut self, io: &mut Io<'_>) {
        let forwarded = self.gateway.at(io.own).forwarded();
        let Image { tables, numbering, fids, .. } = &*self.published;
        let present = Present {
            site: Site { topology: &self.topology, numbering, tables },
            forwarded: &forwarded,
            port_of: &|fid, mac| port_of(&self.workers, &self.published, fid, short(mac)),
        };
        for rarp in self.announcer.take_due(io.own, usize::MAX, present) {
            let Some(vlan) = fids.iter().position(|one| *one == Some(rarp.fid)) else { continue };
            let frame = Frame { vlan, source: short(rarp.mac), destination: BROADCAST, number: 0 };
            let mark = Mark { is_redirected: rarp.is_tentative, ..Mark::default() };
            for to in &*rarp.to {
                self.workers.inject(io, rarp.fid, *to, mark, frame);
            }
        }
        for id in self.announcer.take_sent() {
            self.handle(io, Event::Announced(id));
        }
    }
}
