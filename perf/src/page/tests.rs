use super::*;
use crate::manifest::Manifest;
use crate::stats::Summary;
use crate::suite::figure::Ending;

fn result(rows: Vec<Row>) -> RunResult {
    RunResult {
        format: RunResult::FORMAT,
        ending: Ending::Complete,
        size: Size::Full,
        begun: "2026-01-02 03:04 UTC".to_owned(),
        manifest: Manifest::default(),
        ticks_per_second: 1e9,
        rows,
    }
}

fn row(id: &str, status: Status, figures: Vec<Figure>) -> Row {
    let (question, method) = ("How <fast>?".to_owned(), "So & so.".to_owned());
    Row { id: id.to_owned(), question, method, status, seconds: 1.0, figures }
}

fn figure(series: &str, unit: Unit, value: f64) -> Figure {
    Figure::new(series, "1 station", unit, Summary::of(vec![value]))
}

#[test]
fn report_starts_with_the_headline_result() {
    let figures = vec![
        figure("Sluice", Unit::MillionFramesPerSecond, 21.54),
        Figure {
            peer: Some("VPP".to_owned()),
            ..figure("Sluice to the best peer", Unit::Times, 2.0).with_target(1.35)
        },
        figure("Sluice to testpmd io", Unit::Times, 0.5).with_target(0.65),
    ];
    let page = report(&result(vec![row("P1", Status::Measured, figures)]));
    let answer = page.find("<b>21.5 million frames a second</b>").unwrap();
    assert!(answer < page.find("<h2>").unwrap());
    assert!(
        page.contains(
            "port: 2.00 times as many as the best peer measured beside it (VPP) and 50 % of what"
        ),
        "{page}"
    );
    assert!(page.contains("1 of 2 targets are reached"));
}

#[test]
fn summary_and_headline_lead_with_the_main_row() {
    let rate = |id, at, value| {
        let rate =
            Figure::new("Sluice", at, Unit::MillionFramesPerSecond, Summary::of(vec![value]));
        row(id, Status::Measured, vec![rate])
    };
    assert!(summary(&result(vec![rate("P19", "driver", 4.0)])).contains(">driver<"));
    let result =
        result(vec![rate("P1", "1 VLAN", 20.0), rate("P17", "kind", 9.0), rate("P15", "job", 7.0)]);
    let picture = summary(&result);
    assert!(picture.find(">job<").unwrap() < picture.find(">kind<").unwrap(), "{picture}");
    assert!(headline(&result).contains("7.00 million frames a second</b> between VLANs and VXLAN"));
}

#[test]
fn tables_name_the_case_of_a_figure() {
    let named = Figure { case: Some("main".to_owned()), ..figure("Sluice", Unit::Times, 2.0) };
    let result = result(vec![row("P15", Status::Measured, vec![named])]);
    for text in [report(&result), tables(&result)] {
        assert!(text.contains("main: 1 station"), "{text}");
    }
}

#[test]
fn report_is_self_contained_and_escapes_html() {
    let failed = Status::Failed("<script>".to_owned());
    let page = report(&result(vec![
        row("P2", Status::Measured, vec![figure("a & b", Unit::CyclesPerFrame, 1.0)]),
        row("P3", failed, Vec::new()),
    ]));
    assert!(page.contains("How &lt;fast&gt;?") && page.contains("a &amp; b"));
    for never in ["<script", "http://", "https://", "url("] {
        assert!(!page.contains(never), "{never}");
    }
    assert!(page.contains("<i>failed: &lt;script&gt;</i>"), "{page}");
}

#[test]
fn percentiles_are_plotted_as_curves_and_other_figures_as_bars() {
    let at = |at: &str| Figure::new("50 % load", at, Unit::Microseconds, Summary::of(vec![9.0]));
    let page = |figures| report(&result(vec![row("P7", Status::Measured, figures)]));
    assert!(page(vec![at("p50"), at("p99.9"), at("max")]).contains("<polyline"));
    assert!(!page(vec![at("1 station")]).contains("<polyline"));
    assert_eq!(page(vec![at("p50"), at("1 station")]).matches("<svg").count(), 2);
}

#[test]
fn numbers_are_formatted_with_three_significant_digits() {
    let cases = [
        (0.0, "0"),
        (0.1234, "0.123"),
        (1.5, "1.50"),
        (49.72, "49.7"),
        (1234.5, "1234"),
        (715_000.0, "715\u{202f}000"),
    ];
    for (value, expected) in cases {
        assert_eq!(number(value), expected);
    }
}
