use bridge_model::types::{PortId, SegmentId, Tpid, VlanId};

use super::*;

const MS: Duration = Duration::from_millis(1);
const SETTLED: Duration = Timing::REPLAY_INTERVAL;
const STALE: Duration = Duration::from_millis(500);
const TRUNK: InterfaceId = InterfaceId(2);
const FID: Fid = Fid(7);
const SEGMENT: MemberId = MemberId(3);
const VM: MemberId = MemberId(4);
const BROADCAST: [u8; 6] = [0xff; 6];
const SERVER: [u8; 6] = [2, 0, 0, 0, 0, 1];
const MACHINE: [u8; 6] = [2, 0, 0, 0, 0, 2];
const DISTANT: Seen = Seen::Distant(Copies::HereAlone);
const FLOODED: Seen = Seen::Flooded(Copies::Elsewhere);

fn table(role: PassingRole) -> PassingTable {
    PassingTable {
        gateway_bridge: "gw".parse().unwrap(),
        fid: FID,
        member: SEGMENT,
        segment: SegmentId(1),
        interfaces: vec![TRUNK],
        port: PortId(5),
        tpid: Tpid::CTag,
        vid: VlanId::new(100).unwrap(),
        native: None,
        role,
    }
}

fn frame(to: [u8; 6], from: [u8; 6], number: u8) -> Vec<u8> {
    [&to[..], &from, &[0x88, 0xb5, number]].concat()
}

/// As on the fabric, filled up with zeros there.
fn tagged(frame: &[u8]) -> Vec<u8> {
    [&frame[..12], &[0x81, 0, 0, 100], &frame[12..], &[0; 4]].concat()
}

struct Host {
    relay: Relay,
    now: Duration,
    image: Epoch,
}

impl Host {
    /// All workers have just begun to run tables with this role.
    fn new(role: PassingRole) -> Self {
        let (relay, now) = (Relay::default(), Duration::from_secs(1));
        let mut host = Self { relay, now, image: Epoch(0) };
        host.becomes(role);
        host
    }

    fn becomes(&mut self, role: PassingRole) {
        assert_eq!(self.is_told(role), []);
        self.relay.runs();
    }

    /// Of the tables of another image.
    fn is_told(&mut self, role: PassingRole) -> Vec<Step> {
        self.image = Epoch(self.image.0 + 1);
        self.relay.configure(self.now, (self.image, &[table(role)]))
    }

    fn sees(&mut self, seen: Seen, member: MemberId, frame: &[u8]) -> Vec<Step> {
        self.sees_in(self.image, seen, member, frame)
    }

    /// By a worker that runs this image.
    fn sees_in(&mut self, image: Epoch, seen: Seen, member: MemberId, frame: &[u8]) -> Vec<Step> {
        let sight = Sight { seen, image, missed: false };
        self.relay.take(self.now, sight, (FID, member), frame)
    }

    fn on_trunk(&mut self, frame: &[u8]) -> Vec<Step> {
        self.sees(Seen::Standby(TRUNK), MemberId(0), &tagged(frame))
    }

    fn in_bridge(&mut self, frame: &[u8]) {
        assert_eq!(self.sees(FLOODED, VM, frame), []);
    }

    fn hears(&mut self, other: &mut Self) {
        self.relay.hear(self.now, &other.relay.take_left());
    }

    fn after(&mut self, time: Duration) -> Vec<Step> {
        self.now += time;
        let PassingTable { gateway_bridge, vid, .. } = table(PassingRole::Holder);
        self.relay.tick(self.now, &[(gateway_bridge, std::iter::once(vid).collect())].into())
    }
}

fn new_and_old() -> (Host, Host) {
    (Host::new(PassingRole::Heir), Host::new(PassingRole::Leaver))
}

fn to_fabric(frame: &[u8]) -> Step {
    Step::ToFabric(table(PassingRole::Holder), tagged(frame)[..19].to_vec())
}

#[test]
fn nothing_is_replayed_without_the_lease() {
    let ((mut new, mut old), up) = (new_and_old(), frame(BROADCAST, MACHINE, 1));
    new.in_bridge(&up);
    old.in_bridge(&up);
    new.hears(&mut old);
    new.becomes(PassingRole::Holder);

    assert_eq!(new.relay.tick(new.now + SETTLED, &Vids::new()), []);
    assert_eq!(new.after(SETTLED), [to_fabric(&up)]);
}

#[test]
fn the_native_vlan_is_relayed_with_the_tags_that_it_has_on_the_trunk() {
    let down = frame(MACHINE, SERVER, 1);
    let up = frame(SERVER, MACHINE, 2);
    let stacked = tagged(&up)[..19].to_vec();
    for native in [None, Some(NativeEgress::Tagged), Some(NativeEgress::Untagged)] {
        let table = PassingTable { native, ..table(PassingRole::Leaver) };
        let mut host = Host::new(PassingRole::Leaver);
        host.relay.configure(host.now, (host.image, std::slice::from_ref(&table)));

        let relayed = native.iter().map(|_| Step::ToBridge(table.clone(), down.clone()));
        assert_eq!(
            host.sees(Seen::Standby(TRUNK), MemberId(0), &down),
            relayed.collect::<Vec<_>>()
        );

        let sent = if native == Some(NativeEgress::Untagged) { &up } else { &stacked };
        assert_eq!(host.sees(DISTANT, SEGMENT, &up), [Step::ToFabric(table.clone(), sent.clone())]);
        let twice = tagged(&stacked)[..23].to_vec();
        assert_eq!(host.sees(DISTANT, SEGMENT, &stacked), [Step::ToFabric(table, twice)]);
    }
}

#[test]
fn what_the_old_host_has_left_and_the_new_one_has_kept_goes_to_the_other_side_once() {
    let (mut new_df, mut old_df) = new_and_old();
    let [carried, up, down, own] = [1, 2, 3, 4].map(|n| frame(BROADCAST, MACHINE, n));
    new_df.in_bridge(&carried);
    new_df.on_trunk(&carried);
    for host in [&mut new_df, &mut old_df] {
        host.in_bridge(&up);
        host.on_trunk(&down);
    }
    old_df.in_bridge(&own);
    new_df.hears(&mut old_df);
    assert_eq!(new_df.after(SETTLED), [], "it may not forward yet");

    new_df.becomes(PassingRole::Holder);
    new_df.in_bridge(&own);

    let to_bridge = Step::ToBridge(table(PassingRole::Holder), [&down[..], &[0; 4]].concat());
    assert_eq!(new_df.after(SETTLED), [to_fabric(&up), to_bridge]);
    assert_eq!(new_df.after(SETTLED), []);
}

#[test]
fn what_an_old_host_carries_late_does_not_come_back_from_the_fabric() {
    let mut new_df = Host::new(PassingRole::Heir);
    new_df.after(100 * MS);
    // It went through the bridge before this host watched.
    new_df.on_trunk(&frame(BROADCAST, MACHINE, 1));
    new_df.becomes(PassingRole::Holder);
    assert_eq!(new_df.after(100 * MS), []);
}

#[test]
fn a_frame_waits_for_a_late_word_but_not_for_ever() {
    let late = frame(BROADCAST, MACHINE, 1);
    for (delay, sent) in [(STALE / 2, vec![to_fabric(&late)]), (STALE, Vec::new())] {
        let (mut new_df, mut old_df) = new_and_old();
        new_df.in_bridge(&late);
        old_df.in_bridge(&late);
        new_df.becomes(PassingRole::Holder);
        assert_eq!(new_df.after(delay), []);
        new_df.hears(&mut old_df);
        assert_eq!(new_df.after(SETTLED), sent);
        assert_eq!(new_df.relay.due(), None);
    }
}

#[test]
fn with_slow_failover_timers_a_frame_waits_for_a_host_that_is_late_by_their_slack() {
    let (slack, late) = (1000 * MS, frame(BROADCAST, MACHINE, 1));
    let [mut new_df, mut old_df] = [PassingRole::Heir, PassingRole::Leaver].map(|role| {
        let mut host = Host { relay: Relay::default(), now: Duration::ZERO, image: Epoch(0) };
        host.relay.set_timing(Timing { slack, ..Timing::default() });
        host.becomes(role);
        host
    });
    new_df.in_bridge(&late);
    new_df.becomes(PassingRole::Holder);
    old_df.now += slack;
    old_df.in_bridge(&late);
    assert_eq!(new_df.after(slack), []);
    new_df.hears(&mut old_df);
    assert_eq!(new_df.after(slack / 2), [to_fabric(&late)]);
}

#[test]
fn after_a_long_watch_the_newest_frames_are_the_ones_that_are_kept() {
    let (mut new_df, mut old_df) = new_and_old();
    for _ in 0..WAITING {
        new_df.in_bridge(&frame(BROADCAST, MACHINE, 1));
    }
    let left = frame(BROADCAST, MACHINE, 2);
    new_df.in_bridge(&left);
    old_df.in_bridge(&left);
    new_df.becomes(PassingRole::Holder);
    new_df.hears(&mut old_df);
    assert_eq!(new_df.after(SETTLED), [to_fabric(&left)]);
}

#[test]
fn the_old_host_names_frames_for_a_while_after_each_move() {
    let mut host = Host::new(PassingRole::Holder);
    host.now += STALE;
    host.becomes(PassingRole::Leaver);
    host.in_bridge(&frame(BROADCAST, MACHINE, 1));
    host.sees(FLOODED, SEGMENT, &frame(BROADCAST, SERVER, 2));
    assert_eq!(host.relay.take_left().len(), 1, "what is in the bridge from there was carried");
    host.now += STALE;
    host.in_bridge(&frame(BROADCAST, MACHINE, 3));
    assert_eq!(host.relay.take_left(), []);
}

#[test]
fn a_frame_for_one_station_goes_on_at_once_by_the_host_that_has_it() {
    let (up, down) = (frame(SERVER, MACHINE, 1), frame(MACHINE, SERVER, 2));
    let mut old_df = Host::new(PassingRole::Leaver);
    assert!(matches!(old_df.sees(DISTANT, SEGMENT, &up)[..], [Step::ToFabric(..)]));
    assert!(matches!(old_df.on_trunk(&down)[..], [Step::ToBridge(..)]));
    assert_eq!(old_df.on_trunk(&frame(BROADCAST, SERVER, 3)), [], "the other host has it, too");

    let mut new_df = Host::new(PassingRole::Heir);
    assert_eq!(
        new_df.on_trunk(&down),
        [],
        "the switch does not know the machine: both hosts have it"
    );
    assert!(matches!(new_df.sees(DISTANT, SEGMENT, &up)[..], [Step::ToFabric(..)]));
    assert!(
        matches!(new_df.on_trunk(&down)[..], [Step::ToBridge(..)]),
        "now it sends it here alone"
    );
}

#[test]
fn a_frame_for_a_station_that_some_hosts_have_forgotten_goes_on_once() {
    let (mut new_df, mut old_df) = new_and_old();
    let [sent, flooded, other] = [1, 2, 3].map(|number| frame(SERVER, MACHINE, number));
    let unknown = Seen::Flooded(Copies::HereAlone);
    for host in [&mut new_df, &mut old_df] {
        assert!(matches!(host.sees(unknown, VM, &sent)[..], [Step::ToFabric(..)]));
        assert_eq!(host.sees(unknown, SEGMENT, &sent), [], "it is from there");
    }
    // Its sender has, and the old forwarder has not.
    new_df.in_bridge(&flooded);
    new_df.in_bridge(&other);
    assert_eq!(old_df.sees(Seen::Distant(Copies::Elsewhere), SEGMENT, &flooded), []);
    assert_eq!(old_df.sees(Seen::Distant(Copies::Elsewhere), VM, &other), []);
    new_df.hears(&mut old_df);
    new_df.becomes(PassingRole::Holder);
    assert_eq!(new_df.sees(unknown, VM, &sent), [], "its worker has flooded it");
    assert_eq!(new_df.after(SETTLED), [to_fabric(&flooded)]);
}

#[test]
fn frames_of_other_vlans_and_domains_are_none_of_it() {
    let mut old_df = Host::new(PassingRole::Leaver);
    let mut other = tagged(&frame(BROADCAST, SERVER, 1));
    other[15] = 101;
    old_df.sees(Seen::Standby(TRUNK), SEGMENT, &other);
    old_df.sees(Seen::Standby(InterfaceId(9)), SEGMENT, &tagged(&frame(BROADCAST, SERVER, 2)));
    old_df.sees(Seen::Standby(TRUNK), SEGMENT, &[0xff; 13]);
    let sight = Sight { seen: FLOODED, image: old_df.image, missed: false };
    old_df.relay.take(old_df.now, sight, (Fid(8), VM), &frame(BROADCAST, SERVER, 3));
    assert_eq!(old_df.relay.take_left(), []);
}

#[test]
fn what_a_worker_has_carried_counts_as_carried_whatever_this_side_knows_of_its_image() {
    let (mut new_df, mut old_df) = new_and_old();
    let [carried, left] = [1, 2].map(|number| frame(BROADCAST, MACHINE, number));
    old_df.in_bridge(&carried);
    old_df.in_bridge(&left);
    new_df.hears(&mut old_df);
    let (old, new) = (new_df.image, Epoch(new_df.image.0 + 1));
    // One worker forwards the VLAN already, another one not yet.
    new_df.sees_in(new, FLOODED, VM, &carried);
    new_df.is_told(PassingRole::Holder);
    new_df.sees_in(old, FLOODED, VM, &left);
    new_df.relay.runs();
    assert_eq!(new_df.after(SETTLED), [to_fabric(&left)]);
}

#[test]
fn equal_frames_are_counted_and_not_taken_for_each_other() {
    let [same, other] = [1, 2].map(|number| frame(BROADCAST, MACHINE, number));
    for (missed, told) in [(false, &same), (true, &other)] {
        // The old forwarder has carried the first, and this one carries the second. Each sees the other's twice.
        let (mut new_df, mut old_df) = new_and_old();
        for host in [&mut new_df, &mut old_df] {
            host.in_bridge(&same);
            host.on_trunk(&same);
        }
        new_df.becomes(PassingRole::Holder);
        new_df.hears(&mut old_df);
        assert_eq!(new_df.after(MS), [], "the digest is ahead of the worker");
        let sight = Sight { seen: FLOODED, image: new_df.image, missed };
        new_df.relay.take(new_df.now, sight, (FID, VM), told);
        assert_eq!(new_df.after(SETTLED), []);
    }
}

#[test]
fn the_old_forwarder_leaves_unicast_that_the_switch_may_flood_to_the_new_one() {
    let mut old_df = Host::new(PassingRole::Leaver);
    old_df.relay.set_switch(Switch::Floods);
    assert_eq!(old_df.on_trunk(&frame(MACHINE, SERVER, 1)), []);
}
