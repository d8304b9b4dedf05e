//! Tests of the replicated state machine: the effect and the refusals of each command.

mod bulk;
mod cluster;
mod commit_confirmed;
mod drafts;
mod fast_validation;
mod incremental;
mod owners;
mod properties;
mod reach;

use std::assert_matches;

use bridge_model::replicated::{
    Action, Answer, Author, Change, Changed, Command, Edit, Etag, Object, Preconditions, Presence,
    Refusal, Replicated, RequestId, WallTime,
};
use bridge_model::topology::{
    Bridge, GatewayBridge, Kind, LinkKey, ObjectRef, Seed, StaticKey, StaticMac, Topology, VlanLink,
};
use bridge_model::types::{MacAddr, Revision, VlanId};

use crate::support::name;

/// A replicated state under test, with the log index of its last command and a simulated clock.
#[derive(Clone, Default)]
struct Cluster {
    state: Replicated,
    index: u64,
    now: u64,
}

impl Cluster {
    fn apply(&mut self, action: Action) -> Answer {
        self.ask(None, action)
    }

    fn ask(&mut self, request: Option<(&str, u64)>, action: Action) -> Answer {
        self.index += 1;
        let request = request.map(|(id, digest)| RequestId { id: id.to_owned(), digest });
        let command = Command { at: WallTime(self.now), author: author(), request, action };
        self.state.apply(self.index, &command)
    }

    /// Applies a change that must succeed, and returns its revision.
    #[track_caller]
    fn change(&mut self, edits: Vec<Edit>) -> Revision {
        revision(&self.apply(change(edits)))
    }

    #[track_caller]
    fn refused(&mut self, action: Action) -> Refusal {
        let before = self.state.clone();
        let answer = self.apply(action);
        assert_eq!(self.state, Replicated { clock: self.state.clock, ..before });
        match answer {
            Answer::Refused(refusal) => refusal,
            other => panic!("not refused: {other:?}"),
        }
    }
}

fn author() -> Author {
    Author::new("ada", "gw-a")
}

#[track_caller]
fn changed(answer: &Answer) -> &Changed {
    match answer {
        Answer::Changed(changed) => changed,
        other => panic!("not changed: {other:?}"),
    }
}

#[track_caller]
fn revision(answer: &Answer) -> Revision {
    changed(answer).record.revision
}

/// The site that a rollback to a revision would restore.
fn site_at(state: &Replicated, to: Revision) -> Result<Topology, Refusal> {
    let (site, _) = state.preview(&Action::Rollback { to, expected: None }, &author())?;
    Ok(Topology::clone(&site))
}

fn change(edits: Vec<Edit>) -> Action {
    Action::Change(Change { edits, ..Change::default() })
}

fn guarded(edits: Vec<Edit>, preconditions: Preconditions) -> Action {
    Action::Change(Change { edits, preconditions, confirm_timeout: None })
}

fn put(object: Object) -> Edit {
    Edit::Put(object, Presence::Any)
}

fn remove(kind: Kind, id: &str) -> Edit {
    Edit::Remove { object: ObjectRef::new(kind, id), allow_missing: false }
}

fn bridge(text: &str) -> Object {
    Object::Bridge(Bridge::new(name(text)))
}

/// A transparent bridge. Used as a modified version of the object that [`bridge`] returns.
fn transparent(text: &str) -> Object {
    Object::Bridge(Bridge { transparent: true, ..Bridge::new(name(text)) })
}

fn gateway(text: &str) -> Object {
    Object::GatewayBridge(GatewayBridge::new(name(text)))
}

fn link(gateway: &str, vid: u16, bridge: &str) -> Object {
    let vid = VlanId::new(vid).unwrap();
    let key = LinkKey { gateway_bridge: name(gateway), vid, inner_vid: None };
    Object::VlanLink(VlanLink::new(key, name(bridge)))
}

/// A cluster with the gateway bridge `gw` and the bridges `web` and `db`.
fn small() -> Cluster {
    let mut cluster = Cluster::default();
    cluster.change(vec![put(gateway("gw")), put(bridge("web")), put(bridge("db"))]);
    cluster
}

#[test]
fn object_lookup_accepts_only_canonical_ids() {
    let vid = |raw| VlanId::new(raw).unwrap();
    let mac = MacAddr::new([0x52, 0x54, 0, 0, 0, 0xab]).try_into().unwrap();
    let mut site = Topology::default();
    let pair = LinkKey { gateway_bridge: name("g.1"), vid: vid(10), inner_vid: Some(vid(20)) };
    let key = StaticKey { bridge: name("web"), mac, payload_vid: Some(vid(7)) };
    let plain = StaticKey { payload_vid: None, ..key.clone() };
    let objects = [
        bridge("web"),
        link("g.1", 9, "web"),
        link("g.1", 10, "web"),
        Object::VlanLink(VlanLink { join: true, ..VlanLink::new(pair, name("web")) }),
        Object::StaticMac(StaticMac {
            key: plain,
            port: name("p"),
            vid: None,
            seed: Seed::default(),
        }),
        Object::StaticMac(StaticMac { key, port: name("p"), vid: None, seed: Seed::default() }),
    ];
    for object in &objects {
        assert_eq!(site.put(object.clone()), None);
    }
    for object in &objects {
        assert_eq!(site.object(&object.reference()).as_ref(), Some(object));
        assert_eq!(site.put(object.clone()).as_ref(), Some(object));
    }
    let ids: Vec<_> = site.all_objects().iter().map(|o| o.reference().to_string()).collect();
    assert_eq!(
        ids,
        [
            "bridges/web",
            "vlanLinks/g.1/10",
            "vlanLinks/g.1/10.20",
            "vlanLinks/g.1/9",
            "staticMacs/web/52:54:00:00:00:ab",
            "staticMacs/web/52:54:00:00:00:ab/7",
        ]
    );
    for (kind, id) in [
        (Kind::VlanLink, "g.1/010"),
        (Kind::VlanLink, "g.1/+10"),
        (Kind::VlanLink, "g.1/10.020"),
        (Kind::VlanLink, "g.1/10."),
        (Kind::VlanLink, "g.1/4095"),
        (Kind::VlanLink, "g.1"),
        (Kind::VlanLink, ""),
        (Kind::StaticMac, "web/52:54:00:00:00:AB"),
        (Kind::StaticMac, "web/52:54:00:00:00:ab/07"),
        (Kind::StaticMac, "web/52:54:00:00:00:ab/"),
        (Kind::StaticMac, "web"),
        (Kind::Bridge, "web/"),
        (Kind::Host, "web"),
    ] {
        let object = ObjectRef::new(kind, id);
        assert_eq!(site.object(&object), None, "{object}");
        assert_eq!(site.take(&object), None, "{object}");
    }
    for object in &objects {
        assert_eq!(site.take(&object.reference()).as_ref(), Some(object));
        assert_eq!(site.object(&object.reference()), None);
    }
    assert_eq!(site, Topology::default());
}

#[test]
fn change_is_applied_atomically_and_recorded() {
    let mut cluster = small();
    cluster.now = 77;
    let answer = cluster.apply(change(vec![
        put(link("gw", 10, "web")),
        remove(Kind::Bridge, "db"),
        put(transparent("new")),
        put(bridge("passing")),
        remove(Kind::Bridge, "passing"),
        put(gateway("gw")),
    ]));
    let record = &changed(&answer).record;
    assert_eq!((record.revision, record.at), (Revision(2), WallTime(77)));
    assert_eq!(record.author, author());
    let lines: Vec<_> = record.differences().iter().map(ToString::to_string).collect();
    assert_eq!(lines[0], "- bridges/db");
    assert!(lines[1].starts_with("+ bridges/new   "), "{}", lines[1]);
    assert_eq!(lines[2], "+ vlanLinks/gw/10   bridge web");
    assert_eq!(lines.len(), 3);
    assert_eq!(cluster.state.revision, Revision(2));
    let stamp = |kind, id| cluster.state.stamps.get(&ObjectRef::new(kind, id)).copied();
    assert_eq!(stamp(Kind::Bridge, "db"), None);
    assert_eq!(stamp(Kind::GatewayBridge, "gw").map(|s| s.changed), Some(Revision(1)));
    assert_eq!(stamp(Kind::VlanLink, "gw/10").map(|s| s.created), Some(Revision(2)));
}

#[test]
fn invalid_change_is_refused_with_every_error() {
    let mut cluster = small();
    let refusal = cluster.refused(change(vec![
        put(link("gw", 10, "web")),
        put(link("gw", 11, "nowhere")),
        put(link("gx", 12, "db")),
    ]));
    let Refusal::Limits(errors) = &refusal else { panic!("{refusal:?}") };
    let objects: Vec<_> = errors.iter().map(|error| error.object().to_string()).collect();
    assert_eq!(objects, ["vlanLinks/gw/11", "vlanLinks/gx/12"]);
    cluster.change(vec![put(link("gw", 10, "web"))]);
    let refusal = cluster.refused(change(vec![remove(Kind::Bridge, "web")]));
    let expected =
        "bridges/web: in use by vlanLinks/gw/10; delete that object first, or both in one change";
    assert_eq!(refusal.to_string(), expected);
}

#[test]
fn no_op_edits_leave_revision_unchanged() {
    let mut cluster = small();
    let before = cluster.state.clone();
    for edits in [
        vec![],
        vec![put(bridge("web"))],
        vec![put(transparent("web")), put(bridge("web"))],
        vec![put(bridge("x")), Edit::Replace(Box::new(Topology::clone(&before.topology)))],
        vec![Edit::Remove {
            object: ObjectRef::new(Kind::VlanLink, "not/an id"),
            allow_missing: true,
        }],
    ] {
        assert_eq!(cluster.apply(change(edits)), Answer::Unchanged(Revision(1)));
    }
    assert_eq!(cluster.state, before);
}

#[test]
fn existence_checks_see_earlier_edits_of_same_change() {
    let mut cluster = small();
    let web = || ObjectRef::new(Kind::Bridge, "web");
    let add = |object| Edit::Put(object, Presence::Absent);
    let update = |object| Edit::Put(object, Presence::Present);
    assert_eq!(cluster.refused(change(vec![add(bridge("web"))])), Refusal::Exists(web()));
    let refusal = cluster.refused(change(vec![remove(Kind::Bridge, "web"), update(bridge("web"))]));
    assert_eq!(refusal, Refusal::Missing(web()));
    let refusal = cluster.refused(change(vec![add(bridge("x")), add(bridge("x"))]));
    assert_eq!(refusal, Refusal::Exists(ObjectRef::new(Kind::Bridge, "x")));
    let twice = vec![remove(Kind::Bridge, "web"), remove(Kind::Bridge, "web")];
    assert_eq!(cluster.refused(change(twice)), Refusal::Missing(web()));
    let replaced = Edit::Replace(Box::default());
    assert_eq!(
        cluster.refused(change(vec![replaced, update(bridge("web"))])),
        Refusal::Missing(web())
    );
    cluster.change(vec![remove(Kind::Bridge, "web"), add(transparent("web"))]);
    cluster.change(vec![update(bridge("web")), add(bridge("x")), update(transparent("x"))]);
}

#[test]
fn change_with_stale_etag_is_refused() {
    let mut cluster = small();
    let web = || ObjectRef::new(Kind::Bridge, "web");
    let with = |etag, edits| {
        guarded(edits, Preconditions { etags: vec![(web(), Etag(Revision(etag)))], revision: None })
    };
    assert_eq!(revision(&cluster.apply(with(1, vec![put(transparent("web"))]))), Revision(2));
    let refusal = cluster.refused(with(1, vec![put(bridge("web"))]));
    assert_eq!(refusal, Refusal::EtagMismatch { object: web(), actual: Etag(Revision(2)) });
    cluster.change(vec![put(transparent("db"))]);
    assert_eq!(cluster.apply(with(2, vec![])), Answer::Unchanged(Revision(4)));
    cluster.change(vec![remove(Kind::Bridge, "web")]);
    assert_eq!(cluster.refused(with(2, vec![])), Refusal::Missing(web()));
    // A re-created object has a new etag.
    let made = cluster.change(vec![put(transparent("web"))]);
    let refusal = cluster.refused(with(2, vec![]));
    assert_eq!(refusal, Refusal::EtagMismatch { object: web(), actual: Etag(made) });
}

#[test]
fn change_with_stale_revision_is_refused() {
    let mut cluster = small();
    let at =
        |revision| Preconditions { revision: Some(Revision(revision)), ..Preconditions::default() };
    let actual = cluster.change(vec![put(bridge("x"))]);
    let refusal = cluster.refused(guarded(vec![put(bridge("y"))], at(1)));
    assert_eq!(refusal, Refusal::RevisionMismatch { expected: Revision(1), actual });
    cluster.apply(guarded(vec![put(bridge("y"))], at(actual.0)));
    assert!(cluster.state.topology.bridges.contains_key("y"));
}

#[test]
fn late_retry_of_refused_request_stays_refused() {
    let mut cluster = small();
    cluster.change(vec![put(bridge("x"))]);
    let create = || change(vec![Edit::Put(bridge("x"), Presence::Absent)]);
    let first = cluster.ask(Some(("r", 7)), create());
    assert_matches!(first, Answer::Refused(Refusal::Exists(_)));
    cluster.change(vec![remove(Kind::Bridge, "x")]);
    let late = cluster.ask(Some(("r", 7)), create());
    assert_eq!(late, Answer::Refused(Refusal::RequestRefused("r".to_owned())));
    assert_matches!(cluster.ask(Some(("s", 7)), create()), Answer::Changed(_));
}

#[test]
fn retried_request_gets_same_answer_without_reapplying() {
    let mut cluster = small();
    let first = cluster.ask(Some(("r", 7)), change(vec![put(bridge("x"))]));
    let record = &changed(&first).record;
    assert_eq!(record.request.as_deref(), Some("r"));
    cluster.change(vec![remove(Kind::Bridge, "x")]);
    let before = cluster.state.clone();
    assert_eq!(cluster.ask(Some(("r", 7)), change(vec![put(bridge("x"))])), first);
    assert_eq!(cluster.state, before);
    let refusal = cluster.ask(Some(("r", 8)), change(vec![put(bridge("y"))]));
    assert_eq!(refusal, Answer::Refused(Refusal::RequestIdReused("r".to_owned())));
    // A day later the request ID is free again.
    cluster.now += 24 * 60 * 60 * 1000;
    revision(&cluster.ask(Some(("r", 8)), change(vec![put(bridge("y"))])));
}

#[test]
fn retried_no_op_request_is_still_answered_as_unchanged() {
    let mut cluster = small();
    let nothing = || change(vec![put(bridge("web"))]);
    assert_eq!(cluster.ask(Some(("r", 1)), nothing()), Answer::Unchanged(Revision(1)));
    cluster.change(vec![put(transparent("web"))]);
    assert_eq!(cluster.ask(Some(("r", 1)), nothing()), Answer::Unchanged(Revision(1)));
}

#[test]
fn preview_matches_apply_without_changing_state() {
    let cluster = small();
    let edits = vec![put(link("gw", 10, "web"))];
    let action = change(edits);
    let (site, record) = cluster.state.preview(&action, &author()).unwrap();
    let mut applied = cluster.clone();
    let answer = applied.apply(action);
    assert_eq!(site, applied.state.topology);
    assert_eq!(record.objects, changed(&answer).record.objects);
    assert_eq!(record.revision, cluster.state.revision);
    let wrong = change(vec![put(link("gw", 10, "no"))]);
    let refusal = cluster.state.preview(&wrong, &author()).unwrap_err();
    assert_matches!(refusal, Refusal::Limits(_), "{refusal}");
    assert_eq!(cluster.state, small().state);
}

#[test]
fn log_clock_does_not_go_back_for_command_with_earlier_timestamp() {
    let mut cluster = small();
    cluster.now = 1000;
    cluster.change(vec![put(bridge("x"))]);
    cluster.now = 400;
    let answer = cluster.apply(change(vec![put(bridge("y"))]));
    assert_eq!(changed(&answer).record.at, WallTime(1000));
    cluster.now = 2000;
    cluster.refused(change(vec![remove(Kind::Bridge, "z")]));
    assert_eq!(cluster.state.clock, WallTime(2000));
}

#[test]
fn request_id_expires_a_day_after_clock_rewind() {
    const DAY_MS: u64 = 24 * 60 * 60 * 1000;
    let mut cluster = Cluster { now: 400 * DAY_MS, ..Cluster::default() };
    cluster.ask(Some(("r", 1)), change(vec![put(bridge("x"))]));

    cluster.now = 0;
    cluster.apply(Action::RewindClock);

    assert!(cluster.state.requests.find("r", WallTime(DAY_MS - 1)).is_some());
    assert!(cluster.state.requests.find("r", WallTime(DAY_MS)).is_none());
}
