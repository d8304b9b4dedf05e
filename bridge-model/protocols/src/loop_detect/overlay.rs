//! Loops that return through a tunnel: something else joins a VLAN or port to the same VNI.
//!
//! Probes are sent only to ports, so an end host behind an external VTEP has none to send back. One that arrives from a
//! tunnel has crossed a second gateway. If that is another Sluice cluster, which consumes probes, it has to pass them on.

use std::time::Duration;

use bridge_model::compile::NameHash;
use bridge_model::types::{InterfaceId, Name};
use wire::ethernet::Header;

use super::{GAP, LoopDetector, Probe, URGENT};

/// A probe to send into tunnels of a bridge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Onward {
    pub bridge: NameHash,
    pub to: Recipients,
    pub frame: Vec<u8>,
}

/// The peers that get an [`Onward`] probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipients {
    /// The host that sent the probe first.
    Host(NameHash),
    ExternalVteps,
}

impl LoopDetector {
    /// Handles a probe that arrived from the tunnel of `peer`, in `bridge`. Returns it if it belongs to another host.
    pub fn tunnel_frame(
        &mut self,
        now: Duration,
        peer: &Name,
        bridge: &Name,
        frame: &[u8],
    ) -> Option<Onward> {
        let (_, probe) = self.authenticate(frame).ok()??;
        let (origin, bridge) = (probe.origin, NameHash::of(bridge));
        if probe.bridge != bridge {
            return None;
        }
        if origin.host != self.host {
            return Some(Onward {
                bridge,
                to: Recipients::Host(origin.host),
                frame: frame.to_vec(),
            });
        }
        let watch = *self.watch(&origin)?.1;
        self.handle_probe(now, origin, watch, &probe, Some(NameHash::of(peer)));
        None
    }

    /// Handles a probe of another cluster that arrived on `interface`. Returns it if the external VTEPs are to get it.
    ///
    /// Only the probes of a cluster with a greater ID are passed on, so that one cluster blocks and the other goes on
    /// forwarding. Anybody can forge them, so they leave at a limited rate and from this host's address.
    pub fn foreign_frame(
        &mut self,
        now: Duration,
        interface: InterfaceId,
        frame: &[u8],
    ) -> Option<Onward> {
        let header = Header::parse(frame).ok()?;
        let (probe, sealed) = Probe::peek(frame, &header)?;
        let (here, watch) = self.arrival(interface, &header)?;
        self.relayed.retain(|_, last| now.saturating_sub(*last) < GAP / 2);
        let is_due = self.relayed.len() < URGENT && !self.relayed.contains_key(&here);
        if !(is_due && watch.is_open && probe.cluster.0 > self.credentials.as_ref()?.0.0) {
            return None;
        }
        self.relayed.insert(here, now);
        let frame = self.envelope.frame(self.watch(&here)?.0.mac, &[], sealed);
        Some(Onward { bridge: watch.bridge, to: Recipients::ExternalVteps, frame })
    }
}
