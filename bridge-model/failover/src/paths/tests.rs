use std::net::Ipv4Addr;
use std::ops::Range;

use bridge_model::assignment::Generation;

use super::notice::{Notice, Notices, Notifier, Secret};
use super::*;
use crate::member::Failed;

const PEER: NodeId = NodeId(2);
const FIRST: Path = address(1);
const SECOND: Path = address(2);
const SECRET: Secret = Secret([1; 32]);

const fn address(network: u8) -> Path {
    Path::Cluster(SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, network, 0, 2)), 7400))
}

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn expecting(expected: &[Path]) -> Paths {
    let mut paths = Paths::default();
    paths.configure(ms(0), expected.iter().map(|path| (PEER, *path)).collect());
    paths
}

/// Returns the paths that are lost after heartbeats from `sources` during this range of milliseconds.
fn lost_after(paths: &mut Paths, during: Range<u64>, sources: &[Path]) -> Vec<Path> {
    let (end, timing) = (ms(during.end), Timing::default());
    for now in during.step_by(5) {
        for source in sources {
            paths.record_heartbeat(ms(now), PEER, *source, &timing);
        }
    }
    let lost = paths.view(end, &timing).into_iter().filter(|(_, health)| *health == Health::Lost);
    lost.map(|((_, path), _)| path).collect()
}

#[test]
fn path_is_lost_after_three_silent_seconds_while_another_works() {
    for (works, fails) in [(FIRST, Path::Underlay), (Path::Underlay, FIRST)] {
        let paths = &mut expecting(&[works, fails]);
        assert_eq!(lost_after(paths, 0..3000, &[works]), []);
        assert_eq!(lost_after(paths, 3000..3005, &[works]), [fails]);
        assert_eq!(lost_after(paths, 3005..3010, &[fails]), []);
    }
}

#[test]
fn paths_of_a_down_or_starting_member_are_not_reported_lost() {
    let paths = &mut expecting(&[FIRST, Path::Underlay]);
    assert_eq!(lost_after(paths, 0..100, &[FIRST, Path::Underlay]), []);
    assert_eq!(lost_after(paths, 100..9000, &[]), []);
    assert_eq!(lost_after(paths, 9000..11_000, &[FIRST]), []);
}

#[test]
fn underlay_silence_counts_from_when_the_path_is_configured() {
    let paths = &mut expecting(&[FIRST]);
    assert_eq!(lost_after(paths, 0..9000, &[address(9)]), [], "behind NAT");
    paths.configure(ms(9000), [(PEER, FIRST), (PEER, Path::Underlay)].into());
    assert_eq!(lost_after(paths, 9000..11_000, &[address(9)]), []);
    assert_eq!(lost_after(paths, 11_000..13_000, &[address(9)]), [Path::Underlay]);
}

#[test]
fn second_cluster_address_is_monitored_only_after_its_first_heartbeat() {
    let paths = &mut expecting(&[FIRST, SECOND]);
    assert_eq!(lost_after(paths, 0..5000, &[FIRST]), []);
    assert_eq!(lost_after(paths, 5000..5100, &[FIRST, SECOND]), []);
    assert_eq!(lost_after(paths, 5100..9000, &[FIRST]), [SECOND]);
}

#[test]
fn heartbeat_loss_on_all_cluster_addresses_is_flagged_until_raft_can_detect_it() {
    let paths = &mut expecting(&[FIRST, Path::Underlay]);
    lost_after(paths, 0..5, &[FIRST]);
    for (during, is_detected) in [(0..20, false), (20..25, true), (25..3000, false)] {
        let end = ms(during.end);
        lost_after(paths, during, &[Path::Underlay]);
        assert_eq!(paths.has_just_lost_cluster(end, &Timing::default()), is_detected);
    }
}

#[test]
fn duplicate_filter_passes_the_larger_of_the_two_paths_message_counts() {
    for order in 0..1_u32 << 6 {
        let mut duplicates = Duplicates::default();
        let paths = (0..6).map(|bit| if order >> bit & 1 == 1 { FIRST } else { Path::Underlay });
        let count: u32 = paths.map(|path| u32::from(duplicates.is_first(path, &[7; 20]))).sum();
        assert_eq!(count, order.count_ones().max(6 - order.count_ones()));
    }
}

fn failed(generation: u64, segments: &[u16]) -> (Generation, Failed) {
    let trunks = segments.iter().map(|segment| (PEER, *segment)).collect();
    (Generation(generation), Failed { trunks, ..Failed::default() })
}

#[test]
fn host_keeps_the_newest_authentic_failure_notice() {
    let mut newest = Notice { from: PEER, sequence: 2, failed: failed(7, &[0, 7, 8, 999]) };
    newest.failed.1.members = [PEER, NodeId(9)].into();
    let other = |sequence| Notice { from: PEER, sequence, failed: failed(7, &[]) };
    let (mut notices, next_run) = (Notices::default(), Secret([2; 32]));
    for sealed in [newest.seal(SECRET), other(1).seal(SECRET), other(3).seal(next_run)] {
        notices.receive(&sealed, |_| Some(SECRET));
        assert!(notices.reports().eq([&newest.failed]));
    }
    notices.receive(&other(1).seal(next_run), |_| Some(next_run));
    assert!(notices.reports().eq([&failed(7, &[])]));
}

#[test]
fn failure_notice_is_repeated_to_every_host_until_the_next_assignment() {
    let hosts: Vec<IpAddr> = (0..200).map(|host| [10, 0, 0, host].into()).collect();
    let mut notifier = Notifier::new(PEER, 0);
    let mut notified = |during: Range<u64>, generation, segments: &[u16]| {
        let poll = |now| notifier.poll(ms(now), failed(generation, segments), &hosts).1;
        let mut notified: Vec<_> = during.step_by(10).flat_map(poll).collect();
        notified.sort();
        notified
    };
    assert!(notified(0..1000, 7, &[]).is_empty());
    assert_eq!(notified(1000..1020, 7, &[0]), hosts);
    notified(1020..5000, 7, &[0]);
    assert_eq!(notified(5000..6000, 7, &[0]), hosts);
    assert!(notified(6000..9000, 8, &[]).is_empty());
}
