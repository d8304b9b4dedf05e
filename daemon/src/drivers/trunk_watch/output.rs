//! Carries the machine's results to the workers, the network, the gateway and status.

use std::net::IpAddr;
use std::time::Duration;

use bridge_model::topology::{Kind, ObjectRef};
use bridge_model::types::Name;
use failover::trunks::Packet;
use wire::probe::Envelope;

use super::TrunkWatch;
use crate::drivers::protocols::Outgoing;
use crate::drivers::trunk_frames;
use crate::state::SiteView;
use crate::state::conditions::{Condition, Reason};

impl TrunkWatch {
    pub(super) fn flush(&mut self, now: Duration) {
        self.driver.store_gates(&self.shared, &self.keeper);
        self.send_packets();
        for event in self.driver.machine.take_gateway_events() {
            self.keeper.handle(event);
        }
        if self.is_status_due {
            self.publish_status(now);
        }
    }

    fn send_packets(&mut self) {
        let (site, mut frames, mut reports) = (self.shared.site(), Vec::new(), Vec::new());
        for packet in std::mem::take(&mut self.driver.outbox) {
            match packet {
                Packet::Bpdu { trunk, frame } => {
                    frames.extend(trunk_frames::unchanged(&site, &trunk, frame));
                }
                Packet::FarBpdu { trunk, interface, frame } => {
                    let slot = trunk_frames::slot_of(&site, &trunk).unwrap_or_default();
                    frames.push(Outgoing { interface, slot, frame });
                }
                Packet::Probe { trunk, probe } => {
                    let body = probe.seal(&self.key);
                    frames.extend(trunk_frames::build(
                        &site,
                        &trunk,
                        probe.vid,
                        Envelope::Quiet,
                        &body,
                    ));
                }
                Packet::Hello { host, hello } => {
                    if let Some(to) = address(&site, &host) {
                        self.keeper.send_underlay(to, hello.to_bytes());
                    }
                }
                Packet::Report { host, report } => reports.push((host, report)),
            }
        }
        // Probes go before the reports that refer to them.
        self.sender.send(frames);
        for (host, report) in reports {
            self.keeper.report_trunk(&host, *report);
        }
    }

    fn publish_status(&mut self, now: Duration) {
        let machine = &self.driver.machine;
        let trunks = machine.problems(now).into_iter().map(|(trunk, problem)| {
            let object = ObjectRef::new(Kind::Trunk, trunk).to_string();
            let condition = Condition::new(problem.reason(), object, problem.to_string());
            Condition { effect: problem.effect(), ..condition }
        });
        let wires = machine.pseudowire_problems(now).map(|(gateway, why)| {
            let object = ObjectRef::new(Kind::GatewayBridge, gateway).to_string();
            Condition::new(Reason::PseudowireDown, object, why)
        });
        let found = (trunks.chain(wires).collect(), machine.continuity(now));
        // A hello must not wait for a reader of status. The next iteration tries again.
        if let Some(mut observed) = self.shared.observed.try_lock() {
            (observed.trunks, observed.continuity) = found;
            self.is_status_due = false;
        }
    }
}

/// The tunnel address of another host.
pub(super) fn address(site: &SiteView, host: &Name) -> Option<IpAddr> {
    site.tables.underlay.peers.iter().find(|peer| peer.name == *host).map(|peer| peer.remote)
}
