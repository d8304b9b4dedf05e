use proto::v1::condition::Severity;
use proto::v1::status::Health;
use proto::v1::{
    AccountingLine, Condition, Counters, Drop, Peer, Port, PortCount, Status, VlanCounters, Worker,
    peer, port,
};
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::buffer::Buffer;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::style::Color;

use super::panel::scaled;
use super::sample::{Reading, Traffic};
use super::state::Mode;
use super::*;
use crate::args::Sort;
use crate::output::Colour;

/// A host that has carried steady traffic for `seconds`: the trunk has the most bits, `vm-b` the most frames.
fn reading(seconds: u64) -> Reading {
    let counters = |pps: u64, len: u64| Counters {
        rx_packets: pps * seconds,
        rx_octets: pps * len * seconds,
        tx_packets: pps / 2 * seconds,
        tx_octets: pps / 2 * len * seconds,
    };
    let port = |name: &str, pps, len| Port {
        name: format!("accessPorts/{name}"),
        role: port::Role::Access.into(),
        state: port::State::Forwarding.into(),
        bridge: "web".to_owned(),
        counters: Some(counters(pps, len)),
        ..Port::default()
    };
    let vlan = |vid, pps| VlanCounters {
        vid,
        counters: Some(counters(pps, 1000)),
        forwarding: true,
        ..VlanCounters::default()
    };
    let trunk = Port {
        name: "trunks/trunk0".to_owned(),
        role: port::Role::Trunk.into(),
        bridge: "gw".to_owned(),
        vlans: vec![vlan(20, 2000), vlan(100, 8000)],
        dropped_packets: 50 * seconds,
        ..port("", 10_000, 1000)
    };
    let down = Port { state: port::State::LinkDown.into(), ..port("vm-a", 0, 0) };
    let tunnel = Peer {
        port: "@gw-b".to_owned(),
        state: peer::State::Up.into(),
        counters: Some(counters(400, 500)),
        ..Peer::default()
    };
    let drop = Drop {
        reason: "vlan_unknown".to_owned(),
        severity: "config".to_owned(),
        port: "trunks/trunk0".to_owned(),
        frames: 50 * seconds,
        ..Drop::default()
    };
    let line = AccountingLine { received: 30_400 * seconds, ..AccountingLine::default() };
    Reading {
        at: Duration::from_secs(seconds),
        status: status(seconds),
        ports: vec![down, port("vm-b", 20_000, 60), trunk],
        peers: vec![tunnel],
        drops: vec![drop],
        workers: vec![line],
    }
}

fn status(seconds: u64) -> Status {
    let interfaces = vec!["eth1".to_owned()];
    Status {
        host: "gw-a".to_owned(),
        health: Health::Ok.into(),
        revision: 7,
        uptime: Some(Duration::from_secs(seconds).into()),
        ports: Some(PortCount { total: 3, up: 2 }),
        workers: vec![Worker { cpu: 2, busy_ratio: 0.25, interfaces, ..Worker::default() }],
        ..Status::default()
    }
}

fn sample() -> Sample {
    Sample::between(&reading(100), &reading(102)).unwrap()
}

fn state() -> State {
    State::new(sample(), Order { key: Sort::Bps, reversed: false }, Duration::from_secs(2))
}

fn press(state: &mut State, keys: &str) {
    for key in keys.chars() {
        state.on_key(KeyEvent::from(match key {
            '\n' => KeyCode::Enter,
            '\t' => KeyCode::Tab,
            '\u{1b}' => KeyCode::Esc,
            other => KeyCode::Char(other),
        }));
    }
}

fn buffer(state: &mut State, width: u16, height: u16, colour: Colour) -> Buffer {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    terminal.draw(|frame| screen::draw(frame, state, colour)).unwrap();
    terminal.backend().buffer().clone()
}

fn screen(state: &mut State, width: u16, height: u16) -> String {
    let buffer = buffer(state, width, height, Colour::On);
    let line = |y| (0..width).map(|x| buffer[(x, y)].symbol()).collect::<String>();
    (0..height).fold(String::new(), |text, y| text + line(y).trim_end() + "\n")
}

/// Compares `screen` with its golden file. `SNAPSHOTS=overwrite` rewrites the file.
#[track_caller]
fn compare(size: &str, screen: &str) {
    let path = format!("{}/tests/it/golden/top-{size}.screen", env!("CARGO_MANIFEST_DIR"));
    snapbox::assert_data_eq!(screen, snapbox::Data::read_from(path.as_ref(), None).raw());
}

fn port_names(state: &State) -> Vec<&str> {
    state.sample.ports.iter().map(|port| port.name.as_str()).collect()
}

#[test]
fn rates_are_counter_deltas_in_frames_and_bits_per_second() {
    let sample = sample();

    let trunk = Traffic { rx_pps: 1e4, rx_bps: 8e7, tx_pps: 5e3, tx_bps: 4e7, drop_pps: 50.0 };
    assert_eq!(sample.ports[2].traffic, trunk);
    let vlan = Traffic { rx_pps: 2e3, rx_bps: 16e6, tx_pps: 1e3, tx_bps: 8e6, drop_pps: 0.0 };
    assert_eq!(sample.vlans[0].traffic, vlan);
    assert_eq!(totals(&sample.total)[0], "RX 30.4k pps 91.2M bit/s");
}

#[test]
fn rate_of_cleared_counter_counts_from_zero() {
    let cleared = Reading { at: Duration::from_secs(102), status: status(102), ..reading(1) };

    let sample = Sample::between(&reading(100), &cleared).unwrap();

    assert_eq!(scaled(sample.ports[2].traffic.rx_pps), "5.00k");
}

#[test]
fn rates_are_not_computed_across_a_daemon_restart() {
    for (before, uptime) in [(100, 1), (1, 5)] {
        let restarted = Reading { at: Duration::from_secs(before + 10), ..reading(uptime) };

        assert!(Sample::between(&reading(before), &restarted).is_none(), "{before} {uptime}");
    }
}

#[test]
fn rate_is_formatted_with_at_most_three_digits() {
    let rates = [0.0, 0.2, 1.0, 999.4, 999.5, 9994.0, 9996.0, 99_960.0, 14_880_952.0, 1e11, 1e30];
    let expected =
        ["0", "0.2", "1", "999", "1.00k", "9.99k", "10.0k", "100k", "14.9M", "100G", "-"];

    assert_eq!(rates.map(scaled), expected);
}

#[test]
fn terminal_of_80x24_shows_all_four_tables() {
    compare("80x24", &screen(&mut state(), 80, 24));
}

#[test]
fn small_terminal_shows_one_table_with_sort_columns() {
    let mut state = state();
    press(&mut state, "s");

    compare("36x8", &screen(&mut state, 36, 8));
    press(&mut state, "\t");
    assert!(screen(&mut state, 36, 8).contains("2 VLANs"));
}

#[test]
fn large_terminal_shows_graphs_with_newest_value_on_right() {
    let mut state = state();
    state.on_sample(Sample { total: Traffic::default(), ..sample() });

    let screen = screen(&mut state, 124, 30);

    let lines: Vec<_> = screen.lines().collect();
    assert!(lines[2].starts_with("RX 0 pps 0 bit/s   peak 91.2M"), "{screen}");
    assert_eq!(lines[3].chars().position(|c| c == '█'), Some(38), "{screen}");
}

#[test]
fn any_terminal_size_renders_and_shows_health_if_it_fits() {
    let mut state = state();
    for (width, height) in [(0, 0), (1, 1), (2, 30), (200, 1), (12, 3), (20, 5), (30, 19), (80, 28)]
    {
        let screen = screen(&mut state, width, height);

        assert!(width < 12 || height < 3 || screen.starts_with(" OK  gw-a"), "{screen}");
    }
}

#[test]
fn key_s_cycles_sort_order_and_key_r_reverses_it() {
    let mut state = state();
    assert_eq!(port_names(&state), ["trunk0", "vm-b", "@gw-b", "vm-a"]);
    for (keys, expected) in [
        ("s", ["vm-b", "trunk0", "@gw-b", "vm-a"]),
        ("s", ["trunk0", "@gw-b", "vm-a", "vm-b"]),
        ("s", ["@gw-b", "trunk0", "vm-a", "vm-b"]),
        ("r", ["vm-b", "vm-a", "trunk0", "@gw-b"]),
    ] {
        press(&mut state, keys);
        assert_eq!(port_names(&state), expected);

        state.on_sample(sample());
        assert_eq!(port_names(&state), expected);
    }
}

#[test]
fn filter_prompt_takes_shortcut_keys_as_text_and_escape_clears_the_filter() {
    let mut state = state();

    press(&mut state, "/q");
    assert_eq!(state.mode, Mode::Filter);
    press(&mut state, "\u{1b}/VM-\n");
    let filtered = screen(&mut state, 80, 24);
    assert!(filtered.contains("vm-b") && !filtered.contains("trunk0"), "{filtered}");

    press(&mut state, "\u{1b}");
    assert!(screen(&mut state, 80, 24).contains("trunk0"));
}

#[test]
fn long_vlan_table_scrolls_without_hiding_other_tables() {
    let mut now = reading(102);
    now.ports[2].vlans = (1..=4094).map(|vid| VlanCounters { vid, ..Default::default() }).collect();
    let mut state = state();
    state.on_sample(Sample::between(&reading(100), &now).unwrap());

    press(&mut state, "2Gj");
    let end = screen(&mut state, 80, 24);
    assert!(end.contains("4088-4094 of 4094") && end.contains("vlan_unknown"), "{end}");

    press(&mut state, "k");
    assert!(screen(&mut state, 80, 24).contains("4087-4093 of 4094"));
}

#[test]
fn pause_freezes_displayed_rates() {
    let mut state = state();

    press(&mut state, " ");
    state.on_sample(Sample { total: Traffic::default(), ..sample() });

    let screen = screen(&mut state, 80, 24);
    assert!(screen.contains("PAUSED") && screen.contains("RX 30.4k pps"), "{screen}");
}

#[test]
fn failed_or_unresponsive_host_is_not_shown_as_ok() {
    let mut state = state();
    state.error = Some("the connection broke".to_owned());
    let failed = screen(&mut state, 80, 24);
    assert!(failed.starts_with(" NO ANSWER ") && failed.contains("connection broke"), "{failed}");

    state.on_sample(sample());
    state.silence = Duration::from_secs(6);
    assert!(screen(&mut state, 80, 24).starts_with(" OK "));
    state.silence = Duration::from_secs(7);
    assert!(screen(&mut state, 80, 24).starts_with(" NO ANSWER  gw-a   for 7s, retrying"));
}

#[test]
fn worst_condition_is_shown_with_control_characters_escaped() {
    let mut state = state();
    let condition = Condition {
        reason: "LINK_DOWN".to_owned(),
        object: "trunks/trunk0".to_owned(),
        message: "to \u{1b}[2Jsw1".to_owned(),
        severity: Severity::Error.into(),
        ..Condition::default()
    };
    state.sample.status.conditions = vec![condition; 3];

    let screen = screen(&mut state, 80, 24);

    assert_eq!(screen.lines().nth(1), Some("LINK_DOWN (+2) trunks/trunk0: to \\u{1b}[2Jsw1"));
}

#[test]
fn colour_off_leaves_all_cells_uncoloured() {
    let is_plain =
        |colour| buffer(&mut state(), 80, 30, colour).content.iter().all(|c| c.fg == Color::Reset);

    assert!(is_plain(Colour::Off) && !is_plain(Colour::On));
}

#[test]
fn control_c_quits_in_every_mode() {
    for keys in ["", "/", "?"] {
        let mut state = state();
        press(&mut state, keys);

        state.on_key(KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL));

        assert_eq!(state.mode, Mode::Quit);
    }
}
