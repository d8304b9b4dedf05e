//! Hosts with their loop detectors, and networks without spanning tree between their interfaces.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::{Blocked, HostView, NameHash, Numbering, compile};
use bridge_model::key::ClusterKey;
use bridge_model::replicated::ClusterId;
use bridge_model::topology::Topology;
use bridge_model::types::{InterfaceId, Name, Revision, VlanId};
use protocols::loop_detect::{LoopDetector, Outgoing, Recipients, entering};

use crate::support::{name, topology, view};

pub(crate) const MS: Duration = Duration::from_millis(1);
/// The polling interval of a daemon's control thread.
const TICK: Duration = Duration::from_millis(10);
pub(crate) const CLUSTER: ClusterId = ClusterId([7; 16]);

/// An attachment of a network to a host: the host, the interface, and the network's VID there (0 for untagged).
pub(crate) type End = (&'static str, &'static str, u16);

struct Host {
    view: HostView,
    numbering: Numbering,
    detector: LoopDetector,
    sent: usize,
}

pub(crate) struct World {
    pub(crate) now: Duration,
    site: Topology,
    hosts: BTreeMap<Name, Host>,
    /// The networks. A frame from one end reaches the later ends in the list, and also the earlier ones unless the
    /// network is one-way.
    pub(crate) networks: Vec<(Vec<End>, Directions)>,
    /// Other gateways, each of which floods the frames of a network to a host through the tunnel of `old`, in a bridge.
    pub(crate) gateways: Vec<(End, &'static str, &'static str)>,
    /// Every probe that was delivered.
    pub(crate) heard: Vec<(Name, InterfaceId, Vec<u8>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Directions {
    Both,
    Forward,
}

pub(crate) fn key() -> ClusterKey {
    ClusterKey::new([3; 32])
}

impl World {
    /// Creates the hosts of a site, all with the same interfaces.
    pub(crate) fn new(site: &str, interfaces: &[&str]) -> Self {
        let site = topology(site);
        let hosts = site.hosts.keys().zip(1..).map(|(host, run)| {
            let mut detector = LoopDetector::new(host, run);
            detector.set_credentials(CLUSTER, key());
            let view = HostView { host: host.clone(), ..view(interfaces) };
            (host.clone(), Host { view, numbering: Numbering::default(), detector, sent: 0 })
        });
        let hosts = hosts.collect();
        let mut world = Self {
            now: Duration::ZERO,
            site,
            hosts,
            networks: Vec::new(),
            gateways: Vec::new(),
            heard: Vec::new(),
        };
        world.install();
        world
    }

    pub(crate) fn change(&mut self, site: &str) {
        let before = std::mem::replace(&mut self.site, topology(site));
        for (name, host) in &mut self.hosts {
            host.detector.enter(self.now, entering(&before, &self.site, name), Revision::default());
        }
        self.install();
    }

    fn install(&mut self) {
        for host in self.hosts.values_mut() {
            host.install(self.now, &self.site);
        }
    }

    pub(crate) fn host(&mut self, host: &str) -> &mut LoopDetector {
        &mut self.hosts.get_mut(&name(host)).unwrap().detector
    }

    /// Whether a VLAN's data passes on a trunk.
    pub(crate) fn passes(&self, host: &str, trunk: &str, vid: u16) -> bool {
        let blocked = self.hosts[&name(host)].view.blocked.get(&name(trunk));
        blocked.is_none_or(|blocked| blocked.reason_for(VlanId::new(vid).unwrap()).is_none())
    }

    /// How many probes a host has sent.
    pub(crate) fn sent(&self, host: &str) -> usize {
        self.hosts[&name(host)].sent
    }

    /// Returns the blocked bridge ports, formatted like `gw-a t1 10`.
    pub(crate) fn blocks(&self) -> Vec<String> {
        let blocks = self.hosts.iter().flat_map(|(name, host)| {
            host.detector.blocks().map(move |(port, block)| match block.origin.vid {
                Some(vid) => format!("{name} {port} {vid}"),
                None => format!("{name} {port}"),
            })
        });
        blocks.collect()
    }

    /// Returns a description of the other end of each blocked loop.
    pub(crate) fn reasons(&self) -> Vec<String> {
        let blocks = self.hosts.values().flat_map(|host| host.detector.blocks());
        blocks.map(|(_, block)| block.other_end.describe(&self.site).to_string()).collect()
    }

    /// Advances the time by `span`.
    pub(crate) fn run(&mut self, span: Duration) {
        let end = self.now + span;
        while self.now < end {
            self.now += TICK;
            self.step();
        }
    }

    /// Runs until exactly `blocks` bridge ports are blocked, and returns the time taken.
    #[track_caller]
    pub(crate) fn run_until(&mut self, blocks: usize, limit: Duration) -> Duration {
        let begin = self.now;
        while self.blocks().len() != blocks {
            assert!(self.now < begin + limit, "{:?}", self.blocks());
            self.run(TICK);
        }
        self.now.saturating_sub(begin)
    }

    fn step(&mut self) {
        let mut sent: Vec<(Name, Outgoing)> = Vec::new();
        for (name, host) in &mut self.hosts {
            let probes = host.detector.tick(self.now);
            host.sent += probes.len();
            sent.extend(probes.into_iter().map(|probe| (name.clone(), probe)));
        }
        for (from, probe) in sent {
            self.return_by_tunnel(&from, &probe);
            for (host, interface, frame) in self.deliveries(&from, &probe) {
                let detector = &mut self.hosts.get_mut(&host).unwrap().detector;
                detector.frame(self.now, interface, &frame).unwrap();
                self.heard.push((host, interface, frame));
            }
        }
        for host in self.hosts.values_mut() {
            if host.blocked() != host.view.blocked {
                host.install(self.now, &self.site);
            }
        }
    }

    fn return_by_tunnel(&mut self, from: &Name, probe: &Outgoing) {
        let (now, (vid, frame)) = (self.now, untag(&probe.frame));
        for ((host, interface, known), to, bridge) in self.gateways.clone() {
            if (&name(host), self.id(host, interface), known) == (from, probe.interface, vid)
                && let Some(onward) =
                    self.host(to).tunnel_frame(now, &name("old"), &name(bridge), &frame)
            {
                assert_eq!(onward.to, Recipients::Host(NameHash::of(from)));
                self.host(host).tunnel_frame(now, &name(to), &name(bridge), &onward.frame);
            }
        }
    }

    /// Returns each host and interface that receives a probe, with the frame as tagged there.
    fn deliveries(&self, from: &Name, probe: &Outgoing) -> Vec<(Name, InterfaceId, Vec<u8>)> {
        let (vid, untagged) = untag(&probe.frame);
        let mut found = Vec::new();
        for (ends, directions) in &self.networks {
            let is_it = |(host, interface, known): &End| {
                name(host) == *from && self.id(host, interface) == probe.interface && *known == vid
            };
            let Some(at) = ends.iter().position(is_it) else { continue };
            for (to, (host, interface, known)) in ends.iter().enumerate() {
                // A network with one end reflects its frames.
                let reaches =
                    ends.len() == 1 || to > at || (to < at && *directions == Directions::Both);
                if reaches {
                    let frame = tag(&untagged, *known);
                    found.push((name(host), self.id(host, interface), frame));
                }
            }
        }
        found
    }

    fn id(&self, host: &str, interface: &str) -> InterfaceId {
        self.hosts[&name(host)].view.interface_id(&name(interface)).unwrap()
    }
}

impl Host {
    fn blocked(&self) -> BTreeMap<Name, Blocked> {
        let mut all: BTreeMap<Name, Blocked> = BTreeMap::new();
        for (port, vid, reason) in self.detector.blocked() {
            all.entry(port.clone()).or_default().add(vid, reason);
        }
        all
    }

    fn install(&mut self, now: Duration, site: &Topology) {
        self.view.blocked = self.blocked();
        let compiled = compile(site, &self.view, &mut self.numbering).unwrap();
        self.detector.configure(now, compiled.watched);
    }
}

fn untag(frame: &[u8]) -> (u16, Vec<u8>) {
    if frame[12..14] == [0x81, 0x00] {
        let vid = u16::from_be_bytes([frame[14], frame[15]]) & 0xfff;
        (vid, [&frame[..12], &frame[16..]].concat())
    } else {
        (0, frame.to_vec())
    }
}

fn tag(frame: &[u8], vid: u16) -> Vec<u8> {
    if vid == 0 {
        return frame.to_vec();
    }
    let [high, low] = vid.to_be_bytes();
    [&frame[..12], &[0x81, 0x00, high, low], &frame[12..]].concat()
}
