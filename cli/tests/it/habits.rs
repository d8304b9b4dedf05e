//! Tests of the forms that users know from switches and from kubectl.

use crate::server::{Daemon, Mode};

#[track_caller]
fn stdout(daemon: &Daemon, line: &str) -> String {
    let outcome = daemon.run(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(outcome.code, 0, "{line}: {}", outcome.stderr);
    outcome.stdout
}

#[test]
fn familiar_forms_print_the_same_as_the_commands_they_stand_for() {
    let daemon = Daemon::start(Mode::Healthy);
    for (typed, command) in [
        ("show vlan", "get vlans"),
        ("sh mac add", "fdb show"),
        ("describe web", "describe bridges/web"),
        ("history tr/trunk0", "history trunks/trunk0"),
    ] {
        assert_eq!(stdout(&daemon, typed), stdout(&daemon, command), "{typed}");
    }
    assert_eq!(daemon.run(&["vlans"]).stderr, "note: this is `sluice get vlans`\n");
}

#[test]
fn get_lists_several_kinds_and_describe_both_objects_of_a_vlan() {
    let daemon = Daemon::start(Mode::Healthy);
    let names = |kinds: &str| stdout(&daemon, &format!("get {kinds} -o name"));

    assert_eq!(names("trunks,bridges,tr"), names("trunks") + &names("bridges"));
    assert!(names("all").starts_with(&names("hosts")) && names("all").contains("vlanLinks/gw/10"));
    assert_eq!(stdout(&daemon, "describe vlan 10 -o name"), "vlanLinks/gw/10\nbridges/web\n");
}

#[test]
fn no_headers_leaves_only_the_rows() {
    let daemon = Daemon::start(Mode::Healthy);

    let (whole, rows) = (stdout(&daemon, "get trunks"), stdout(&daemon, "get trunks --no-headers"));

    assert_eq!(whole.split_once('\n').unwrap().1, rows);
}

#[test]
fn history_of_a_revision_shows_only_that_one() {
    let daemon = Daemon::start(Mode::Healthy);

    let text = stdout(&daemon, "history 41");

    assert!(text.starts_with("revision 41 ") && text.ends_with("+ bridges/a\n"), "{text}");
    assert_eq!(daemon.run(&["history", "42"]).code, 3);
}

#[test]
fn arguments_of_familiar_forms_reach_the_daemon() {
    for (line, part) in [
        ("fdb show 5254.0000.0001", "mac: \"52:54:00:00:00:01\""),
        ("clear mac address-table dynamic vlan 10", "gateway_bridge: \"gw\", vid: Some(10)"),
        ("set vlan 10 vni=5030", "vni: Some(5030)"),
        ("set bridges -l owner=netops ageing=60", "etag: \"41\""),
    ] {
        let daemon = Daemon::start(Mode::Healthy);

        stdout(&daemon, line);

        let last = daemon.requests().pop().unwrap();
        assert!(last.contains(part), "{line}: {last}");
    }
}

#[test]
fn confirm_is_not_sent_to_a_daemon_that_would_ignore_it() {
    for line in ["set bridges/web vni=7", "create bridge new", "delete bridges/web"] {
        let daemon = Daemon::start(Mode::Healthy);

        let outcome = daemon.run(&format!("{line} --confirm 5m").split(' ').collect::<Vec<_>>());

        assert!(outcome.stderr.contains("only with `apply`"), "{}", outcome.stderr);
        assert!(daemon.requests().pop().unwrap().starts_with("GetClusterRequest"), "{line}");
    }
}
