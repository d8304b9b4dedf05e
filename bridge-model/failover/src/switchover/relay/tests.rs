use std::assert_matches;

use bridge_model::types::{BridgePortId, Fid, PortId, SegmentId, Tpid, VlanId};

use super::*;

const MS: Duration = Duration::from_millis(1);
const SETTLED: Duration = Timing::REPLAY_INTERVAL;
const STALE: Duration = Duration::from_millis(500);
const TRUNK: InterfaceId = InterfaceId(2);
const FID: Fid = Fid(7);
const SEGMENT: BridgePortId = BridgePortId(3);
const VM: BridgePortId = BridgePortId(4);
const BROADCAST: [u8; 6] = [0xff; 6];
const SERVER: [u8; 6] = [2, 0, 0, 0, 0, 1];
const MACHINE: [u8; 6] = [2, 0, 0, 0, 0, 2];
const DISTANT: FrameOutcome = FrameOutcome::RemoteSegment(Copies::OnlyHere);
const FLOODED: FrameOutcome = FrameOutcome::Flooded(Copies::Elsewhere);

fn table(role: SwitchoverRole) -> SwitchoverTable {
    SwitchoverTable {
        gateway_bridge: "gw".parse().unwrap(),
        fid: FID,
        bridge_port: SEGMENT,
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

/// Returns the frame as it is on the physical network: tagged and padded with zeros.
fn tagged(frame: &[u8]) -> Vec<u8> {
    [&frame[..12], &[0x81, 0, 0, 100], &frame[12..], &[0; 4]].concat()
}

struct Host {
    relay: Relay,
    now: Duration,
    image: Epoch,
}

impl Host {
    /// Creates a host whose workers have just begun to run tables with this role.
    fn new(role: SwitchoverRole) -> Self {
        let (relay, now) = (Relay::default(), Duration::from_secs(1));
        let mut host = Self { relay, now, image: Epoch(0) };
        host.becomes(role);
        host
    }

    fn becomes(&mut self, role: SwitchoverRole) {
        assert_eq!(self.configure(role), []);
        self.relay.mark_running();
    }

    /// Configures the relay with a new image in which the host has this role.
    fn configure(&mut self, role: SwitchoverRole) -> Vec<Step> {
        self.image = Epoch(self.image.0 + 1);
        self.relay.configure(self.now, (self.image, &[table(role)]))
    }

    fn sees(&mut self, seen: FrameOutcome, bridge_port: BridgePortId, frame: &[u8]) -> Vec<Step> {
        self.sees_in(self.image, seen, bridge_port, frame)
    }

    /// Passes the relay a frame from a worker that runs `image`.
    fn sees_in(
        &mut self,
        image: Epoch,
        outcome: FrameOutcome,
        bridge_port: BridgePortId,
        frame: &[u8],
    ) -> Vec<Step> {
        let sight = FrameReport { outcome, image, missed: false };
        self.relay.handle_frame(self.now, sight, BridgePortRef::new(FID, bridge_port), frame)
    }

    fn on_trunk(&mut self, frame: &[u8]) -> Vec<Step> {
        self.sees(FrameOutcome::Standby(TRUNK), BridgePortId(0), &tagged(frame))
    }

    fn in_bridge(&mut self, frame: &[u8]) {
        assert_eq!(self.sees(FLOODED, VM, frame), []);
    }

    fn hears(&mut self, other: &mut Self) {
        let digests: Vec<_> = other.relay.take_digests().iter().map(|one| one.digest).collect();
        self.relay.receive_digests(self.now, &digests);
    }

    fn after(&mut self, time: Duration) -> Vec<Step> {
        self.now += time;
        let SwitchoverTable { gateway_bridge, vid, .. } = table(SwitchoverRole::NewDf);
        self.relay.tick(self.now, &[(gateway_bridge, std::iter::once(vid).collect())].into())
    }
}

fn new_and_old() -> (Host, Host) {
    (Host::new(SwitchoverRole::PendingDf), Host::new(SwitchoverRole::OldDf))
}

fn to_fabric(frame: &[u8]) -> Step {
    Step::ToFabric(table(SwitchoverRole::NewDf), tagged(frame)[..19].to_vec())
}

#[test]
fn new_df_replays_no_frame_without_a_lease() {
    let ((mut new, mut old), up) = (new_and_old(), frame(BROADCAST, MACHINE, 1));
    new.in_bridge(&up);
    old.in_bridge(&up);
    new.hears(&mut old);
    new.becomes(SwitchoverRole::NewDf);

    assert_eq!(new.relay.tick(new.now + SETTLED, &Vids::new()), []);
    assert_eq!(new.after(SETTLED), [to_fabric(&up)]);
}

#[test]
fn native_vlan_is_relayed_with_its_trunk_tagging() {
    let down = frame(MACHINE, SERVER, 1);
    let up = frame(SERVER, MACHINE, 2);
    let stacked = tagged(&up)[..19].to_vec();
    for native in [None, Some(NativeEgress::Tagged), Some(NativeEgress::Untagged)] {
        let table = SwitchoverTable { native, ..table(SwitchoverRole::OldDf) };
        let mut host = Host::new(SwitchoverRole::OldDf);
        host.relay.configure(host.now, (host.image, std::slice::from_ref(&table)));

        let relayed = native.iter().map(|_| Step::ToBridge(table.clone(), down.clone()));
        assert_eq!(
            host.sees(FrameOutcome::Standby(TRUNK), BridgePortId(0), &down),
            relayed.collect::<Vec<_>>()
        );

        let sent = if native == Some(NativeEgress::Untagged) { &up } else { &stacked };
        assert_eq!(host.sees(DISTANT, SEGMENT, &up), [Step::ToFabric(table.clone(), sent.clone())]);
        let twice = tagged(&stacked)[..23].to_vec();
        assert_eq!(host.sees(DISTANT, SEGMENT, &stacked), [Step::ToFabric(table, twice)]);
    }
}

#[test]
fn frame_skipped_by_old_df_and_queued_by_new_df_is_replayed_once() {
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

    new_df.becomes(SwitchoverRole::NewDf);
    new_df.in_bridge(&own);

    let to_bridge = Step::ToBridge(table(SwitchoverRole::NewDf), [&down[..], &[0; 4]].concat());
    assert_eq!(new_df.after(SETTLED), [to_fabric(&up), to_bridge]);
    assert_eq!(new_df.after(SETTLED), []);
}

#[test]
fn frame_forwarded_late_by_old_df_is_not_replayed_into_the_bridge() {
    let mut new_df = Host::new(SwitchoverRole::PendingDf);
    new_df.after(100 * MS);
    // The frame passed through the bridge before this host began to queue copies.
    new_df.on_trunk(&frame(BROADCAST, MACHINE, 1));
    new_df.becomes(SwitchoverRole::NewDf);
    assert_eq!(new_df.after(100 * MS), []);
}

#[test]
fn queued_frame_waits_for_a_late_digest_until_it_expires() {
    let late = frame(BROADCAST, MACHINE, 1);
    for (delay, sent) in [(STALE / 2, vec![to_fabric(&late)]), (STALE, Vec::new())] {
        let (mut new_df, mut old_df) = new_and_old();
        new_df.in_bridge(&late);
        old_df.in_bridge(&late);
        new_df.becomes(SwitchoverRole::NewDf);
        assert_eq!(new_df.after(delay), []);
        new_df.hears(&mut old_df);
        assert_eq!(new_df.after(SETTLED), sent);
        assert_eq!(new_df.relay.due(), None);
    }
}

#[test]
fn slow_failover_timers_extend_the_lifetime_of_queued_frames() {
    let (slack, late) = (1000 * MS, frame(BROADCAST, MACHINE, 1));
    let [mut new_df, mut old_df] = [SwitchoverRole::PendingDf, SwitchoverRole::OldDf].map(|role| {
        let mut host = Host { relay: Relay::default(), now: Duration::ZERO, image: Epoch(0) };
        host.relay.set_timing(Timing { slack, ..Timing::default() });
        host.becomes(role);
        host
    });
    new_df.in_bridge(&late);
    new_df.becomes(SwitchoverRole::NewDf);
    old_df.now += slack;
    old_df.in_bridge(&late);
    assert_eq!(new_df.after(slack), []);
    new_df.hears(&mut old_df);
    assert_eq!(new_df.after(slack / 2), [to_fabric(&late)]);
}

#[test]
fn full_relay_queue_keeps_the_newest_frames() {
    let (mut new_df, mut old_df) = new_and_old();
    for _ in 0..MAX_QUEUED {
        new_df.in_bridge(&frame(BROADCAST, MACHINE, 1));
    }
    let left = frame(BROADCAST, MACHINE, 2);
    new_df.in_bridge(&left);
    old_df.in_bridge(&left);
    new_df.becomes(SwitchoverRole::NewDf);
    new_df.hears(&mut old_df);
    assert_eq!(new_df.after(SETTLED), [to_fabric(&left)]);
}

#[test]
fn old_df_reports_digests_for_a_limited_time_after_switchover() {
    let mut host = Host::new(SwitchoverRole::NewDf);
    host.now += STALE;
    host.becomes(SwitchoverRole::OldDf);
    host.in_bridge(&frame(BROADCAST, MACHINE, 1));
    host.sees(FLOODED, SEGMENT, &frame(BROADCAST, SERVER, 2));
    assert_eq!(host.relay.take_digests().len(), 1, "what is in the bridge from there was carried");
    host.now += STALE;
    host.in_bridge(&frame(BROADCAST, MACHINE, 3));
    assert_eq!(host.relay.take_digests(), []);
}

#[test]
fn known_unicast_is_relayed_at_once_by_the_receiving_host() {
    let (up, down) = (frame(SERVER, MACHINE, 1), frame(MACHINE, SERVER, 2));
    let mut old_df = Host::new(SwitchoverRole::OldDf);
    assert_matches!(old_df.sees(DISTANT, SEGMENT, &up)[..], [Step::ToFabric(..)]);
    assert_matches!(old_df.on_trunk(&down)[..], [Step::ToBridge(..)]);
    assert_eq!(old_df.on_trunk(&frame(BROADCAST, SERVER, 3)), [], "the other host has it, too");

    let mut new_df = Host::new(SwitchoverRole::PendingDf);
    assert_eq!(
        new_df.on_trunk(&down),
        [],
        "the switch does not know the machine: both hosts have it"
    );
    assert_matches!(new_df.sees(DISTANT, SEGMENT, &up)[..], [Step::ToFabric(..)]);
    assert_matches!(new_df.on_trunk(&down)[..], [Step::ToBridge(..)], "now it sends it here alone");
}

#[test]
fn unicast_to_a_mac_unknown_on_some_hosts_is_relayed_once() {
    let (mut new_df, mut old_df) = new_and_old();
    let [sent, flooded, other] = [1, 2, 3].map(|number| frame(SERVER, MACHINE, number));
    let unknown = FrameOutcome::Flooded(Copies::OnlyHere);
    for host in [&mut new_df, &mut old_df] {
        assert_matches!(host.sees(unknown, VM, &sent)[..], [Step::ToFabric(..)]);
        assert_eq!(host.sees(unknown, SEGMENT, &sent), [], "it is from there");
    }
    // The sending host no longer has the destination MAC in its table, but the old forwarder still has.
    new_df.in_bridge(&flooded);
    new_df.in_bridge(&other);
    assert_eq!(old_df.sees(FrameOutcome::RemoteSegment(Copies::Elsewhere), SEGMENT, &flooded), []);
    assert_eq!(old_df.sees(FrameOutcome::RemoteSegment(Copies::Elsewhere), VM, &other), []);
    new_df.hears(&mut old_df);
    new_df.becomes(SwitchoverRole::NewDf);
    assert_eq!(new_df.sees(unknown, VM, &sent), [], "its worker has flooded it");
    assert_eq!(new_df.after(SETTLED), [to_fabric(&flooded)]);
}

#[test]
fn relay_ignores_frames_of_other_vlans_and_domains() {
    let mut old_df = Host::new(SwitchoverRole::OldDf);
    let mut other = tagged(&frame(BROADCAST, SERVER, 1));
    other[15] = 101;
    old_df.sees(FrameOutcome::Standby(TRUNK), SEGMENT, &other);
    old_df.sees(
        FrameOutcome::Standby(InterfaceId(9)),
        SEGMENT,
        &tagged(&frame(BROADCAST, SERVER, 2)),
    );
    old_df.sees(FrameOutcome::Standby(TRUNK), SEGMENT, &[0xff; 13]);
    let sight = FrameReport { outcome: FLOODED, image: old_df.image, missed: false };
    old_df.relay.handle_frame(
        old_df.now,
        sight,
        BridgePortRef::new(Fid(8), VM),
        &frame(BROADCAST, SERVER, 3),
    );
    assert_eq!(old_df.relay.take_digests(), []);
}

#[test]
fn frame_forwarded_by_a_worker_with_newer_tables_is_not_replayed() {
    let (mut new_df, mut old_df) = new_and_old();
    let [carried, left] = [1, 2].map(|number| frame(BROADCAST, MACHINE, number));
    old_df.in_bridge(&carried);
    old_df.in_bridge(&left);
    new_df.hears(&mut old_df);
    let (old, new) = (new_df.image, Epoch(new_df.image.0 + 1));
    // One worker already forwards the VLAN, and another does not yet.
    new_df.sees_in(new, FLOODED, VM, &carried);
    new_df.configure(SwitchoverRole::NewDf);
    new_df.sees_in(old, FLOODED, VM, &left);
    new_df.relay.mark_running();
    assert_eq!(new_df.after(SETTLED), [to_fabric(&left)]);
}

#[test]
fn identical_frames_are_counted_so_that_none_is_replayed_twice() {
    let [same, other] = [1, 2].map(|number| frame(BROADCAST, MACHINE, number));
    for (missed, copied) in [(false, &same), (true, &other)] {
        // The old forwarder has forwarded the first of two equal frames, and the new one forwards the second. Each host
        // sees the other's frame twice.
        let (mut new_df, mut old_df) = new_and_old();
        for host in [&mut new_df, &mut old_df] {
            host.in_bridge(&same);
            host.on_trunk(&same);
        }
        new_df.becomes(SwitchoverRole::NewDf);
        new_df.hears(&mut old_df);
        assert_eq!(new_df.after(MS), [], "the digest is ahead of the worker");
        let sight = FrameReport { outcome: FLOODED, image: new_df.image, missed };
        new_df.relay.handle_frame(new_df.now, sight, BridgePortRef::new(FID, VM), copied);
        assert_eq!(new_df.after(SETTLED), []);
    }
}

#[test]
fn old_df_does_not_relay_unicast_if_the_switch_may_flood_it() {
    let mut old_df = Host::new(SwitchoverRole::OldDf);
    old_df.relay.set_switch(Switch::Floods);
    assert_eq!(old_df.on_trunk(&frame(MACHINE, SERVER, 1)), []);
}
