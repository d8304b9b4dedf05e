//! Tests of site changes through the API: their effects, guarantees and errors.

use std::assert_matches;
use std::fs;

use proto::failure::Failure;
use proto::v1::{self, ErrorReason};
use tonic::{Code, Status};

use crate::frames::{ALL, number, tagged, test_mac};
use crate::gateway::{Gateway, INTERFACES, SITE, enter_new_namespaces, wait_for};
use crate::wire::Wire;

fn document(text: &str) -> v1::ApplyRequest {
    v1::ApplyRequest { document: text.to_owned(), ..Default::default() }
}

#[track_caller]
fn check(result: Result<impl std::fmt::Debug, Status>, code: Code, reason: ErrorReason) -> Failure {
    let status = result.unwrap_err();
    let failure = Failure::from_status(&status).unwrap_or_else(|| panic!("{status:?}"));
    assert_eq!((failure.code, failure.reason), (code, reason), "{}", failure.message);
    failure
}

/// A gateway on the null device, for tests that send no frame.
fn idle() -> (Gateway, crate::client::Client) {
    let mut gateway =
        Gateway::new("[interfaces.eth1]\nkind = \"null\"\n[interfaces.vm1]\nkind = \"null\"\n");
    fs::write(gateway.site(), SITE).unwrap();
    let client = gateway.start();
    (gateway, client)
}

#[test]
fn first_apply_creates_the_site_file_and_starts_forwarding() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let mut gateway = Gateway::new(INTERFACES);
    let client = gateway.start();
    assert!(client.conditions().contains(&("SITE_FILE_MISSING".into(), "host".into())));

    let reply = client.apply(document(SITE)).unwrap();

    assert!(reply.programmed);
    assert_eq!(reply.differences.len(), 6);
    assert_eq!(fs::read_to_string(gateway.site()).unwrap(), SITE, "the operator's own words stay");
    client.wait_forwarding(2);
    trunk.send(&tagged(10, ALL, test_mac(1), 1));
    assert_eq!(number(&guest.expect()), 1);
    assert_eq!(client.conditions(), []);
    gateway.stop();
}

#[test]
fn apply_adds_objects_and_prune_removes_them() {
    let (gateway, client) = idle();

    let first = client.status().revision;
    let added = client.apply(document("bridges: [{name: db, vni: 7}]")).unwrap();
    assert!(added.revision > first);
    assert_eq!(added.differences[0].text, "+ bridges/db   vni 7");

    let same = client.apply(document("bridges: [{name: db, vni: 7}]")).unwrap();
    let nothing = (added.revision, 0, true);
    assert_eq!((same.revision, same.differences.len(), same.programmed), nothing);

    let plan = v1::ApplyRequest { prune: true, validate_only: true, ..document(SITE) };
    let plan = client.apply(plan).unwrap();
    assert_eq!(plan.revision, added.revision);
    assert_eq!(plan.differences[0].object, "bridges/db");
    assert_eq!(plan.differences[0].kind(), v1::difference::Kind::Removed);

    let removed = client.apply(v1::ApplyRequest { prune: true, ..document(SITE) }).unwrap();
    assert!(removed.revision > added.revision);
    assert_eq!(fs::read_to_string(gateway.site()).unwrap(), SITE);
    gateway.stop();
}

#[test]
fn invalid_document_is_refused_with_error_positions_and_no_effect() {
    let (gateway, client) = idle();
    let first = client.status().revision;
    let bad =
        "bridges: [{name: db, vni: 0}]\nvlanLinks: [{gatewayBridge: gw, vid: 4095, bridge: web}]\n";

    let failure =
        check(client.apply(document(bad)), Code::InvalidArgument, ErrorReason::SiteInvalid);

    let positions: Vec<_> = failure.fields.iter().map(|bad| bad.field.as_str()).collect();
    assert_eq!(positions, ["1:27", "2:38"], "{failure:?}");
    assert!(failure.message.contains("document:1:27"), "{}", failure.message);
    assert_eq!(client.status().revision, first);
    assert_eq!(fs::read_to_string(gateway.site()).unwrap(), SITE);
    gateway.stop();
}

#[test]
fn apply_honours_expected_revision_and_request_id() {
    let (gateway, client) = idle();
    let db = "bridges: [{name: db}]";
    let expecting = |expected_revision| v1::ApplyRequest { expected_revision, ..document(db) };
    let named = |text: &str| v1::ApplyRequest { request_id: "id-1".to_owned(), ..document(text) };

    let first = client.status().revision;
    let wrong = client.apply(expecting(first + 9));
    let failure = check(wrong, Code::Aborted, ErrorReason::RevisionMismatch);
    assert_eq!(failure.metadata["revision"], first.to_string());
    assert!(client.apply(expecting(first)).unwrap().revision > first);

    let first = client.apply(named("bridges: [{name: a}]")).unwrap();
    let newest = client.apply(v1::ApplyRequest { prune: true, ..document(SITE) }).unwrap().revision;
    let again = client.apply(named("bridges: [{name: a}]")).unwrap();
    assert_eq!((again.revision, again.differences), (first.revision, first.differences));
    let seen = v1::ApplyRequest { expected_revision: newest, ..named("bridges: [{name: a}]") };
    assert_eq!(client.apply(seen).unwrap().revision, first.revision, "whatever it expects now");
    assert_eq!(client.status().revision, newest, "the repetition was not done again");
    let reused = client.apply(named("bridges: [{name: b}]"));
    check(reused, Code::InvalidArgument, ErrorReason::RequestIdReused);
    let long = v1::ApplyRequest { request_id: "x".repeat(65), ..document(db) };
    let failure = check(client.apply(long), Code::InvalidArgument, ErrorReason::FieldInvalid);
    assert_eq!(failure.fields[0].field, "request_id");
    gateway.stop();
}

#[test]
fn listing_drops_of_an_unknown_port_returns_not_found() {
    let (gateway, client) = idle();
    let drops_of = |port: &str| {
        let request = v1::ListDropsRequest { port: port.to_owned(), ..Default::default() };
        client.state(|mut client| async move { client.list_drops(request).await })
    };

    assert!(drops_of("trunks/t1").unwrap().drops.is_empty());
    check(drops_of("nope"), Code::NotFound, ErrorReason::ResourceNotFound);
    gateway.stop();
}

#[test]
fn manual_site_file_edit_is_detected_and_not_overwritten() {
    let (gateway, client) = idle();
    let first = client.status().revision;
    let edited = SITE.replace("{name: web}]", "{name: web}, {name: db}]");
    fs::write(gateway.site(), &edited).unwrap();
    wait_for("the edit to be noticed", || {
        client.conditions().contains(&("SITE_FILE_EDITED".into(), "host".into())).then_some(())
    });

    let refused = client.apply(document("bridges: [{name: x}]"));
    check(refused, Code::Aborted, ErrorReason::SiteFileChanged);
    assert_eq!(fs::read_to_string(gateway.site()).unwrap(), edited);

    let request = v1::ReloadRequest::default();
    let loaded = client.config(|mut c| async move { c.reload(request).await }).unwrap();
    assert!(loaded.revision > first && loaded.programmed);
    assert_eq!(loaded.differences.len(), 1);
    assert_eq!(fs::read_to_string(gateway.site()).unwrap(), edited);
    client.apply(document("bridges: [{name: x}]")).unwrap();
    assert_eq!(
        client.conditions().iter().filter(|(reason, _)| reason.starts_with("SITE")).count(),
        0
    );
    gateway.stop();
}

#[test]
fn invalid_edit_keeps_the_running_site_and_a_full_apply_repairs_the_file() {
    let (gateway, client) = idle();
    let first = client.status().revision;
    fs::write(gateway.site(), "bridges: [{name: web, colour: red}]\n").unwrap();

    let request = v1::ReloadRequest::default();
    let refused = client.config(|mut c| async move { c.reload(request).await });
    let failure = check(refused, Code::InvalidArgument, ErrorReason::SiteInvalid);
    assert!(failure.message.contains("site.yaml:1:"), "{}", failure.message);
    wait_for("the refusal", || client.message_of("SITE_REFUSED"));
    let status = client.status();
    assert_eq!(status.conditions[0].reason, "SITE_REFUSED");
    assert_eq!(status.health(), v1::status::Health::Degraded);
    assert_eq!(status.revision, first);

    client.apply(v1::ApplyRequest { prune: true, ..document(SITE) }).unwrap();
    let more = SITE.replace("{name: web}]", "{name: web}, {name: db}]");
    client.apply(v1::ApplyRequest { prune: true, ..document(&more) }).unwrap();
    assert_eq!(fs::read_to_string(gateway.site()).unwrap(), more);
    gateway.stop();
}

#[test]
fn applying_an_export_changes_nothing_and_resources_are_readable_by_name() {
    let (gateway, client) = idle();
    let export = v1::ExportRequest {};
    let exported = client.config(|mut c| async move { c.export(export).await }).unwrap();

    let request = v1::ApplyRequest { prune: true, ..document(&exported.document) };
    assert_eq!(client.apply(request).unwrap().differences, []);

    let get = |name: &str| {
        let request = v1::GetResourceRequest { name: name.to_owned() };
        client.config(|mut c| async move { c.get_resource(request).await })
    };
    let link = get("vlanLinks/gw/10").unwrap();
    assert!(link.status.unwrap().programmed);
    assert_matches!(link.spec, Some(v1::resource::Spec::VlanLink(link)) if link.bridge == "web");
    check(get("vlanLinks/gw/11"), Code::NotFound, ErrorReason::ResourceNotFound);
    check(get("cities/rome"), Code::InvalidArgument, ErrorReason::FieldInvalid);
    gateway.stop();
}

#[test]
fn four_thousand_vlan_links_can_be_applied_and_listed_in_pages() {
    let (gateway, client) = idle();
    let bridges = (1..=4094).map(|vid| format!("- {{name: b{vid}}}\n"));
    let links = (1..=4094)
        .filter(|vid| *vid != 10)
        .map(|vid| format!("- {{gatewayBridge: gw, vid: {vid}, bridge: b{vid}}}\n"));
    let head = |key: &str| std::iter::once(format!("{key}:\n"));
    let text: String =
        head("bridges").chain(bridges).chain(head("vlanLinks")).chain(links).collect();

    let reply = client.apply(document(&text)).unwrap();

    assert_eq!(reply.differences.len(), 4094 + 4093);
    assert!(reply.programmed);
    let mut names = Vec::new();
    let mut page_token = String::new();
    loop {
        let request = v1::ListResourcesRequest {
            kind: v1::ResourceKind::VlanLink.into(),
            page_size: 1500,
            page_token,
            ..Default::default()
        };
        let page = client.config(|mut c| async move { c.list_resources(request).await }).unwrap();
        names.extend(page.resources.into_iter().map(|resource| resource.name));
        page_token = page.next_page_token;
        if page_token.is_empty() {
            break;
        }
    }
    names.sort();
    names.dedup();
    assert_eq!(names.len(), 4094);
    gateway.stop();
}
