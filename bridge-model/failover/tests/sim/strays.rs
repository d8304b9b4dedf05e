//! Reports the unicast that has reached the wrong gateway, and has its senders repaired.

use failover::Timing;
use failover::announce::{Sender, Stray, hosts};

use crate::announcements::address;
use crate::data_plane::DataPlane;
use crate::paths::Message;
use crate::process::{Io, Output};
use crate::site;
use crate::traffic::{BROADCAST, FABRIC, Frame};
use crate::workers::Workers;

impl Workers {
    /// Records a dropped frame from the switch or from a VTEP.
    pub(crate) fn record_stray(&mut self, from: usize, frame: Frame) {
        if frame.destination != BROADCAST {
            self.strays.insert((from, frame.vlan, frame.destination));
        }
    }
}

fn named((from, vlan, mac): (usize, usize, u8)) -> Stray {
    let sender = if from == FABRIC {
        Sender::Switch { gateway: "gw".parse().unwrap(), vid: site::vids()[vlan] }
    } else {
        let [bridge, tunnel] =
            [format!("b{vlan}"), format!("x{from}")].map(|it| it.parse().unwrap());
        Sender::Vtep { bridge, tunnel }
    };
    Stray { mac: address(mac), sender }
}

impl DataPlane {
    /// Tells the siblings of this host's strays, and repairs those and the ones that they have told of.
    pub(crate) fn exchange_strays(&mut self, io: &mut Io<'_>) {
        if io.own < self.strays_due {
            return;
        }
        self.strays_due = io.own + Timing::STRAY_REPORT;
        let mut strays: Vec<_> =
            std::mem::take(&mut self.workers.strays).into_iter().map(named).collect();
        for gateway in self.topology.gateway_bridges.keys().filter(|_| !strays.is_empty()) {
            let siblings = hosts(&self.topology, gateway).filter(|host| **host != self.view.host);
            for member in siblings.filter_map(|host| self.gateway.member(host)) {
                io.outputs.push(Output::ToSibling(member, Message::Strays(strays.clone())));
            }
        }
        strays.append(&mut self.reported_strays);
        if !strays.is_empty() {
            self.repair(io, strays);
        }
    }
}
