//! Two switches that run a spanning tree through the gateways, for the layouts `Ring` and `Span`.
//!
//! A switch port has the index of its gateway, and [`DIRECT`] leads to the other switch. Each switch has servers.

mod cables;
mod checks;
mod faults;
mod protocol;
mod pseudowire;
mod switches;
mod watch;

use std::rc::Rc;

use bridge_model::types::InterfaceId;
use failover::probing::Probe;

pub(crate) use self::faults::write_faults;
use self::protocol::BpduFrame;
pub(crate) use self::switches::{Setup, Switches};
use crate::site::WITNESS;
use crate::traffic::{FABRIC, Frame};
use crate::world::World;

/// The port of the cable between the switches. Faults of that cable and of the switches have this index for a host.
const DIRECT: usize = 2;
/// The location index of each switch's servers. The witness has no VMs, so its index is free.
pub(crate) const SERVERS: [usize; 2] = [FABRIC, WITNESS];

/// A frame on a cable. A claim comes with the index of its VLAN.
#[derive(Clone, Debug)]
pub(crate) enum Payload {
    Data(Frame),
    Bpdu(BpduFrame),
    Probe(Probe),
    Claim(usize, Rc<[u8]>),
}

#[derive(Debug)]
pub(crate) enum Event {
    /// The switches poll carrier and timers, and an end host sends.
    Tick,
    /// A frame reaches this switch and port.
    AtSwitch(usize, usize, Payload),
    AtHost(usize, InterfaceId, Payload),
}

impl World {
    pub(crate) fn run_tree(&mut self, event: Event) {
        match event {
            Event::Tick => {
                self.tick_switches();
                self.chatter();
            }
            Event::AtSwitch(switch, port, payload) => self.reach_switch(switch, port, payload),
            Event::AtHost(host, interface, payload) => self.reach_host(host, interface, payload),
        }
    }
}
