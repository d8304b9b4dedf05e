use proto::failure::Failure as ApiFailure;
use proto::v1::ErrorReason;
use serde_json::{Value, json};

use super::*;
use crate::output::Format;

fn answered(host: &str, ports: &[&str], exit: Exit) -> HostResult<View<usize>> {
    let mut table = Table::new(&["PORT", "FRAMES"]).right(&[1]);
    for port in ports {
        table.row([(*port).to_owned(), "7".to_owned()]);
    }
    let view = View { value: ports.len(), names: Vec::new(), body: Body::Table(table), exit };
    HostResult { host: host.to_owned(), result: Ok(view) }
}

fn failed(host: &str, reason: ErrorReason) -> HostResult<View<usize>> {
    let status = Box::new(ApiFailure::new(reason, "why").into());
    HostResult {
        host: host.to_owned(),
        result: Err(Failure::Api { task: "read".to_owned(), status }),
    }
}

fn reported(answers: &[HostResult<View<usize>>]) -> (Value, Result<Exit, Failure>) {
    let mut printed = Vec::new();
    let mut out = Output::new(&mut printed, Format::Json, Colour::Off);
    let end = report_all(answers, String::new(), &mut out);
    (serde_json::from_slice(&printed).unwrap(), end)
}

#[test]
fn merged_table_has_a_row_for_unreachable_host() {
    let answers = [
        failed("gw-a", ErrorReason::MemberUnreachable),
        answered("gw-b", &["t1", "t2"], Exit::Ok),
        answered("gw-c", &[], Exit::Ok),
    ];

    let expected = "\
HOST   PORT        FRAMES
gw-a   no answer        -
gw-b   t1               7
gw-b   t2               7
";
    assert_eq!(merge_text(&answers, Colour::Off), expected);
    assert_eq!(merge_text(&answers[..1], Colour::Off), "== gw-a ==\nno answer\n");
}

#[test]
fn partial_result_is_printed_and_sets_exit_code() {
    let answers = [
        answered("gw-a", &[], Exit::Ok),
        answered("gw-b", &["t1"], Exit::Problems),
        failed("gw-c", ErrorReason::MemberUnreachable),
    ];
    assert_eq!(reported(&answers[..1]).1.unwrap(), Exit::Ok);
    assert_eq!(reported(&answers[..2]).1.unwrap(), Exit::Problems);

    let (value, end) = reported(&answers[1..]);

    let error = json!({"reason": "MEMBER_UNREACHABLE", "message": "why"});
    let hosts = json!([{"host": "gw-b", "result": 1}, {"host": "gw-c", "error": error}]);
    assert_eq!(value, json!({"hosts": hosts}));
    let failure = end.unwrap_err();
    assert_eq!(failure.exit(), Exit::Unavailable);
    assert_eq!(failure.to_string(), "no answer from 1 of 2 hosts\n  gw-c: why");
}

#[test]
fn not_found_is_an_error_only_if_all_hosts_report_it() {
    let lacking = || failed("gw-a", ErrorReason::ResourceNotFound);

    let left = skip_not_found(vec![lacking(), answered("gw-b", &["t1"], Exit::Ok)]).unwrap();

    assert_eq!(left.iter().map(|answer| &answer.host).collect::<Vec<_>>(), ["gw-b"]);
    assert_eq!(skip_not_found(vec![lacking(), lacking()]).unwrap_err().exit(), Exit::NotFound);
}
