//! Tests of site documents, commit-confirmed changes and the history.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Action, Answer, Author};
use bridge_model::site;
use bridge_model::types::Revision;
use proto::v1::revision_record::Cause;
use proto::v1::{self, ErrorReason};

use super::super::Backend as _;
use super::super::testing::{TestServer, document, failure, serve};

const WEB: &str = "bridges:\n  - name: web\n";
const MAIL: &str = "bridges:\n  - name: mail\n";

async fn bridges(served: &TestServer) -> Vec<String> {
    let kind = v1::ResourceKind::Bridge.into();
    let request = v1::ListResourcesRequest { kind, ..Default::default() };
    let listed = served.config.clone().list_resources(request).await.unwrap().into_inner();
    listed.resources.into_iter().map(|resource| resource.name).collect()
}

fn with_confirm_timeout(text: &str, seconds: i64) -> v1::ApplyRequest {
    let confirm_timeout = Some(pbjson_types::Duration { seconds, nanos: 0 });
    v1::ApplyRequest { confirm_timeout, ..document(text) }
}

#[tokio::test]
async fn apply_merges_or_prunes_and_creates_no_revision_if_unchanged() {
    let served = serve().await;

    let first = served.apply(document(WEB)).await.unwrap();
    let second = served.apply(document(MAIL)).await.unwrap();
    assert_eq!(bridges(&served).await, ["bridges/mail", "bridges/web"]);
    let third = served.apply(v1::ApplyRequest { prune: true, ..document(MAIL) }).await.unwrap();
    let same = served.apply(document(MAIL)).await.unwrap();

    assert_eq!(bridges(&served).await, ["bridges/mail"]);
    assert!(first.revision < second.revision && second.revision < third.revision);
    assert_eq!((same.revision, same.differences), (third.revision, vec![]));
    assert_eq!(third.differences[0].text, "- bridges/web");
    assert_eq!((first.leader.as_str(), first.programmed), ("gw-a", true));
    assert_eq!(first.notes, ["a note"]);
    assert_eq!(served.host.offered.lock().as_deref(), Some(MAIL));
}

#[tokio::test]
async fn validate_only_reports_differences_without_applying_them() {
    let served = serve().await;

    let answer =
        served.apply(v1::ApplyRequest { validate_only: true, ..document(WEB) }).await.unwrap();

    assert_eq!((answer.revision, answer.programmed), (0, false));
    assert_eq!(answer.differences[0].text, "+ bridges/web");
    assert!(bridges(&served).await.is_empty());
}

#[tokio::test]
async fn invalid_document_is_refused_with_file_and_line() {
    let served = serve().await;
    let text = "bridges:\n  - name: web\n    colour: red\n";
    let source_name = "web.yaml".to_owned();

    let failure =
        served.apply(v1::ApplyRequest { source_name, ..document(text) }).await.unwrap_err();

    assert_eq!(failure.reason, ErrorReason::SiteInvalid);
    assert!(failure.fields[0].field.starts_with("3:"), "{failure:?}");
    assert_eq!(failure.metadata["source"], "web.yaml");
}

#[tokio::test]
async fn retried_request_gets_its_original_response_after_later_changes() {
    let served = serve().await;
    let request_id = "r1".to_owned();
    let request = v1::ApplyRequest { request_id, ..document(WEB) };
    let first = served.apply(request.clone()).await.unwrap();
    served.apply(v1::ApplyRequest { prune: true, ..document(MAIL) }).await.unwrap();

    let again = served.apply(request.clone()).await.unwrap();

    assert_eq!((again.revision, &again.differences), (first.revision, &first.differences));
    assert_eq!(bridges(&served).await, ["bridges/mail"]);
    let other = v1::ApplyRequest { prune: true, ..request };
    let failure = served.apply(other).await.unwrap_err();
    assert_eq!(failure.reason, ErrorReason::RequestIdReused);
    assert_eq!(failure.fields[0].field, "request_id");
}

#[tokio::test]
async fn apply_checks_preconditions_and_field_ranges() {
    let served = serve().await;
    served.apply(document(WEB)).await.unwrap();
    let check = async |request, reason, field: &str| {
        let failure = served.apply(request).await.unwrap_err();
        assert_eq!(failure.reason, reason, "{failure:?}");
        let fields: Vec<_> = failure.fields.iter().map(|bad| bad.field.as_str()).collect();
        assert_eq!(fields.join(" "), field);
    };

    let expected_revision = 999;
    let request = v1::ApplyRequest { expected_revision, ..document(MAIL) };
    check(request, ErrorReason::RevisionMismatch, "").await;
    let request_id = "x".repeat(65);
    let request = v1::ApplyRequest { request_id, ..document(MAIL) };
    check(request, ErrorReason::FieldInvalid, "request_id").await;
    check(with_confirm_timeout(MAIL, 0), ErrorReason::FieldInvalid, "confirm_timeout").await;
    check(with_confirm_timeout(MAIL, 24 * 3600 + 1), ErrorReason::FieldInvalid, "confirm_timeout")
        .await;
    check(with_confirm_timeout(MAIL, -5), ErrorReason::FieldInvalid, "confirm_timeout").await;
    let lag = "hosts: [{name: gw-a}]\nlags:\n  - name: l0\n    members: [{host: gw-a, interface: eth1}]\n";
    check(document(lag), ErrorReason::NotInThisRelease, "").await;
    *served.host.edited.lock() = true;
    check(document(MAIL), ErrorReason::SiteFileChanged, "").await;
    *served.member.cut_off.lock() = true;
    let pruned = v1::ApplyRequest { prune: true, ..document(MAIL) };
    check(pruned, ErrorReason::NoLeader, "").await;
    assert_eq!(bridges(&served).await, ["bridges/web"]);
}

#[tokio::test]
async fn unconfirmed_change_blocks_others_until_it_is_rolled_back() {
    let served = serve().await;
    served.apply(document(WEB)).await.unwrap();
    let tried = served.apply(with_confirm_timeout(MAIL, 60)).await.unwrap();
    assert_eq!(tried.confirm_deadline.as_ref().unwrap().seconds, 1060);
    let pending = served.apply(document("bridges:\n  - name: db\n")).await.unwrap_err();
    assert_eq!(pending.reason, ErrorReason::TrialPending);
    assert_eq!(pending.metadata["revision"], tried.revision.to_string());

    served.member.advance_time(Duration::from_secs(60));
    let revert = Action::Revert { revision: Revision(tried.revision), expired: true };
    let (_, answer) = served.member.command(revert, Author::default(), None);

    assert_matches!(answer, Answer::Changed(_));
    assert_eq!(bridges(&served).await, ["bridges/web"]);
    let confirm = served.config.clone().confirm(v1::ConfirmRequest { revision: 0 }).await;
    assert_eq!(failure(confirm.unwrap_err()).reason, ErrorReason::NothingToConfirm);
    let request = v1::ListRevisionsRequest::default();
    let listed = served.config.clone().list_revisions(request).await.unwrap().into_inner();
    let newest = &listed.revisions[0];
    assert_eq!((newest.cause, newest.target), (Cause::Expired.into(), tried.revision));
}

#[tokio::test]
async fn pending_change_can_be_confirmed_or_rolled_back() {
    let served = serve().await;
    let mut config = served.config.clone();
    let tried = served.apply(with_confirm_timeout(WEB, 60)).await.unwrap();
    let confirmed = config.confirm(v1::ConfirmRequest { revision: 0 }).await.unwrap().into_inner();
    assert_eq!(confirmed.revision, tried.revision);

    served.apply(with_confirm_timeout(MAIL, 60)).await.unwrap();
    let preview = v1::RollbackRequest { validate_only: true, ..Default::default() };
    let planned = config.rollback(preview).await.unwrap().into_inner();
    assert_eq!(planned.differences[0].text, "- bridges/mail");
    config.rollback(v1::RollbackRequest::default()).await.unwrap();

    assert_eq!(bridges(&served).await, ["bridges/web"]);
    let nothing = config.rollback(v1::RollbackRequest::default()).await.unwrap_err();
    let nothing = failure(nothing);
    assert_eq!(nothing.reason, ErrorReason::NothingToConfirm);
    assert!(nothing.message.contains("sluice rollback REVISION"), "{nothing}");
}

#[tokio::test]
async fn rollback_restores_a_revision_and_history_records_author_and_cause() {
    let served = serve().await;
    let mut config = served.config.clone();
    let first = served.apply(document(WEB)).await.unwrap();
    served.apply(document(MAIL)).await.unwrap();
    let to_revision = first.revision;

    let back = config.rollback(v1::RollbackRequest { to_revision, ..Default::default() }).await;

    assert_eq!(back.unwrap().into_inner().differences[0].text, "- bridges/mail");
    assert_eq!(bridges(&served).await, ["bridges/web"]);
    let unknown = v1::RollbackRequest { to_revision: 9999, ..Default::default() };
    let unknown = failure(config.rollback(unknown).await.unwrap_err());
    assert_eq!(unknown.reason, ErrorReason::RevisionCompacted);
    let page = v1::ListRevisionsRequest { page_size: 2, ..Default::default() };
    let page = config.list_revisions(page).await.unwrap().into_inner();
    let causes: Vec<_> = page.revisions.iter().map(v1::RevisionRecord::cause).collect();
    assert_eq!(causes, [Cause::Rollback, Cause::Change]);
    assert!(page.revisions[0].author.starts_with("local:"), "{:?}", page.revisions[0]);
    assert_eq!(page.revisions[0].origin, "gw-a");
    let page_token = page.next_page_token;
    let rest = v1::ListRevisionsRequest { page_token, ..Default::default() };
    let rest = config.list_revisions(rest).await.unwrap().into_inner();
    assert_eq!(
        rest.revisions.iter().map(|record| record.revision).collect::<Vec<_>>(),
        [to_revision]
    );
    let object = "bridges/web".to_owned();
    let of_web = v1::ListRevisionsRequest { object, ..Default::default() };
    assert_eq!(config.list_revisions(of_web).await.unwrap().into_inner().revisions.len(), 1);
}

#[tokio::test]
async fn reload_refuses_a_site_file_that_would_undo_later_changes() {
    let served = serve().await;
    let mut config = served.config.clone();
    let missing = config.reload(v1::ReloadRequest::default()).await.unwrap_err();
    assert_eq!(failure(missing).reason, ErrorReason::SiteFileMissing);
    let web = served.apply(document(WEB)).await.unwrap();
    served.apply(document(MAIL)).await.unwrap();
    *served.host.file.lock() = Some((site::parse("site", WEB).unwrap(), WEB.to_owned()));
    *served.host.file_revision.lock() = Some(Revision(web.revision));

    let stale = config.reload(v1::ReloadRequest::default()).await.unwrap_err();
    assert_eq!(failure(stale).reason, ErrorReason::RevisionMismatch);
    *served.host.file_revision.lock() = Some(served.member.state().revision);
    config.reload(v1::ReloadRequest::default()).await.unwrap();

    assert_eq!(bridges(&served).await, ["bridges/web"]);
    let exported = config.export(v1::ExportRequest {}).await.unwrap().into_inner();
    assert_eq!(
        site::parse("export", &exported.document).unwrap(),
        site::parse("site", WEB).unwrap()
    );
}

#[tokio::test]
async fn dry_run_on_a_lagging_member_catches_up_unless_it_is_cut_off() {
    let served = serve().await;
    let old = served.member.state();
    let newest = served.apply(document(WEB)).await.unwrap().revision;
    // The host of a member that lags does not run the change either.
    served.host.applied.store(0, std::sync::atomic::Ordering::Relaxed);
    *served.member.lagging.lock() = Some(Arc::clone(&old));
    let change = document("bridges: [{name: db}]");

    for (is_cut_off, revision) in [(true, old.revision.0), (false, newest)] {
        *served.member.cut_off.lock() = is_cut_off;
        let plan = served.apply(v1::ApplyRequest { validate_only: true, ..change.clone() }).await;
        assert_eq!(plan.unwrap().revision, revision);
    }
}
