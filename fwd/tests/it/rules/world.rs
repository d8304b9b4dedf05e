//! The notation of the rules' cases: sites as YAML, and frames and outcomes as short strings.

use std::time::Duration;

use bridge_model::compile::{HostView, InterfaceView, Link, Scope};
use bridge_model::site;
use bridge_model::topology::Topology;
use bridge_model::types::{InterfaceId, MacAddr, Pcp, Priority, Tpid, VlanTag};
use fwd::counters::Owner;
use fwd::mac::Isa;
pub(crate) use oracle::generate::name;
use oracle::{Exit, Learned, Notice, Outcome};
use wire::ethernet::{self, Header};

use crate::invariants::{check_payloads, encapsulated};
use crate::pair::Pair;

/// The host under test. Every frame goes through the pipeline and the oracle, which must agree.
pub(crate) struct World {
    pub(crate) topology: Topology,
    pub(crate) view: HostView,
    pub(crate) pair: Pair,
}

/// A builder for a test frame.
#[derive(Clone, Debug)]
pub(crate) struct Frame {
    pub(crate) bytes: Vec<u8>,
}

pub(crate) fn topology(text: &str) -> Topology {
    site::parse("test.yaml", text).unwrap_or_else(|errors| panic!("{errors}"))
}

/// The host `h` with interfaces of MTU 1500 that are up. Their addresses are 06:00:00:00:00:00 and
/// following.
pub(crate) fn view(interfaces: &[&str]) -> HostView {
    let interface = |(index, text): (u16, &&str)| InterfaceView {
        name: name(text),
        mtu: 1500,
        mac: MacAddr::new([6, 0, 0, 0, index.to_be_bytes()[0], index.to_be_bytes()[1]]),
        link: Link::Up,
    };
    HostView::new(name("h"), (0..).zip(interfaces).map(interface).collect())
}

/// Parses a MAC: a letter (`A`) for an end host, `*` for broadcast, `m` for a multicast group, or a full address.
pub(crate) fn mac(text: &str) -> MacAddr {
    match text.as_bytes() {
        b"*" => MacAddr::BROADCAST,
        b"m" => MacAddr::new([0x01, 0x00, 0x5e, 0, 0, 1]),
        &[letter @ b'A'..=b'Z'] => MacAddr::new([2, 0, 0, 0, 0, letter]),
        _ => text.parse().unwrap(),
    }
}

/// An untagged frame of 100 bytes from `source` to `destination`.
pub(crate) fn frame(source: &str, destination: &str) -> Frame {
    payload(source, destination, &[0xa5; 86])
}

/// An untagged frame with this payload.
pub(crate) fn payload(source: &str, destination: &str, payload: &[u8]) -> Frame {
    Frame { bytes: ethernet::build(mac(destination), mac(source), &[], 0x88b5, payload) }
}

impl Frame {
    /// Pushes a VLAN tag onto the frame.
    pub(crate) fn within(mut self, tag: VlanTag) -> Self {
        let mut bytes = tag.tpid.ether_type().to_be_bytes().to_vec();
        bytes.extend(tag.tci.to_be_bytes());
        self.bytes.splice(12..12, bytes);
        self
    }

    /// Pushes a customer tag onto the frame. VID 0 and 4095 are allowed.
    pub(crate) fn tag(self, vid: u16) -> Self {
        self.within(VlanTag { tpid: Tpid::CTag, tci: vid })
    }

    /// Pushes a service tag onto the frame.
    pub(crate) fn stag(self, vid: u16) -> Self {
        self.within(VlanTag { tpid: Tpid::STag, tci: vid })
    }

    /// Pushes a customer tag with PCP 5 and DEI onto the frame.
    pub(crate) fn tag_with_pcp(self, vid: u16) -> Self {
        let priority = Priority { pcp: Pcp::from_low_bits(5), dei: true };
        self.within(VlanTag { tpid: Tpid::CTag, tci: priority.to_tci() | vid })
    }

    pub(crate) fn cut(mut self, len: usize) -> Self {
        self.bytes.truncate(len);
        self
    }

    pub(crate) fn grown(mut self, len: usize) -> Self {
        self.bytes.resize(len, 0xa5);
        self
    }
}

/// Formats the leading tags: `10`, `s10` for a service tag, `10p5` with PCP, `10p5d` with DEI.
fn tags(header: &Header) -> String {
    let one = |tag: VlanTag| {
        let service = if tag.tpid == Tpid::STag { "s" } else { "" };
        let Priority { pcp, dei } = tag.priority();
        let pcp = if pcp.get() == 0 { String::new() } else { format!("p{}", pcp.get()) };
        format!("{service}{}{pcp}{}", tag.vid_raw(), if dei { "d" } else { "" })
    };
    header.outer.into_iter().chain(header.inner).map(one).collect::<Vec<_>>().join(".")
}

impl World {
    pub(crate) fn new(site: &str, interfaces: &[&str]) -> Self {
        Self::with(topology(site), view(interfaces))
    }

    pub(crate) fn with(topology: Topology, view: HostView) -> Self {
        topology.check().unwrap_or_else(|errors| panic!("{errors:?}"));
        let pair = Pair::of(topology.clone(), view.clone(), Isa::detect());
        Self { topology, view, pair }
    }

    pub(crate) fn interface(&self, text: &str) -> InterfaceId {
        self.view.interface_id(&name(text)).unwrap_or(InterfaceId(u16::MAX))
    }

    pub(crate) fn send(&mut self, interface: &str, frame: &Frame) -> Outcome {
        let id = self.interface(interface);
        self.send_bytes(id, &frame.bytes)
    }

    /// Sends a frame. Pipeline and oracle must also agree on what they learn from it.
    pub(crate) fn send_bytes(&mut self, interface: InterfaceId, bytes: &[u8]) -> Outcome {
        let state = |pair: &Pair| (pair.oracle.learned(), pair.bench.learner.statistics().entries);
        let before = state(&self.pair);
        let outcome = self.pair.send(interface, bytes, "a rule's case");
        // After a flush, each comparison reads the whole MAC table.
        if state(&self.pair) != before {
            self.pair.check_learned("after a frame");
        }
        outcome
    }

    /// Resolves or unresolves a next hop on the underlay.
    pub(crate) fn resolve(&mut self, next_hop: &str, mac: Option<MacAddr>) {
        self.pair.resolve(next_hop, mac);
    }

    /// See [`Pair::wait`].
    pub(crate) fn wait(&mut self, time: Duration) {
        self.pair.wait(time);
        self.pair.check_learned("after waiting");
    }

    /// Switches to a new site or host view.
    pub(crate) fn reconfigure(&mut self, topology: Topology, view: HostView) {
        topology.check().unwrap_or_else(|errors| panic!("{errors:?}"));
        self.pair.reconfigure(topology.clone(), view.clone());
        (self.topology, self.view) = (topology, view);
        self.pair.check_learned("after a change");
    }

    pub(crate) fn flush(&mut self, scope: &Scope) {
        self.pair.flush(scope);
        self.pair.check_learned("after a flush");
    }

    /// What the last frame told the protocols.
    pub(crate) fn notices(&self) -> &[Notice] {
        self.pair.oracle.notices()
    }

    /// The ports for which the pipeline counted the drops of the last frame, as `t:vlan_unknown`.
    pub(crate) fn charged(&self) -> String {
        let shown = self.pair.bench.charged.iter().map(|(owner, reason)| match owner {
            Owner::Port(name) | Owner::Interface(name) => format!("{name}:{reason}"),
            Owner::Unattributed => format!("nobody:{reason}"),
        });
        shown.collect::<Vec<_>>().join(" ")
    }

    /// The learned MACs in order, as `web:A@p1` or `web:S@t/10`.
    pub(crate) fn learned(&self) -> Vec<String> {
        let shown = |l: &Learned| {
            let [.., last] = l.mac.get().octets();
            let vid = l.vid.map_or(String::new(), |(vid, _)| format!("/{vid}"));
            let domain = l.domain_vid.map_or(String::new(), |vid| format!("({vid})"));
            format!("{}{domain}:{}@{}{vid}", l.owner, char::from(last), l.port)
        };
        self.pair.oracle.learned().iter().map(shown).collect()
    }

    /// The outcome as a short text: `vm1[] eth1[10]`, a copy in a tunnel as `up0[]>192.0.2.2/5001`,
    /// refused copies as `!vm2:mtu_exceeded`, `drop hairpin`, `consume bpdu`.
    pub(crate) fn shown(&self, ingress: InterfaceId, sent: &[u8], outcome: &Outcome) -> String {
        check_payloads(&self.view, ingress, sent, outcome);
        match outcome {
            Outcome::Dropped(reason) => format!("drop {reason}"),
            Outcome::Consumed(reason) => format!("consume {reason}"),
            Outcome::Answered(Ok(copy)) => {
                format!("answer {}", self.view.interfaces[copy.interface.index()].name)
            }
            Outcome::Answered(Err(reason)) => format!("answer !{reason}"),
            Outcome::Sent { copies, refused } => {
                let interface = |id: InterfaceId| self.view.interfaces[id.index()].name.to_string();
                let copies = copies.iter().map(|copy| {
                    let header = Header::parse(&copy.bytes).unwrap();
                    let egress = format!("{}[{}]", interface(copy.interface), tags(&header));
                    match encapsulated(&self.view, copy) {
                        Some((peer, vni, _)) => format!("{egress}>{peer}/{vni}"),
                        None => egress,
                    }
                });
                let refused = refused.iter().map(|(exit, why)| match exit {
                    Exit::Interface(id) => format!("!{}:{why}", interface(*id)),
                    Exit::Peer(peer) => format!("!@{peer}:{why}"),
                });
                copies.chain(refused).collect::<Vec<_>>().join(" ")
            }
        }
    }
}

/// Sends each frame and compares its outcome with the expected text.
#[track_caller]
pub(crate) fn check(world: &mut World, steps: &[(&str, Frame, &str)]) {
    for (index, (interface, frame, expected)) in steps.iter().enumerate() {
        let outcome = world.send(interface, frame);
        let shown = world.shown(world.interface(interface), &frame.bytes, &outcome);
        assert_eq!(shown, *expected, "step {index} on {interface}: {:02x?}", frame.bytes);
    }
}
