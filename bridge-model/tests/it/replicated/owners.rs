//! Tests of owners and of the limits of credentials.

use std::assert_matches;
use std::time::Duration;

use bridge_model::replicated::{
    Action, Answer, Author, Change, Command, Edit, LogVersion, Preconditions, Refusal, RequestId,
    Scope, WallTime,
};
use bridge_model::site;
use bridge_model::topology::{Kind, ObjectRef, Topology};
use bridge_model::types::Revision;

use super::{
    Cluster, bridge, change, gateway, guarded, link, put, remove, revision, small, transparent,
};

/// An author with the scope in `terms`, such as `owner=neutron vids=100-199`. The word `force` adds force.
fn author(terms: &str) -> Author {
    let scope = Scope::from_terms(terms.split_whitespace().filter(|term| *term != "force"));
    Author { scope: scope.unwrap(), force: terms.contains("force"), ..Author::default() }
}

const PERSON: &str = "";
const NEUTRON: &str = "owner=neutron";
const ANSIBLE: &str = "owner=ansible";

impl Cluster {
    fn act(&mut self, who: &str, action: Action) -> Answer {
        self.index += 1;
        let command =
            Command { at: WallTime(self.now), author: author(who), request: None, action };
        self.state.apply(self.index, &command)
    }

    #[track_caller]
    fn edit(&mut self, who: &str, edits: Vec<Edit>) -> Revision {
        revision(&self.act(who, change(edits)))
    }

    #[track_caller]
    fn refusal(&mut self, who: &str, action: Action) -> Refusal {
        let before = self.state.topology.clone();
        let answer = self.act(who, action);
        assert_eq!(self.state.topology, before);
        let Answer::Refused(refusal) = answer else { panic!("not refused: {answer:?}") };
        refusal
    }

    /// The IDs of the objects, each followed by its owner if it has one.
    fn objects(&self) -> String {
        let site = &self.state.topology;
        let text = |object: ObjectRef| match site.owner_of(&object) {
            Some(owner) => format!("{}@{owner}", object.id),
            None => object.id,
        };
        site.objects().map(text).collect::<Vec<_>>().join(" ")
    }
}

/// The site of [`small`], plus Neutron's bridge `net` on VLAN 100.
fn shared() -> Cluster {
    let mut cluster = small();
    cluster.edit(NEUTRON, vec![put(bridge("net")), put(link("gw", 100, "net"))]);
    assert_eq!(cluster.objects(), "db net@neutron web gw gw/100@neutron");
    cluster
}

fn objects(text: &str) -> Box<Topology> {
    Box::new(site::parse_objects("test", text).unwrap())
}

fn prune(text: &str) -> Action {
    change(vec![Edit::Replace(objects(text))])
}

fn on_trial(edits: Vec<Edit>) -> Action {
    let confirm_timeout = Some(Duration::from_secs(60));
    Action::Change(Change { edits, confirm_timeout, ..Change::default() })
}

fn back_to(to: Revision) -> Action {
    Action::Rollback { to, expected: None }
}

#[test]
fn prune_removes_only_the_authors_objects_even_with_force() {
    for (who, document, left) in [
        (PERSON, "gatewayBridges: [{name: gw}]", "net@neutron gw gw/100@neutron"),
        ("force", "gatewayBridges: [{name: gw}]", "net@neutron gw gw/100@neutron"),
        (NEUTRON, "bridges: [{name: new}]", "db new@neutron web gw"),
        (ANSIBLE, "bridges: [{name: new}]", "db net@neutron new@ansible web gw gw/100@neutron"),
    ] {
        let mut cluster = shared();
        cluster.act(who, prune(document));
        assert_eq!(cluster.objects(), left, "{who}");
    }
}

#[test]
fn touching_another_owners_object_takes_force() {
    let actions = [
        change(vec![put(link("gw", 100, "web"))]),
        change(vec![remove(Kind::VlanLink, "gw/100")]),
        change(vec![remove(Kind::VlanLink, "gw/100"), put(link("gw", 100, "web"))]),
        change(vec![remove(Kind::VlanLink, "gw/100"), put(link("gw", 101, "net"))]),
        change(vec![put(gateway("other")), put(link("other", 100, "net"))]),
        change(vec![put(objects("bridges: [{name: gift, owner: neutron}]")
            .all_objects()
            .remove(0))]),
        prune("gatewayBridges: [{name: gw}]\nbridges: [{name: net, vni: 7}]"),
        Action::Restore(Box::default()),
    ];
    for action in actions {
        for who in [PERSON, ANSIBLE] {
            let mut cluster = shared();
            let refusal = cluster.refusal(who, action.clone());
            assert_matches!(refusal, Refusal::OtherOwner { .. }, "{action:?}: {refusal}");
            revision(&cluster.act(&format!("{who} force"), action.clone()));
        }
    }
}

#[test]
fn object_keeps_its_owner_unless_it_is_taken_over_by_force() {
    let mut cluster = shared();
    assert_matches!(cluster.act(PERSON, change(vec![put(bridge("net"))])), Answer::Unchanged(_));
    cluster.refusal(ANSIBLE, change(vec![put(bridge("net"))]));
    cluster.edit(ANSIBLE, vec![put(transparent("web"))]);
    assert_eq!(cluster.objects(), "db net@neutron web gw gw/100@neutron");

    cluster.edit("owner=ansible force", vec![put(bridge("net")), put(bridge("db"))]);
    cluster.edit("force", vec![put(link("gw", 100, "net"))]);

    assert_eq!(cluster.objects(), "db@ansible net@ansible web gw gw/100");
}

#[test]
fn rollback_returns_only_the_authors_objects_unless_forced() {
    for (who, left) in [
        (PERSON, "db net@neutron web gw gw/100@neutron"),
        (NEUTRON, "db late web gw"),
        ("force", "db web gw"),
    ] {
        let mut cluster = shared();
        cluster.edit(PERSON, vec![put(bridge("late"))]);
        cluster.act(who, back_to(Revision(1)));
        assert_eq!(cluster.objects(), left, "{who}");
    }
}

#[test]
fn expected_revision_ignores_only_changes_to_foreign_objects() {
    let expecting = |revision| {
        let preconditions = Preconditions { revision: Some(Revision(revision)), etags: Vec::new() };
        guarded(vec![put(bridge("x"))], preconditions)
    };
    for (who, expected, is_accepted) in [
        (PERSON, 1, true),
        (ANSIBLE, 1, true),
        (NEUTRON, 1, false),
        ("force", 1, false),
        (PERSON, 0, false),
        (PERSON, 9, false),
    ] {
        let answer = shared().act(who, expecting(expected));
        assert_eq!(matches!(answer, Answer::Changed(_)), is_accepted, "{who} {expected}");
    }
}

#[test]
fn controller_works_beside_a_pending_change_and_outlasts_its_rollback() {
    let mut cluster = shared();
    let edits = vec![put(gateway("new")), remove(Kind::Bridge, "db")];
    let pending = revision(&cluster.act(PERSON, on_trial(edits)));

    let first = cluster.edit(NEUTRON, vec![put(bridge("a"))]);
    cluster.edit(NEUTRON, vec![put(bridge("b"))]);
    revision(&cluster.act(NEUTRON, back_to(first)));
    for (who, action) in [
        (PERSON, change(vec![put(bridge("c"))])),
        (NEUTRON, on_trial(vec![put(bridge("c"))])),
        (NEUTRON, change(vec![put(link("new", 5, "a"))])),
        (NEUTRON, change(vec![put(bridge("db"))])),
        (NEUTRON, change(vec![put(transparent("web"))])),
    ] {
        assert_matches!(cluster.refusal(who, action), Refusal::TrialPending(_));
    }
    for action in [Action::Confirm(pending), Action::Revert { revision: pending, expired: false }] {
        assert_eq!(cluster.refusal(NEUTRON, action), Refusal::TrialOfOtherOwner(pending));
    }
    cluster.now += 60_000;
    revision(&cluster.act(PERSON, Action::Revert { revision: pending, expired: true }));

    assert_eq!(cluster.objects(), "a@neutron db net@neutron web gw gw/100@neutron");
    assert_eq!(cluster.state.pending_confirm, None);
}

#[test]
fn rollback_undoes_all_of_the_authors_pending_change() {
    let mut cluster = shared();
    let before = cluster.state.clone();
    revision(&cluster.act(NEUTRON, on_trial(vec![put(bridge("a")), put(transparent("web"))])));

    revision(&cluster.act(NEUTRON, back_to(before.revision)));

    assert_eq!((cluster.state.topology, cluster.state.pending_confirm), (before.topology, None));
}

#[test]
fn forced_rollback_of_later_changes_does_not_confirm_a_pending_change() {
    let mut cluster = shared();
    let pending = revision(&cluster.act(PERSON, on_trial(vec![put(gateway("new"))])));
    cluster.edit(NEUTRON, vec![put(bridge("a"))]);

    assert_matches!(cluster.refusal("force", back_to(pending)), Refusal::TrialPending(_));
    assert!(cluster.state.pending_confirm.is_some());
}

#[test]
fn limits_of_a_credential_hold_on_every_path_even_with_force() {
    let who = "force kinds=bridges,vlanLinks gatewayBridges=gw vids=100-199";
    let mut cluster = shared();
    cluster.edit(PERSON, vec![put(gateway("other")), put(link("gw", 10, "web"))]);

    cluster.edit(who, vec![put(bridge("a")), put(link("gw", 199, "a"))]);
    for action in [
        change(vec![put(link("gw", 200, "db"))]),
        change(vec![put(link("other", 100, "db"))]),
        change(vec![remove(Kind::VlanLink, "gw/10")]),
        change(vec![remove(Kind::GatewayBridge, "other")]),
        // Both would reach VLAN 10 through its bridge.
        change(vec![put(link("gw", 101, "web"))]),
        change(vec![put(transparent("web"))]),
        prune("{}"),
        back_to(Revision(1)),
        Action::Restore(Box::default()),
    ] {
        let refusal = cluster.refusal(who, action.clone());
        assert_matches!(refusal, Refusal::OutOfScope { .. }, "{action:?}: {refusal}");
    }
    let pending = revision(&cluster.act(PERSON, on_trial(vec![put(gateway("third"))])));
    for action in [Action::Confirm(pending), Action::Revert { revision: pending, expired: false }] {
        assert_matches!(cluster.refusal(who, action), Refusal::OutOfScope { .. });
    }
}

#[test]
fn only_a_credential_for_all_vids_of_a_gateway_bridge_may_change_it() {
    for (who, is_allowed) in [
        ("gatewayBridges=new", true),
        ("gatewayBridges=gw", false),
        ("gatewayBridges=new vids=1-4094", false),
        ("kinds=gatewayBridges", true),
        ("kinds=trunks", false),
    ] {
        let answer = small().act(who, change(vec![put(gateway("new"))]));
        assert_eq!(matches!(answer, Answer::Changed(_)), is_allowed, "{who}");
    }
}

#[test]
fn each_owner_has_its_own_request_ids() {
    let mut cluster = small();
    for (digest, who, id, name) in [
        (1, PERSON, "1", "a"),
        (2, NEUTRON, "1", "b"),
        (3, ANSIBLE, "1", "c"),
        (4, PERSON, "neutron/1", "d"),
    ] {
        let request = Some(RequestId { id: id.to_owned(), digest });
        let action = change(vec![put(bridge(name))]);
        let command = Command { at: WallTime(0), author: author(who), request, action };

        let first = cluster.state.apply(10 * digest, &command);

        assert_eq!(super::changed(&first).record.request.as_deref(), Some(id));
        assert_eq!(cluster.state.apply(10 * digest + 1, &command), first);
    }
}

#[test]
fn owner_limit_or_force_needs_log_version_3() {
    for who in [PERSON, NEUTRON, "vids=7", "force"] {
        let mut cluster = small();
        cluster.edit(who, vec![put(bridge("a"))]);
        let expected = if who == PERSON { LogVersion::V1 } else { LogVersion::V3 };
        assert_eq!(cluster.state.log_version, expected, "{who}");
    }
}
