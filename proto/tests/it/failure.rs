//! Failures as gRPC statuses.

use std::assert_matches;

use proto::failure::*;
use proto::v1::ErrorReason;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

#[test]
fn failure_round_trips_through_a_grpc_status() {
    let failure = Failure::new(ErrorReason::RevisionMismatch, "the site is at revision 7")
        .with("revision", &7)
        .with_fields([BadField { field: "expected_revision".into(), description: "6".into() }]);

    let status = Status::from(failure.clone());

    assert_eq!(status.code(), Code::Aborted);
    assert_eq!(Failure::from_status(&status), Some(failure));
}

#[test]
fn only_retryable_failures_carry_a_retry_delay() {
    let reasons = ErrorReason::all();
    let (again, never): (Vec<_>, Vec<_>) =
        reasons.partition(|reason| reason.retry_delay().is_some());

    for reason in again {
        let status = Status::from(Failure::new(reason, "later"));
        let delay = status.get_error_details().retry_info().and_then(|info| info.retry_delay);
        assert_eq!(delay, reason.retry_delay(), "{reason:?}");
        assert_matches!(reason.code(), Code::Unavailable | Code::ResourceExhausted);
    }
    for reason in never {
        let status = Status::from(Failure::new(reason, "never"));
        assert!(status.get_error_details().retry_info().is_none(), "{reason:?}");
        assert_ne!(reason.code(), Code::Unavailable, "{reason:?}: clients repeat these");
    }
}

#[test]
fn grpc_status_without_sluice_error_info_does_not_parse_as_a_failure() {
    assert_eq!(Failure::from_status(&Status::unavailable("no connection")), None);
}

#[test]
fn every_error_reason_round_trips_by_name_and_has_an_error_code() {
    let reasons: Vec<_> = ErrorReason::all().collect();

    assert!(reasons.len() >= 14);
    for reason in reasons {
        assert_eq!(ErrorReason::from_word(reason.word()), Some(reason));
        assert_ne!(reason.code(), Code::Ok);
    }
}

#[test]
fn error_with_a_thousand_long_field_violations_fits_the_grpc_header_limit() {
    let bad = |index: usize| BadField {
        field: format!("{index}:{}", "é".repeat(500)),
        description: "ü".repeat(5000),
    };
    let failure = Failure::new(ErrorReason::SiteInvalid, "ß".repeat(50_000))
        .with("file", &"x".repeat(10_000))
        .with_fields((0..1000).map(bad));

    let status = Status::from(failure);

    let escaped = status.message().len() * 3;
    let encoded = status.details().len().div_ceil(3) * 4;
    assert!(escaped + encoded < 16 * 1024 - 1024, "{escaped} + {encoded}");
    assert!(status.message().ends_with("(and 988 more that are not listed)"));
}
