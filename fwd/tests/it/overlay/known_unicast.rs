//! Bursts of known unicast, which the pipeline handles in bulk if their frames are alike. If one frame differs in any
//! one bit, it and its neighbours must still match the oracle.

use bridge_model::compile::{HostView, InterfaceView, Link};
use bridge_model::lacp::Distribution;
use bridge_model::types::{InterfaceId, MacAddr, Tpid, VlanTag, Vni};
use fwd::BURST;
use fwd::mac::Isa;
use oracle::generate::{Random, name};
use wire::ip::{Datagram, HOP_LIMIT, Header, PROTOCOL_UDP};
use wire::tunnel::{Mark, vxlan_header};
use wire::{checksum, ethernet};

use super::Pair;
use crate::differential::check_burst;

const OURS: MacAddr = MacAddr::from_u64(0x0200_0000_ff00);
const ROUTER: MacAddr = MacAddr::from_u64(0x0800_0000_0001);
const PEERS: [&str; 2] = ["192.0.2.2", "192.0.2.3"];
const ROUTERS: [&str; 2] = ["198.51.100.2", "198.51.100.3"];
const INTERFACES: [&str; 5] = ["trunk", "up", "vm10", "vm11", "spare"];

/// The location of an end host.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Location {
    Trunk,
    Access,
    Host,
    External,
}

pub(super) const LOCATIONS: [Location; 4] =
    [Location::Trunk, Location::Access, Location::Host, Location::External];
/// The VIDs, which are also the VNIs. Like the peers' addresses, they differ in only one bit.
pub(super) const VIDS: [u16; 2] = [10, 11];

/// Number of MACs per location and VLAN.
pub(super) const MACS: usize = 4;

pub(super) struct World {
    pub(super) pair: Pair,
    underlay_vid: Option<u16>,
    has_udp_checksums: bool,
}

impl World {
    /// Builds the fixture, applying `edits` to the site's text.
    pub(super) fn new(underlay_vid: Option<u16>, edits: &[(&str, &str)], isa: Isa) -> Self {
        let vlan = underlay_vid.map_or_default(|vid| format!("vlan: {vid}"));
        let site = format!(
            "
hosts:
- {{name: gw, vtep: 192.0.2.1, underlay: [{{interface: up, addresses: [192.0.2.1/24], {vlan}}}]}}
- {{name: other, vtep: 192.0.2.2, underlay: [{{interface: up, addresses: [192.0.2.2/24]}}]}}
bridges: [{{name: b10, vni: 10}}, {{name: b11, vni: 11}}]
gatewayBridges: [{{name: g}}]
trunks: [{{name: t, gatewayBridge: g, host: gw, interface: trunk}}]
vlanLinks: [{{gatewayBridge: g, vid: 10, bridge: b10}}, {{gatewayBridge: g, vid: 11, bridge: b11}}]
accessPorts:
- {{name: p10, bridge: b10, host: gw, interface: vm10}}
- {{name: p11, bridge: b11, host: gw, interface: vm11}}
- {{name: q10, bridge: b10, host: other, interface: vm10}}
- {{name: q11, bridge: b11, host: other, interface: vm11}}
tunnelZones: [{{name: z, kind: vxlan, hosts: [gw, other], bfd: off}}]
tunnels: [{{name: far, zone: z, remote: 192.0.2.3, bridges: [b10, b11]}}]
"
        );
        let site = edits.iter().fold(site, |site, (old, new)| {
            assert!(site.contains(old), "{old}");
            site.replacen(old, new, 1)
        });
        let topology = bridge_model::site::parse("site.yaml", &site).unwrap();
        let view = |text| InterfaceView { name: name(text), mtu: 1500, mac: OURS, link: Link::Up };
        let mut view = HostView::new(name("gw"), INTERFACES.map(view).into());
        view.lags_up.extend(topology.lags.keys().cloned());
        let mut pair = Pair::of(topology, view, isa);
        for (next_hop, number) in PEERS.iter().chain(&ROUTERS).zip(0..) {
            pair.resolve(next_hop, Some(MacAddr::from_u64(ROUTER.to_u64() + number)));
        }
        // The oracle sends all LAG traffic on the first member.
        let (lags, mut distribution) = (pair.bench.learner.live().lags(), Distribution::default());
        distribution.set(&[InterfaceId(0)]);
        lags.lag(&name("bond")).distribute(&distribution);
        lags.member(&name("bond"), InterfaceId(0)).set_collecting(true);
        Self { pair, underlay_vid, has_udp_checksums: false }
    }

    /// Sends a frame from every MAC, so that all are learned.
    pub(super) fn learn(&mut self) {
        for (location, vid) in
            LOCATIONS.into_iter().flat_map(|location| VIDS.map(|vid| (location, vid)))
        {
            let frames: Vec<_> =
                (0..MACS).map(|number| self.frame((location, location), vid, number)).collect();
            self.check((location, vid), &frames, "learning");
        }
    }

    /// Builds a frame from MAC number `number` at location `from` to the MAC with the same number at location `to`.
    pub(super) fn frame(
        &self,
        (from, to): (Location, Location),
        vid: u16,
        number: usize,
    ) -> Vec<u8> {
        // No two MACs differ in only one bit.
        let host_mac = |location| {
            MacAddr::from_u64(
                0x0600_0000_0000 | (location as u64 * 0x0101_0000) | (number as u64 * 0x0101),
            )
        };
        let tag = |tci| VlanTag { tpid: Tpid::CTag, tci };
        let udp = |ends: [&str; 2], port, payload: &[u8]| {
            let ends = (ends[0].parse().unwrap(), ends[1].parse().unwrap());
            let datagram =
                Datagram::build(ends, (50_000, port), payload, self.has_udp_checksums).unwrap();
            Header::new(ends.0, ends.1, PROTOCOL_UDP, HOP_LIMIT).packet(&datagram).unwrap()
        };
        // The frame for number 0 needs padding once its tag is popped.
        let packet = udp(["10.0.0.1", "10.0.0.2"], 7, &vec![0xa5; 14 + 9 * number]);
        let tags = (from == Location::Trunk).then(|| tag(vid));
        let frame = ethernet::build(host_mac(to), host_mac(from), tags.as_slice(), 0x0800, &packet);
        let peer = match from {
            Location::Trunk | Location::Access => return frame,
            Location::Host => PEERS[0],
            Location::External => PEERS[1],
        };
        let header = vxlan_header(Vni::new(vid.into()).unwrap(), Mark::NONE);
        let packet = udp([peer, "192.0.2.1"], 4789, &[&header, &frame[..]].concat());
        ethernet::build(OURS, ROUTER, self.underlay_vid.map(tag).as_slice(), 0x0800, &packet)
    }

    /// Recomputes the outer IP checksum, so that a frame with a flipped bit is not rejected for its checksum alone.
    fn fix_checksum(&self, frame: &mut [u8]) {
        let header = &mut frame[if self.underlay_vid.is_some() { 18 } else { 14 }..][..20];
        header[10..12].fill(0);
        let sum = checksum::internet(header);
        header[10..12].copy_from_slice(&sum.to_be_bytes());
    }

    /// Checks a burst against the oracle. Returns how many frames went to exactly one port.
    pub(super) fn check(
        &mut self,
        (from, vid): (Location, u16),
        frames: &[Vec<u8>],
        at: &str,
    ) -> usize {
        let Pair { oracle, bench, now, .. } = &mut self.pair;
        let interface = InterfaceId(match from {
            Location::Trunk => 0,
            Location::Host | Location::External => 1,
            Location::Access => 2 + vid - VIDS[0],
        });
        let outcomes: Vec<_> =
            frames.iter().map(|frame| oracle.frame(*now, interface, frame)).collect();
        let seen =
            bench.burst(*now, interface, &frames.iter().map(Vec::as_slice).collect::<Vec<_>>());
        while bench.protocols.pop().is_ok() {}
        check_burst(&seen, frames, &outcomes, at);
        outcomes.iter().filter(|outcome| outcome.copies().len() == 1).count()
    }
}

/// Flips each header bit in bursts from `locations`, a prefix of [`LOCATIONS`].
fn flip_each_bit(mut world: World, locations: &[Location], isa: Isa) {
    let mut random = Random::new(1);
    world.learn();
    let (mut offered, mut direct) = (0, 0);
    for (from, bits) in locations.iter().copied().zip([20 * 8, 16 * 8, 70 * 8, 70 * 8]) {
        let is_tunnel = matches!(from, Location::Host | Location::External);
        let reached = if is_tunnel { &LOCATIONS[..2] } else { &LOCATIONS };
        let reached: Vec<_> = reached.iter().copied().filter(|to| *to != from).collect();
        for bit in 0..bits {
            // Randomly make each of VID, destination, sender and MAC either uniform or mixed within the burst.
            let vids =
                if from == Location::Access || random.one_in(2) { &VIDS[..1] } else { &VIDS };
            let locations =
                if random.one_in(2) { vec![random.pick(&reached)] } else { reached.clone() };
            let senders = if is_tunnel && random.one_in(4) { &LOCATIONS[2..] } else { &[from] };
            let macs = random.pick(&[1, MACS, MACS]);
            let count = random.pick(&[2, 8, 9, BURST - 1, BURST, BURST]);
            let frame = |_| {
                let ends = (random.pick(senders), random.pick(&locations));
                world.frame(ends, random.pick(vids), random.below(macs))
            };
            let mut frames: Vec<_> = (0..count).map(frame).collect();
            let odd = random.pick(&[0, count / 2, count - 1]);
            frames[odd][bit / 8] ^= 1 << (bit % 8);
            if is_tunnel && !random.one_in(4) {
                world.fix_checksum(&mut frames[odd]);
            }
            let at = format!("{from:?}, bit {bit} of frame {odd}, {}", isa.name());
            direct += world.check((from, VIDS[0]), &frames, &at);
            offered += count;
        }
    }
    assert!(direct * 10 > offered * 9, "only {direct} of {offered} went to known stations");
}

#[test]
fn one_flipped_bit_in_a_uniform_burst_matches_the_oracle() {
    for isa in Isa::available() {
        flip_each_bit(World::new(None, &[], isa), &LOCATIONS, isa);
    }
}

#[test]
fn one_flipped_bit_matches_the_oracle_with_udp_checksums() {
    for isa in Isa::available() {
        let world = World { has_udp_checksums: true, ..World::new(None, &[], isa) };
        flip_each_bit(world, &LOCATIONS, isa);
    }
}

#[test]
fn one_flipped_bit_matches_the_oracle_on_a_tagged_underlay() {
    flip_each_bit(World::new(Some(40), &[], Isa::detect()), &LOCATIONS, Isa::detect());
}

#[test]
fn one_flipped_bit_matches_the_oracle_with_lag_and_ecmp() {
    let members = "{host: gw, interface: trunk}, {host: gw, interface: spare}";
    let lag = format!("lag: bond}}]\nlags: [{{name: bond, members: [{members}]}}]");
    let routes =
        format!("name: gw, routes: [{{to: 192.0.2.0/24, via: [{}]}}],", ROUTERS.join(", "));
    let edits = [
        ("host: gw, interface: trunk}]", &*lag),
        ("192.0.2.1/24", "198.51.100.1/24"),
        ("name: gw,", &*routes),
    ];
    for isa in Isa::available() {
        let mut world = World::new(None, &edits, isa);
        world.learn();
        // The priority tag is replaced by the tag of the LAG trunk.
        let with_priority = |number| {
            let frame = world.frame((Location::Access, Location::Trunk), VIDS[0], number);
            [&frame[..12], &[0x81, 0, 0xa0, 0], &frame[12..]].concat()
        };
        let frames: Vec<_> = (0..MACS).map(with_priority).collect();
        assert_eq!(world.check((Location::Access, VIDS[0]), &frames, isa.name()), MACS);
        flip_each_bit(world, &LOCATIONS[..3], isa);
    }
}
