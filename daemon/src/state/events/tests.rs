use bridge_model::topology::{Kind, ObjectRef};
use bridge_model::types::{MacAddr, VlanId};
use proptest::prelude::*;

use super::*;

fn event(what: EventType, object: &str) -> Body {
    Body::Event(Arc::new(Event::new(what, object, "").related(["trunks/t0".to_owned()])))
}

fn mac(what: EventType, mac: u64) -> Body {
    let at = Arc::new(MacLocation {
        bridge: ObjectRef::new(Kind::Bridge, "web"),
        port: "t0".parse().unwrap(),
        object: ObjectRef::new(Kind::Trunk, "t0"),
        vid: VlanId::new(10).ok(),
        segment: "gw".parse().ok(),
    });
    let mac = MacAddr::from_u64(mac);
    Body::Mac(MacEvent { what, cause: Cause::Frame, mac, at, moved_from: None })
}

fn read(log: &Log, mut cursor: Cursor, filter: &Filter) -> Batch {
    let mut batch = Batch::default();
    while cursor != log.end() {
        log.read(&mut cursor, &log.end(), filter, usize::MAX, &mut batch);
    }
    batch
}

#[test]
fn mac_learn_storm_evicts_no_link_or_move_events_and_counts_losses() {
    let mut log = Log::new(WallTime(1));
    let kept = [event(EventType::LinkDown, "interfaces/eth0"), mac(EventType::MacMoved, 1)];
    for body in &kept {
        log.push(WallTime(2), body.clone());
    }
    let (lane, learned) = (Lane::Kind(EventKind::Mac), mac(EventType::MacLearned, 2));
    for _ in 0..lane.capacity() + 5 {
        log.push(WallTime(3), learned.clone());
    }
    log.skip(lane, 100, WallTime(4));

    let actions = vec!["down", "moved"];
    let rare = read(&log, log.start(), &Filter { actions, ..Filter::default() });
    assert!(rare.entries.iter().map(|entry| &entry.body).eq(&kept));
    assert_eq!(rare.missed, Missed::new());
    let all = read(&log, log.start(), &Filter::default());
    assert_eq!(all.entries.len(), lane.capacity() + 2);
    assert_eq!(all.missed, Missed::from([(EventKind::Mac, 105)]));
    assert_eq!(log.mac_losses(), (WallTime(4), 105));
}

#[test]
fn each_filter_field_selects_the_matching_events() {
    let mut log = Log::new(WallTime(0));
    let down = Event::new(EventType::TunnelDown, "hosts/gw-b", "").severity(Severity::Error);
    let vids = Detail::Vids(Box::new(VlanId::new(20).into_iter().collect()));
    let started = Event::new(EventType::ForwardingStarted, "trunks/t1", "").detail(vids);
    let bodies = [
        event(EventType::LinkDown, "interfaces/eth0"),
        Body::Event(Arc::new(down)),
        Body::Event(Arc::new(started)),
        mac(EventType::MacLearned, 1),
        mac(EventType::MacPinned, 2),
    ];
    for (time, body) in (0..).zip(bodies) {
        log.push(WallTime(time), body);
    }
    let all = Filter::default;
    let object = |name: &str| Filter { object: Some(name.to_owned()), ..all() };
    let cases: [(Filter, &[u64]); 12] = [
        (all(), &[0, 1, 2, 3, 4]),
        (Filter { kinds: vec![EventKind::Link, EventKind::Mac], ..all() }, &[0, 3, 4]),
        (Filter { actions: vec!["down"], ..all() }, &[0, 1]),
        (Filter { severity: Some(Severity::Warning), ..all() }, &[1, 4]),
        (object("t0"), &[0, 3, 4]),
        (object("trunks/t0"), &[0, 3, 4]),
        (object("bridges/t0"), &[]),
        (object("web"), &[3, 4]),
        (Filter { mac: Some(MacAddr::from_u64(2)), ..all() }, &[4]),
        (Filter { vid: VlanId::new(10).ok(), ..all() }, &[3, 4]),
        (Filter { vid: VlanId::new(20).ok(), ..all() }, &[2]),
        (Filter { since: Some(WallTime(1)), until: Some(WallTime(3)), ..all() }, &[1, 2]),
    ];
    for (filter, times) in cases {
        let found = read(&log, log.start(), &filter).entries;
        assert_eq!(found.iter().map(|entry| entry.time.0).collect::<Vec<_>>(), times, "{filter:?}");
    }
}

#[test]
fn events_lost_before_the_filter_start_time_are_not_reported_as_missed() {
    let mut log = Log::new(WallTime(0));
    log.skip(Lane::Moves, 7, WallTime(5));
    let missed = |since| {
        let filter = Filter { since: Some(WallTime(since)), ..Filter::default() };
        read(&log, log.start(), &filter).missed.values().sum::<u64>()
    };
    assert_eq!((missed(5), missed(6)), (7, 0));
}

#[test]
fn cursor_round_trips_and_detects_a_daemon_restart() {
    let (mut log, empty) = (Log::new(WallTime(7)), Log::new(WallTime(7)));
    log.push(WallTime(8), mac(EventType::MacMoved, 1));
    let text = log.end().to_string();
    assert_eq!(log.cursor(&text), Ok(Some(log.end())));
    assert_eq!(Log::new(WallTime(9)).cursor(&text), Ok(None));
    for bad in [text.as_str(), "", "7", "7.0", "7.x", "newest"] {
        assert_eq!(empty.cursor(bad), Err(NotACursor), "{bad}");
    }
}

#[test]
fn takeover_appears_as_a_move_in_the_history_of_affected_macs() {
    let reroute = |vid: u16| {
        let reroute = Reroute {
            gateway: "gw".parse().unwrap(),
            vids: VlanId::new(vid).into_iter().collect(),
            from: "t0".parse().unwrap(),
            to: "t1".parse().unwrap(),
            to_object: ObjectRef::new(Kind::Trunk, "t1"),
        };
        let event = Event::new(EventType::Rerouted, "gatewayBridges/gw", "");
        Body::Event(Arc::new(event.detail(Detail::Reroute(Box::new(reroute)))))
    };
    let (learned, aged) = (mac(EventType::MacLearned, 1), mac(EventType::MacAged, 1));
    let mut log = Log::new(WallTime(0));
    let bodies = [learned.clone(), aged, reroute(10), learned, reroute(20), reroute(10)];
    for (time, body) in (0..).zip(bodies) {
        log.push(WallTime(time), body);
    }

    let history = with_reroutes(read(&log, log.start(), &Filter::default()).entries);

    assert_eq!(history.iter().map(|entry| entry.time.0).collect::<Vec<_>>(), [0, 1, 3, 5]);
    let Body::Mac(moved) = &history[3].body else { panic!("{history:?}") };
    let expected = "moved from t0 VLAN 10 to t1 VLAN 10: the designated forwarder changed";
    assert!(moved.to_string().ends_with(expected), "{moved}");
}

#[test]
fn events_doc_page_lists_every_event_type() {
    let page = include_str!("../../../../docs/reference/output.md");
    for what in EventType::ALL {
        let start = format!("| `{}` |", what.kind().name());
        let mut rows = page.lines().filter(|line| line.starts_with(&start));
        assert!(rows.any(|row| row.contains(&format!("`{}`", what.action()))), "{what:?}");
    }
}

proptest! {
    #[test]
    fn reader_gets_each_event_once_in_order_or_counts_it_as_missed(
        steps in prop::collection::vec((0..EventType::ALL.len(), 0..3_u64, 0..3_usize), 0..40),
    ) {
        let mut log = Log::new(WallTime(0));
        let (mut cursor, mut batch) = (log.start(), Batch::default());
        for (what, lost, more) in &steps {
            let what = EventType::ALL[*what];
            log.push(WallTime(1), event(what, "host"));
            log.skip(Lane::of(what), *lost, WallTime(1));
            let limit = batch.entries.len() + more / 2;
            log.read(&mut cursor, &log.end(), &Filter::default(), limit, &mut batch);
            prop_assert!(batch.entries.len() <= limit);
        }
        log.read(&mut cursor, &log.end(), &Filter::default(), usize::MAX, &mut batch);

        prop_assert!(batch.entries.iter().map(|entry| entry.order).eq(0..steps.len() as u64));
        prop_assert_eq!(batch.missed.values().sum::<u64>(), steps.iter().map(|step| step.1).sum::<u64>());
    }

    #[test]
    fn arbitrary_cursor_text_is_rejected_or_safe_to_read_from(text in "0(\\.[01+]){0,12}|\\PC*") {
        let mut log = Log::new(WallTime(0));
        log.push(WallTime(1), mac(EventType::MacMoved, 1));
        if let Ok(Some(cursor)) = log.cursor(&text) {
            prop_assert!(read(&log, cursor, &Filter::default()).entries.len() <= 1);
        }
    }
}
