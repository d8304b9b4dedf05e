use std::time::Duration;

use proto::v1::VidRange;

use super::*;

#[test]
fn table_has_no_border_or_trailing_whitespace() {
    let mut table = Table::new(&["NAME", "FRAMES", "NOTE"]).right(&[1]);

    table.row(["trunk0".to_owned(), "1204".to_owned()]);
    table.row(["p1".to_owned(), "7".to_owned(), "two\nlines".to_owned()]);

    assert_eq!(
        table.text(),
        "NAME     FRAMES   NOTE\ntrunk0     1204   -\np1            7   two\\nlines\n"
    );
}

#[test]
fn counts_are_grouped_in_thousands() {
    for (count, text) in
        [(0, "0"), (999, "999"), (1000, "1 000"), (1_234_567, "1 234 567"), (12_345, "12 345")]
    {
        assert_eq!(grouped(count), text);
    }
}

#[test]
fn rates_are_scaled_with_si_prefixes() {
    for (value, text) in [
        (0.0, "0/s"),
        (0.5, "0.5/s"),
        (20.0, "20/s"),
        (3100.0, "3.1k/s"),
        (14_200_000.0, "14.2M/s"),
        (f64::NAN, "-"),
        (f64::INFINITY, "-"),
        (-1.0, "-"),
    ] {
        assert_eq!(rate(value), text);
    }
}

#[test]
fn byte_sizes_use_binary_units() {
    for (count, text) in
        [(512, "512 B"), (1024, "1.0 KiB"), (1_572_864, "1.5 MiB"), (u64::MAX, "16777215.9 TiB")]
    {
        assert_eq!(byte_size(count), text);
    }
}

#[test]
fn durations_show_their_largest_units() {
    for (span, text) in [
        (Duration::ZERO, "0s"),
        (Duration::from_micros(40), "40us"),
        (Duration::from_micros(1_940), "1.9ms"),
        (Duration::from_millis(250), "250ms"),
        (Duration::from_secs(41), "41s"),
        (Duration::from_secs(300), "5m"),
        (Duration::from_secs(725), "12m5s"),
        (Duration::from_secs(3_720), "1h2m"),
        (Duration::from_secs(273_600), "3d4h"),
    ] {
        assert_eq!(duration(span), text);
    }
}

#[test]
fn outage_duration_keeps_milliseconds() {
    let shown = [32, 1201, 2500, 30_000].map(|millis| outage(Duration::from_millis(millis)));

    assert_eq!(shown, ["32ms", "1.201s", "2.5s", "30s"]);
}

#[test]
fn vid_ranges_are_written_as_in_the_site_file() {
    let ranges = [VidRange { first: 10, last: 10 }, VidRange { first: 20, last: 30 }];

    assert_eq!(vid_ranges(&ranges), "10,20-30");
}

#[test]
fn no_color_and_a_pipe_both_turn_colour_off() {
    use clap::ColorChoice::{Always, Auto, Never};

    assert_eq!(Colour::choose(Auto, false, true), Colour::On);
    assert_eq!(Colour::choose(Auto, true, true), Colour::Off);
    assert_eq!(Colour::choose(Auto, false, false), Colour::Off);
    assert_eq!(Colour::choose(Never, false, true), Colour::Off);
    assert_eq!(Colour::choose(Always, true, false), Colour::On);
    assert_eq!(Colour::Off.paint(Tone::Bad, "x"), "x");
    assert_eq!(Colour::On.paint(Tone::Bad, "x"), "\u{1b}[31mx\u{1b}[0m");
}

#[test]
fn json_and_yaml_carry_the_same_value() {
    let value = serde_json::json!({"revision": "18446744073709551615", "names": ["a", "10", "no"]});

    let parsed: serde_json::Value = serde_saphyr::from_str(&yaml(&value).unwrap()).unwrap();

    assert_eq!(parsed, value);
    assert!(json(&value).unwrap().ends_with("}\n"));
}

const HOSTILE: &str = "a\u{1b}[2J\u{1b}[31m\r\u{9b}\u{7f}\u{202e}\u{e0041}b";

fn printed(format: Format, colour: Colour) -> String {
    let mut written = Vec::new();
    let mut table = Table::new(&["NAME"]);
    table.row([HOSTILE.to_owned()]);
    let text = format!("note: {HOSTILE}\n{}", table.text());
    let report = Report { value: &[HOSTILE], names: vec![HOSTILE.to_owned()], text };
    Output::new(&mut written, format, colour).report(&report).unwrap();
    String::from_utf8(written).unwrap()
}

#[test]
fn documents_escape_what_yaml_forbids() {
    for text in [json(&"\u{fffe}").unwrap(), yaml(&"\ta\n\u{ffff}").unwrap()] {
        assert!(text.is_ascii(), "{text:?}");
    }
}

#[test]
fn all_formats_escape_terminal_controls_and_bidi_overrides() {
    for format in [Format::Table, Format::Wide, Format::Name, Format::Json, Format::Yaml] {
        let text = printed(format, Colour::Off);
        assert!(!escape::is_unsafe(&text) && text.is_ascii(), "{format:?}: {text:?}");
    }
    assert!(!printed(Format::Table, Colour::On).contains("\u{1b}[2J"));
}

#[test]
fn escaping_preserves_json_and_yaml_values() {
    let from_json: [String; 1] = serde_json::from_str(&printed(Format::Json, Colour::On)).unwrap();
    let from_yaml: [String; 1] =
        serde_saphyr::from_str(&printed(Format::Yaml, Colour::On)).unwrap();

    assert_eq!([from_json, from_yaml], [[HOSTILE]; 2]);
}

#[test]
fn escaping_keeps_the_cli_colour_codes_and_indents_continuation_lines() {
    let painted = Colour::On.paint(Tone::Good, "OK");

    assert_eq!(escaped_lines(&painted, Colour::On), painted);
    assert_eq!(indented("one\nOK \u{1b}[32m", 2), "one\n  OK \\u{1b}[32m");
}
