//! Every way to change the site, against every kind of check.
//!
//! The host of these tests checks nothing itself, like a witness.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bridge_model::preflight::gate::{self, Check, Way};
use bridge_model::replicated::{Action, Author, Change, Edit, Object, Presence, Scope};
use bridge_model::site;
use bridge_model::topology::{Prune, Topology};
use proto::v1::batch_change_request::{self, step::Step};
use proto::v1::{self, ErrorReason};
use serde_json::json;
use tokio_stream::StreamExt as _;

use super::super::Backend as _;
use super::super::testing::{TestServer, document, failure, name, serve};

#[derive(Clone, Copy, Debug)]
enum Route {
    Apply,
    ApplyWithPrune,
    ApplyByRest,
    DryRun,
    Create,
    Update,
    /// Also what an import sends.
    Batch,
    Reload,
    ForcedApplyWithoutTrunks,
    Undo,
    UndoKeepingLaterChanges,
    Rollback,
    RollbackKeepingAnOwnersChanges,
    Revert,
    Restore,
    /// The daemon at its start and the CLI call the gate themselves; their own tests show that they do.
    Direct,
}

/// Each route, its way, and the checks that it is spared. [`Way::exemption`] has the reasons.
const ROUTES: &[(Route, Way, &[Check])] = {
    use Check::{AllBridgePorts, Counts, HostLimits, Size, Tags, Turnover};
    &[
        (Route::Apply, Way::Change, &[]),
        (Route::ApplyWithPrune, Way::Change, &[]),
        (Route::ApplyByRest, Way::Change, &[]),
        (Route::DryRun, Way::Change, &[]),
        (Route::Create, Way::Change, &[]),
        (Route::Update, Way::Change, &[]),
        (Route::Batch, Way::Change, &[]),
        (Route::Reload, Way::Change, &[]),
        (Route::UndoKeepingLaterChanges, Way::Change, &[]),
        (Route::RollbackKeepingAnOwnersChanges, Way::Change, &[]),
        (Route::ForcedApplyWithoutTrunks, Way::Recovery, &[Tags]),
        (Route::Undo, Way::Return, &[Tags, Counts]),
        (Route::Rollback, Way::Return, &[Tags, Counts]),
        (Route::Revert, Way::Revert, &[Tags, Counts, Size, AllBridgePorts, HostLimits, Turnover]),
        (Route::Restore, Way::Restore, &[Tags, Counts, HostLimits, Turnover]),
        (Route::Direct, Way::FirstFile, &[HostLimits, Turnover]),
        (Route::Direct, Way::FileAtStart, &[Turnover]),
        (Route::Direct, Way::Check, &[Tags, HostLimits, Turnover]),
    ]
};

const BASE: &str = "
hosts: [{name: gw-a, vtep: 10.0.0.1}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a]}]
gatewayBridges: [{name: gw}]
";
const TRUNK: &str = "trunks: [{name: t, gatewayBridge: gw, host: gw-a, interface: e}]";
const PIPE: &str = "bridges: [{name: pipe, transparent: true}]";
const EXPOSED: &str = "accessPorts: [{name: p, bridge: pipe, host: gw-a, interface: e}]";

/// A site that passes all checks, and one object with which it fails one.
struct Fault {
    good: Topology,
    object: Object,
    /// A part of the refusal.
    words: &'static str,
}

fn list(key: &str, numbers: std::ops::Range<usize>, keys: impl Fn(usize) -> String) -> String {
    let objects: Vec<_> = numbers.map(|n| format!("{{{}}}", keys(n))).collect();
    format!("{key}: [{}]\n", objects.join(", "))
}

impl Fault {
    fn of(check: Check) -> Self {
        let link = |n| format!("gatewayBridge: gw, vid: {n}, bridge: web, join: true");
        let tunnel = |n: usize, vnis: &str| {
            format!(
                "name: hv{n}, zone: dc, remote: 10.1.{}.{}, vnis: '{vnis}'",
                n / 200,
                1 + n % 200
            )
        };
        let port =
            |n, bridge| format!("name: p{n}, bridge: b{bridge}, host: gw-a, interface: e{n}");
        let seven = list("bridges", 0..8, |n| format!("name: b{n}, transparent: true"))
            + &list("accessPorts", 0..7, |n| port(n, n));
        let (good, object, words) = match check {
            Check::Tags => (PIPE.to_owned(), EXPOSED.to_owned(), "tagged frames"),
            Check::Counts => (
                list("vlanLinks", 1..127, link) + "bridges: [{name: web, vni: 7}]",
                list("vlanLinks", 127..128, link),
                "127 VLAN links",
            ),
            Check::Size => {
                let vnis: Vec<_> = (0..60_000).map(|n| (10_000_000 + 2 * n).to_string()).collect();
                let long = list("tunnels", 0..1, |n| tunnel(n, &vnis.join(",")));
                (String::new(), long, "shorten its lists")
            }
            Check::AllBridgePorts => (
                list("tunnels", 0..1022, |n| tunnel(n, "all"))
                    + "vlans: [{vid: 1-1024, vni: '{vid+10000}'}]",
                list("tunnels", 1022..1023, |n| tunnel(n, "all")),
                "all its bridges together",
            ),
            Check::HostLimits => {
                (seven, list("accessPorts", 7..8, |n| port(n, 7)), "8 transparent bridges:")
            }
            Check::Turnover => {
                (seven, list("accessPorts", 6..7, |n| port(n, 7)), "that this change removes")
            }
        };
        let good = site::parse("good", &format!("{BASE}{TRUNK}\n{good}")).unwrap();
        Self { good, object: objects(&object).all_objects().remove(0), words }
    }

    fn bad(&self) -> Topology {
        let mut bad = self.good.clone();
        bad.put(self.object.clone());
        bad
    }
}

fn objects(text: &str) -> Topology {
    site::parse_objects("test", text).unwrap()
}

/// Stores a site without the gate, as an earlier release could. Returns its revision.
fn store(served: &TestServer, site: &Topology) -> u64 {
    served.member.command(Action::Restore(Box::new(site.clone())), Author::default(), None).0
}

fn store_change(served: &TestServer, owner: Option<&str>, change: Change) {
    let scope = Scope { owner: owner.map(name), ..Scope::default() };
    served.member.command(Action::Change(change), Author { scope, ..Author::default() }, None);
}

fn store_unconfirmed(served: &TestServer, site: &Topology) {
    let edits = vec![Edit::Replace(Box::new(site.clone()))];
    let confirm_timeout = Some(Duration::from_secs(60));
    store_change(served, None, Change { edits, confirm_timeout, ..Change::default() });
}

impl Route {
    /// Tries to bring the fault into the site. Returns the refusal.
    async fn refusal(self, served: &TestServer, way: Way, fault: &Fault) -> Option<String> {
        let (good, bad, mut config) = (&fault.good, fault.bad(), served.config.clone());
        let earlier = store(served, &bad);
        let snapshot = served.cluster.clone().snapshot(v1::SnapshotRequest {}).await.unwrap();
        let chunks: Vec<_> = snapshot.into_inner().map(Result::unwrap).collect().await;
        let cure = match self {
            Self::Revert => {
                store_unconfirmed(served, good);
                0
            }
            Self::ForcedApplyWithoutTrunks => {
                store(served, &Topology { trunks: Topology::default().trunks, ..good.clone() })
            }
            _ => store(served, good),
        };
        if matches!(self, Self::UndoKeepingLaterChanges | Self::RollbackKeepingAnOwnersChanges) {
            let later = objects("bridges: [{name: later}]").all_objects().remove(0);
            let edits = vec![Edit::Put(later, Presence::Absent)];
            store_change(served, Some("tool"), Change { edits, ..Change::default() });
        }
        let whole = document(&site::to_yaml(&bad));
        let resource = Some(v1::Resource::from(&fault.object));
        let update = v1::UpdateResourceRequest {
            resource: resource.clone(),
            allow_missing: true,
            ..Default::default()
        };
        let back = |to_revision, undo_revision| v1::RollbackRequest {
            to_revision,
            undo_revision,
            ..Default::default()
        };
        let status = match self {
            Self::Apply => config.apply(whole).await.err(),
            Self::ApplyWithPrune => {
                config.apply(v1::ApplyRequest { prune: true, ..whole }).await.err()
            }
            Self::ApplyByRest => {
                let body = json!({ "document": whole.document }).to_string();
                let (.., answer) = served.http("POST /v1:apply", &body).await;
                return answer["error"]["message"].as_str().map(str::to_owned);
            }
            Self::DryRun => {
                config.apply(v1::ApplyRequest { validate_only: true, ..whole }).await.err()
            }
            Self::ForcedApplyWithoutTrunks => {
                config.apply(v1::ApplyRequest { force: true, ..whole }).await.err()
            }
            Self::Create if good.object(&fault.object.reference()).is_none() => {
                let request = v1::CreateResourceRequest { resource, ..Default::default() };
                config.create_resource(request).await.err()
            }
            Self::Create | Self::Update => config.update_resource(update).await.err(),
            Self::Batch => {
                let steps = vec![batch_change_request::Step { step: Some(Step::Update(update)) }];
                config
                    .batch_change(v1::BatchChangeRequest { steps, ..Default::default() })
                    .await
                    .err()
            }
            Self::Reload => {
                *served.host.file.lock() = Some((bad, whole.document));
                config.reload(v1::ReloadRequest::default()).await.err()
            }
            Self::Undo | Self::UndoKeepingLaterChanges => {
                config.rollback(back(0, cure)).await.err()
            }
            Self::Rollback | Self::RollbackKeepingAnOwnersChanges => {
                config.rollback(back(earlier, 0)).await.err()
            }
            Self::Revert => config.rollback(back(0, 0)).await.err(),
            Self::Restore => served.cluster.clone().restore(tokio_stream::iter(chunks)).await.err(),
            Self::Direct => return gate::check(way, good, &bad).err().map(|it| it.to_string()),
        };
        status.map(|status| failure(status).message)
    }
}

#[tokio::test]
async fn every_way_in_passes_every_check_that_it_is_not_spared() {
    for check in Check::all() {
        let fault = Fault::of(check);
        for (route, way, spared) in ROUTES {
            let (served, is_spared) = (serve().await, spared.contains(&check));

            let refusal = Box::pin(route.refusal(&served, *way, &fault)).await;

            let case = format!("{route:?} as {way:?} against {check:?}: {refusal:?}");
            assert_eq!(way.exemption(check).is_some(), is_spared, "{case}");
            if is_spared {
                assert!(refusal.is_none(), "{case}");
                continue;
            }
            assert!(refusal.is_some_and(|it| it.contains(fault.words)), "{case}");
            assert_eq!(served.host.compiles.load(Ordering::Relaxed), 0, "{case}");
            let stored = served.member.state().topology.object(&fault.object.reference());
            assert!(stored.as_ref() != Some(&fault.object), "{case}");
        }
    }
}

#[tokio::test]
async fn change_beside_an_unconfirmed_one_is_checked_against_its_revert() {
    let served = serve().await;
    let without_port = objects(&format!("{BASE}{PIPE}"));
    store(&served, &without_port.merge(&objects(EXPOSED), Prune::Keep));
    store_unconfirmed(&served, &without_port);
    let as_tool = |text: &str| v1::ApplyRequest { owner: "tool".into(), ..document(text) };

    let refused = served.apply(as_tool(TRUNK)).await.unwrap_err();

    assert_eq!(refused.reason, ErrorReason::TrialPending);
    assert!(refused.message.contains("tagged frames"), "{}", refused.message);
    served.apply(as_tool(&TRUNK.replace("interface: e", "interface: f"))).await.unwrap();
}

#[tokio::test]
async fn force_spares_the_tags_only_on_a_bare_site() {
    let forced = |text: &str| v1::ApplyRequest { force: true, ..document(text) };
    let bare = objects(&format!("{BASE}{PIPE}"));

    let served = serve().await;
    store(&served, &bare.merge(&objects(EXPOSED), Prune::Keep));
    let refused = served.apply(forced(TRUNK)).await.unwrap_err();
    assert!(refused.message.contains("tagged frames"), "{}", refused.message);

    store(&served, &bare.merge(&objects(TRUNK), Prune::Keep));
    store_unconfirmed(&served, &bare);
    let by_tool = v1::ApplyRequest { owner: "tool".into(), ..forced(EXPOSED) };
    assert_eq!(served.apply(by_tool).await.unwrap_err().reason, ErrorReason::TrialPending);
}

#[tokio::test]
async fn site_cannot_be_changed_past_the_gate() {
    let served = serve().await;
    let action = Action::Restore(Box::new(objects(PIPE)));

    let refused = served.member.propose(action, Author::default(), None).await.unwrap_err();

    assert_eq!(refused.reason, ErrorReason::Internal);
    assert!(served.member.state().topology.bridges.is_empty());
}
