//! Sends the rounds of announcements that a gateway asks for.

use std::time::Duration;

use bridge_model::types::MacAddr;
use failover::announce::{Audience, MacSide, Plan, RecentMac, Site};
use failover::gateway::{Event, Round};

use crate::data_plane::DataPlane;
use crate::process::{Io, Output};
use crate::site::VOTERS;
use crate::traffic::{self, BROADCAST, Frame};
use crate::workers::{Image, Mark};

impl DataPlane {
    pub(crate) fn announce(&mut self, io: &mut Io<'_>, round: &Round) {
        io.outputs.push(Output::Note(format!("announces {round:?}")));
        let Image { tables, numbering, fids, .. } = &*self.published;
        let plan = Plan::new(Site { topology: &self.topology, numbering, tables }, round);
        let mut audiences = Vec::new();
        for (&(fid, mac), &port) in &self.workers.macs {
            let both = [plan.for_gained(fid, port), plan.for_lost(fid, port)];
            audiences.extend(both.into_iter().flatten().map(|audience| (fid, mac, audience)));
        }
        for mac in traffic::vms(VOTERS).filter(|_| self.has_recent_macs) {
            for bridge in self.topology.bridges.keys().cloned() {
                let address = MacAddr::from_u64(mac.into()).try_into().unwrap();
                let recent = RecentMac {
                    bridge,
                    mac: address,
                    side: MacSide::Overlay,
                    expires: Duration::MAX,
                };
                let is_new = |fid| audiences.iter().all(|one| (one.0, one.1) != (fid, mac));
                let found = plan.for_recent(&recent).filter(|(fid, _)| is_new(*fid));
                audiences.extend(found.map(|(fid, audience)| (fid, mac, audience)));
            }
        }
        let mut frames = 0;
        for (fid, mac, audience) in audiences {
            let Some(vlan) = fids.iter().position(|one| *one == Some(fid)) else { continue };
            let is_reached = round.number > 0 && self.workers.reached.contains(&(fid, mac));
            let Some(ports) = audience.in_round(round, is_reached) else { continue };
            if matches!(audience, Audience::Fabric(_)) && !is_reached && !round.is_late {
                self.workers.reached.remove(&(fid, mac));
            }
            let frame = Frame { vlan, source: mac, destination: BROADCAST, number: 0 };
            let mark = Mark {
                is_redirected: matches!(audience, Audience::Gateways(_)),
                ..Mark::default()
            };
            for to in ports {
                self.workers.inject(io, fid, *to, mark, frame);
            }
            frames += ports.len();
        }
        self.handle(io, Event::Announced(Duration::from_micros(100 * frames as u64)));
    }
}
