//! Tests of the link watchdog: trunks lose carrier when the daemon dies or stalls.

use std::fs;
use std::process::Command;

use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socketpair};
use pmd_config::bring_up;
use pmd_config::node::NodeFile;
use pmd_config::probe::Environment;
use proto::v1;
use rte_rs::LinkState;

use crate::frames::{ALL, number, tagged, test_mac};
use crate::gateway::{Gateway, INTERFACES, SITE, enter_new_namespaces, ip, wait_for};
use crate::wire::Wire;

/// Whether the far end of a cable has carrier.
fn has_carrier(end: &str) -> bool {
    fs::read_to_string(format!("/sys/class/net/{end}/carrier")).unwrap().trim() == "1"
}

/// Returns how often the far end of a cable has lost or gained carrier.
fn changes(end: &str) -> u32 {
    let path = format!("/sys/class/net/{end}/carrier_changes");
    fs::read_to_string(path).unwrap().trim().parse().unwrap()
}

#[track_caller]
fn wait_carrier(end: &str, expected: bool) {
    wait_for(&format!("the carrier of {end} to be {expected}"), || {
        (has_carrier(end) == expected).then_some(())
    });
}

/// Kills the daemon, and checks that the carrier drops.
#[track_caller]
fn assert_kill_drops_carrier(gateway: &Gateway, has_carrier: impl Fn() -> bool) {
    wait_for("the carrier", || has_carrier().then_some(()));
    gateway.signal(Signal::SIGKILL);
    wait_for("the carrier to go", || (!has_carrier()).then_some(()));
}

/// Starts the default gateway with a trunk interface of this kind.
fn with_trunk(kind: &str) -> Gateway {
    let mut gateway = Gateway::new(&format!("[interfaces.eth1]\n{kind}"));
    fs::write(gateway.site(), SITE).unwrap();
    gateway.start();
    gateway
}

/// Checks that a shared-memory peer, run in this process, loses its link when the daemon is killed.
#[track_caller]
fn assert_peer_loses_link(kind: &str, peer: &str) {
    enter_new_namespaces();
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().display();
    let socket = format!("socket = \"{folder}/trunk.sock\"\n");
    let mut gateway = with_trunk(&format!("{kind}\n{socket}"));
    let own = format!(
        "name = \"peer\"\nstate = \"{folder}/state\"\n[control]\nsocket = \"{folder}/peer.sock\"\n"
    );
    let node =
        NodeFile::parse("peer.toml", &format!("{own}[interfaces.far]\n{peer}\n{socket}")).unwrap();
    let sockets = gateway.watchdog_socket_count();
    let peer = bring_up::start(&node, &Environment::default()).unwrap();
    wait_for("the connection to be guarded", || {
        (gateway.watchdog_socket_count() > sockets).then_some(())
    });
    assert_kill_drops_carrier(&gateway, || {
        peer.running.interfaces[0].device.link() == LinkState::Up
    });
    gateway.wait();
}

#[test]
fn case_44_tap_loses_carrier_when_the_daemon_is_killed() {
    enter_new_namespaces();
    let mut gateway = with_trunk("kind = \"tap\"\n");
    let carrier = || fs::read_to_string("/sys/class/net/eth1/carrier");
    assert_kill_drops_carrier(&gateway, || carrier().is_ok_and(|carrier| carrier.trim() == "1"));
    gateway.wait();
}

#[test]
fn case_44_memif_peer_loses_link_when_the_daemon_is_killed() {
    assert_peer_loses_link("kind = \"memif\"", "kind = \"memif\"\nrole = \"client\"");
}

#[test]
fn case_44_virtio_driver_loses_link_when_the_daemon_is_killed() {
    assert_peer_loses_link("kind = \"vhost-user\"", "kind = \"virtio-user\"");
}

#[test]
fn killed_daemon_drops_trunk_carrier_until_restarted() {
    enter_new_namespaces();
    let _cables = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (mut gateway, _client) = Gateway::start_default();
    for _ in 0..3 {
        assert_kill_drops_carrier(&gateway, || has_carrier("p1"));
        assert!(has_carrier("p2"), "a machine needs no other way");
        gateway.wait();
        gateway.start().wait_forwarding(2);
    }
    gateway.stop();
}

/// The test sends the daemon's heartbeats itself, because no signal could be timed to fall between two of them.
#[test]
fn stall_right_after_a_bounce_takes_the_transit_link_down_again() {
    enter_new_namespaces();
    let _cable = Wire::cable("eth1", "p1");
    let link = nix::net::if_::if_nametoindex("eth1").unwrap();
    let (channel, far_end) =
        socketpair(AddressFamily::Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_sluiced"));
    let mut watchdog = command.arg("--guard-carrier").stdin(far_end).spawn().unwrap();
    // The heartbeat holds the link down. It lists it as an MLAG link too, whose time-out is the shorter one.
    nix::unistd::write(&channel, format!("0 5 {link} {link} {link} {link}").as_bytes()).unwrap();
    wait_carrier("p1", false);

    ip("link set eth1 up");

    wait_carrier("p1", false);
    drop(channel);
    watchdog.wait().unwrap();
}

#[test]
fn clean_shutdown_leaves_links_up() {
    enter_new_namespaces();
    let _cables = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, _client) = Gateway::start_default();
    gateway.stop();
    // The daemon has waited for the watchdog process to exit, so the links are final.
    assert!(has_carrier("p1") && has_carrier("p2"));
}

#[test]
fn watchdog_survives_signals_to_the_process_group() {
    enter_new_namespaces();
    let _cables = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (mut gateway, _client) = Gateway::start_default();
    // The watchdog blocks the signals before it starts its second thread.
    let threads = format!("/proc/{}/task", gateway.watchdog());
    wait_for("the watchdog's log", || (fs::read_dir(&threads).unwrap().count() > 1).then_some(()));

    for signal in [Signal::SIGHUP, Signal::SIGINT, Signal::SIGTERM] {
        kill(gateway.watchdog(), signal).unwrap();
    }

    gateway.wait_for_heartbeats();
    assert_kill_drops_carrier(&gateway, || has_carrier("p1"));
    gateway.wait();
}

#[test]
fn killed_watchdog_is_reported_and_frames_still_pass() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, client) = Gateway::start_default();
    assert_eq!(client.message_of("WATCHDOG_LOST"), None);

    kill(gateway.watchdog(), Signal::SIGKILL).unwrap();

    wait_for("the condition", || client.message_of("WATCHDOG_LOST"));
    assert_eq!(client.status().health(), v1::status::Health::Degraded);
    gateway.wait_for_heartbeats();
    trunk.send(&tagged(10, ALL, test_mac(1), 1));
    assert_eq!(number(&guest.expect()), 1);
    gateway.stop();
}

#[test]
fn stuck_watchdog_is_reported_and_does_not_hold_up_a_stop() {
    enter_new_namespaces();
    let _cables = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, client) = Gateway::start_default();
    kill(gateway.watchdog(), Signal::SIGSTOP).unwrap();
    assert!(wait_for("the condition", || client.message_of("WATCHDOG_LOST")).contains("stuck"));
    gateway.stop();
    assert!(has_carrier("p1"));
}

/// Returns a site and interfaces with the default trunk plus two transit trunks.
fn ring() -> (String, String) {
    let site = SITE
        .replace("{name: gw}]", "{name: gw}, {name: ring, mode: stp-transparent, transit: true}]");
    let trunk = |number| {
        format!(
            ", {{name: r{number}, gatewayBridge: ring, host: gw-a, interface: eth{number}, allowed: [20]}}"
        )
    };
    let site =
        site.replace("interface: eth1}", &format!("interface: eth1}}{}{}", trunk(2), trunk(3)));
    let interface = |number| format!("[interfaces.eth{number}]\nkind = \"af_packet\"\n");
    (site, format!("{INTERFACES}{}{}", interface(2), interface(3)))
}

#[test]
fn stalled_daemon_drops_transit_links_until_it_resumes() {
    enter_new_namespaces();
    let cable = |number| Wire::cable(&format!("eth{number}"), &format!("p{number}"));
    let _cables = (cable(1), cable(2), cable(3), Wire::cable("vm1", "p4"));
    let (site, interfaces) = ring();
    let mut gateway = Gateway::new(&interfaces);
    fs::write(gateway.site(), site).unwrap();
    gateway.start().wait_forwarding(4);

    gateway.signal(Signal::SIGSTOP);
    wait_carrier("p2", false);
    wait_carrier("p3", false);
    assert!(has_carrier("p1"), "by leases others forward in its place");
    gateway.signal(Signal::SIGCONT);
    wait_carrier("p2", true);
    wait_carrier("p3", true);

    // Kill the daemon while it is stopped.
    gateway.signal(Signal::SIGSTOP);
    wait_carrier("p2", false);
    gateway.signal(Signal::SIGKILL);
    wait_carrier("p1", false);
    gateway.wait();
}

#[test]
fn enabling_transit_bounces_the_trunk_links_once() {
    enter_new_namespaces();
    let cable = |number| Wire::cable(&format!("eth{number}"), &format!("p{number}"));
    let _cables = (cable(1), cable(2), cable(3), Wire::cable("vm1", "p4"));
    let (site, interfaces) = ring();
    let mut gateway = Gateway::new(&interfaces);
    fs::write(gateway.site(), site.replace(", transit: true", "")).unwrap();
    gateway.start().wait_forwarding(4);
    let before = [1, 2, 3].map(|number| changes(&format!("p{number}")));

    fs::write(gateway.site(), &site).unwrap();
    gateway.signal(Signal::SIGHUP);
    let expected = [before[0], before[1] + 2, before[2] + 2];
    wait_for("both trunks to be back", || {
        ([1, 2, 3].map(|number| changes(&format!("p{number}"))) == expected).then_some(())
    });
    // Changing trunks that are already in transit does not bounce their links.
    fs::write(gateway.site(), site.replace("allowed: [20]", "allowed: [20, 21]")).unwrap();
    gateway.signal(Signal::SIGHUP);
    gateway.connect().wait_forwarding(4);
    assert_eq!([1, 2, 3].map(|number| changes(&format!("p{number}"))), expected);
    gateway.stop();
}

/// Starts a gateway with the site of [`ring`], and returns it with the cables p1 to p4 once transit passes frames.
fn start_ring() -> (Gateway, [Wire; 4]) {
    enter_new_namespaces();
    let ends = [("eth1", "p1"), ("eth2", "p2"), ("eth3", "p3"), ("vm1", "p4")];
    let cables = ends.map(|(near, far)| Wire::cable(near, far));
    let (site, interfaces) = ring();
    let mut gateway = Gateway::new(&interfaces);
    fs::write(gateway.site(), site).unwrap();
    gateway.start().wait_forwarding(4);
    first_in_transit(&cables, 1);
    (gateway, cables)
}

/// Sends frames with number `sent` from p2, and returns the number of the first frame that reaches p3.
fn first_in_transit([_, west, east, _]: &[Wire; 4], sent: u32) -> u32 {
    wait_for("transit", || {
        (has_carrier("p2") && has_carrier("p3")).then_some(())?;
        west.send(&tagged(20, ALL, test_mac(1), sent));
        east.receive().map(|frame| number(&frame))
    })
}

#[test]
fn paused_host_bounces_its_transit_links_before_it_passes_data() {
    let (gateway, cables) = start_ring();
    let before = ["p2", "p3"].map(changes);
    kill(gateway.watchdog(), Signal::SIGSTOP).unwrap();
    gateway.signal(Signal::SIGSTOP);
    // The length of the pause is the fault.
    std::thread::sleep(failover::Timing::WATCHDOG_TRANSIT * 5 / 4);
    while cables[2].receive().is_some() {}
    cables[1].send(&tagged(20, ALL, test_mac(1), 2));
    gateway.signal(Signal::SIGCONT);
    wait_for("the bounce", || (["p2", "p3"].map(changes) == before.map(|n| n + 2)).then_some(()));
    assert_eq!(first_in_transit(&cables, 3), 3);
    kill(gateway.watchdog(), Signal::SIGCONT).unwrap();
    gateway.stop();
}

#[test]
fn lost_transit_link_is_passed_on_to_the_port_that_got_its_bpdus() {
    let (gateway, [_trunk, west, east, _guest]) = start_ring();
    let mut bpdu = vec![1, 0x80, 0xc2, 0, 0, 0, 2, 0, 0, 0, 0, 1, 0, 38, 0x42, 0x42, 3];
    bpdu.resize(60, 0);
    west.send(&bpdu);
    east.expect_where(|frame| frame == bpdu);
    let before = changes("p3");
    ip("link set p2 down");
    wait_for("the bounce", || (changes("p3") == before + 2).then_some(()));
    gateway.stop();
}
