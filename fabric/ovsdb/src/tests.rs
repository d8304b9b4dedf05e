//! Tests of the client against a scripted server and a model of the host. The lab uses the real server and OVN.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bridge_model::types::{IndividualMac, Name, VlanId, Vni};
use fabric::{Bridge, Health, Site, Update};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::bindings::DESCRIPTION;
use crate::client::{DEAD_SECONDS, PROBE_SECONDS};
use crate::heartbeat::{INTERVAL_SECONDS, LATE_SECONDS, LOST_SECONDS};
use crate::message::Uuid;
use crate::{Client, Error};

const BRIDGES: [&str; 2] = ["web", "db"];
const WEB: u8 = 0;
const DB: u8 = 1;
const SERVED: [&str; 3] = ["web 7 floods to 1", "web 7 floods to 2", "web 7 has 1 at 1"];

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn uuid(number: impl Into<u128>) -> String {
    Uuid(number.into()).into()
}

fn to(number: impl Into<u128>) -> Value {
    json!(["uuid", uuid(number)])
}

/// A database row: its table, its number, and its columns or null.
type Row = (&'static str, u8, Value);

fn key(switch: u8, key: Option<i64>) -> Row {
    let (name, key) = (BRIDGES[usize::from(switch)], key.map_or(json!(["set", []]), Value::from));
    ("Logical_Switch", switch, json!({"name": name, "description": DESCRIPTION, "tunnel_key": key}))
}

fn heartbeat(key: &Value) -> Row {
    let new = json!({"name": "sluice-heartbeat:gw-a", "description": "", "tunnel_key": key});
    ("Logical_Switch", 9, new)
}

fn mac(row: u8, switch: u8, mac: u8, vtep: u8) -> Row {
    let mac = format!("02:00:00:00:00:{mac:02x}");
    let new = json!({"MAC": mac, "ipaddr": "", "logical_switch": to(switch), "locator": to(vtep)});
    ("Ucast_Macs_Remote", row, new)
}

fn flood(switch: u8) -> Row {
    let new = json!({"logical_switch": to(switch), "locator_set": to(0u8)});
    ("Mcast_Macs_Remote", 100 + switch, new)
}

fn gone((table, number, _): Row) -> Row {
    (table, number, Value::Null)
}

/// How the scripted server treats a heartbeat.
#[derive(Clone, Copy, PartialEq)]
enum Fate {
    Answered,
    Unanswered,
    Refused,
    Unread,
}

struct Rig {
    client: Client,
    site: Site,
    database: Value,
    vnis: BTreeMap<Name, Vni>,
    bound: BTreeMap<Name, Vni>,
    /// The peers, each with the bridge that had its VNI when it was reported.
    peers: BTreeMap<(Vni, IpAddr), Name>,
    macs: BTreeMap<(Vni, IndividualMac), IpAddr>,
    health: Health,
    problems: BTreeMap<String, String>,
    /// The messages sent to the server, except heartbeats.
    sent: Vec<Value>,
    heartbeats: Fate,
}

impl Rig {
    fn new() -> Self {
        let vtep = IpAddr::from([192, 0, 2, 100]);
        let bridge =
            |vid| Bridge { vni: None, vlans: vec![(name("gw"), VlanId::new(vid).unwrap())] };
        let site = Site {
            host: name("gw-a"),
            zone: name("dc"),
            vtep,
            own_vtep: vtep,
            attracts: true,
            udp_port: 4789,
            host_vteps: BTreeSet::new(),
            links: Vec::new(),
            bridges: [(name("web"), bridge(10)), (name("db"), bridge(20))].into(),
        };
        let mut rig = Self {
            client: Client::new("unix:db".to_owned(), site.clone()),
            site,
            database: json!({}),
            vnis: BTreeMap::new(),
            bound: BTreeMap::new(),
            peers: BTreeMap::new(),
            macs: BTreeMap::new(),
            health: Health::Up,
            problems: BTreeMap::new(),
            sent: Vec::new(),
            heartbeats: Fate::Answered,
        };
        let locator =
            |last| ("Physical_Locator", last, json!({"dst_ip": format!("192.0.2.{last}")}));
        let bindings = json!(["map", [[10, to(WEB)], [20, to(DB)]]]);
        rig.store([1, 2, 3].map(locator));
        rig.store([
            ("Physical_Locator_Set", 0, json!({"locators": ["set", [to(1u8), to(2u8)]]})),
            ("Physical_Switch", 0, json!({"name": "gw-a", "tunnel_ips": vtep, "ports": to(0u8)})),
            ("Physical_Port", 0, json!({"name": "gw", "vlan_bindings": bindings})),
            key(WEB, Some(7)),
            key(DB, Some(8)),
            flood(WEB),
            mac(1, WEB, 1, 1),
        ]);
        rig
    }

    fn served() -> Self {
        let mut rig = Self::new();
        rig.connect();
        rig
    }

    fn store(&mut self, rows: impl IntoIterator<Item = Row>) -> Value {
        let mut tables = json!({});
        for (table, number, new) in rows {
            tables[table][uuid(number)] = json!({"new": new});
            self.database[table][uuid(number)] = json!({"new": new});
        }
        tables
    }

    fn connect(&mut self) {
        self.client.connected();
        self.client.take_output();
        self.receive(&json!({"id": "monitor", "result": self.database, "error": null}));
    }

    fn disconnect(&mut self) {
        self.client.disconnected(&Error::Closed);
        self.settle();
    }

    fn commit(&mut self, rows: impl IntoIterator<Item = Row>) {
        let tables = self.store(rows);
        self.receive(&json!({"id": null, "method": "update", "params": [null, tables]}));
    }

    fn receive(&mut self, message: &Value) {
        self.client.receive(message.to_string().as_bytes()).unwrap();
        self.settle();
    }

    fn wait(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.client.tick().unwrap();
            self.settle();
        }
    }

    fn change_site(&mut self, change: impl FnOnce(&mut Site)) {
        change(&mut self.site);
        self.client.set_site(self.in_force());
        self.settle();
    }

    fn pin(&mut self, bridge: &str, vni: u32) {
        self.change_site(|site| {
            site.bridges.get_mut(&name(bridge)).unwrap().vni = Vni::new(vni).ok();
        });
    }

    fn in_force(&self) -> Site {
        let is_free = |vni: &Vni| self.site.bridges.values().all(|other| other.vni != Some(*vni));
        let mut site = self.site.clone();
        for (name, bridge) in &mut site.bridges {
            bridge.vni = bridge.vni.or(self.vnis.get(name).copied().filter(is_free));
        }
        site
    }

    fn bridge_of(&self, vni: Vni) -> Name {
        self.in_force().bridges.into_iter().find(|(_, bridge)| bridge.vni == Some(vni)).unwrap().0
    }

    fn settle(&mut self) {
        let (before, output) = (self.in_force(), self.client.take_output());
        let sent = serde_json::Deserializer::from_slice(&output.bytes).into_iter::<Value>();
        let (heartbeats, others): (Vec<_>, _) =
            sent.map(Result::unwrap).partition(|message| message["id"] == "heartbeat");
        self.sent.extend(others);
        for update in output.updates {
            self.apply(update);
        }
        if self.in_force() != before {
            self.change_site(|_| {});
        }
        if !heartbeats.is_empty() {
            self.take_heartbeat();
        }
    }

    fn take_heartbeat(&mut self) {
        match self.heartbeats {
            Fate::Unread => {}
            Fate::Refused => self.receive(&json!({"id": "heartbeat", "result": [{"error": "no"}]})),
            Fate::Answered | Fate::Unanswered => {
                self.commit([heartbeat(&json!(["set", []]))]);
                self.receive(&json!({"id": "heartbeat", "result": [{}]}));
            }
        }
        if self.heartbeats == Fate::Answered {
            self.commit([heartbeat(&json!(0))]);
        }
    }

    /// Applies an update to the host model. Panics on a redundant update, and on a VNI that is reassigned while it has
    /// peers.
    fn apply(&mut self, update: Update) {
        match update {
            Update::Vni { bridge, vni: Some(vni) } => {
                assert!(self.peers.keys().all(|(of, _)| *of != vni));
                assert!(self.macs.keys().all(|(of, _)| *of != vni));
                assert!(self.vnis.values().all(|other| *other != vni));
                assert_eq!(self.vnis.insert(bridge, vni), None);
            }
            Update::Vni { bridge, vni: None } => assert!(self.vnis.remove(&bridge).is_some()),
            Update::Bound(bridge, Some(vni)) => assert_eq!(self.bound.insert(bridge, vni), None),
            Update::Bound(bridge, None) => assert!(self.bound.remove(&bridge).is_some()),
            Update::Peer(vni, vtep) => {
                assert_eq!(self.peers.insert((vni, vtep), self.bridge_of(vni)), None);
            }
            Update::PeerGone(vni, vtep) => assert!(self.peers.remove(&(vni, vtep)).is_some()),
            Update::Mac(vni, mac, at) => {
                assert_ne!(self.macs.insert((vni, mac), at.vteps[0]), Some(at.vteps[0]));
            }
            Update::MacGone(vni, mac) => assert!(self.macs.remove(&(vni, mac)).is_some()),
            Update::Health(health) => self.health = health,
            Update::Problem { subject, message: Some(text) } => {
                self.problems.insert(subject, text);
            }
            Update::Problem { subject, message: None } => _ = self.problems.remove(&subject),
            _ => {}
        }
    }

    fn state(&self) -> Vec<String> {
        let peers = (self.peers.iter())
            .map(|((vni, vtep), bridge)| format!("{bridge} {vni} floods to {vtep}"));
        let macs = (self.macs.iter())
            .map(|((vni, mac), at)| format!("{} {vni} has {mac} at {at}", self.bridge_of(*vni)));
        let short = |line: String| line.replace("192.0.2.", "").replace("02:00:00:00:00:0", "");
        peers.chain(macs).map(short).collect()
    }

    fn reports_problem(&mut self, words: &str) -> bool {
        self.wait(2);
        self.problems.values().any(|message| message.contains(words))
    }

    /// The operations that were sent since the last call.
    fn written(&mut self) -> Vec<String> {
        let sent = std::mem::take(&mut self.sent);
        let operations = sent.iter().flat_map(|one| &one["params"].as_array().unwrap()[1..]);
        operations.map(|one| format!("{} {}", one["op"], one["table"]).replace('"', "")).collect()
    }
}

#[test]
fn database_that_already_matches_the_site_is_not_written() {
    let mut rig = Rig::served();
    assert_eq!(rig.state(), SERVED);
    assert!(!rig.reports_problem(""));
    assert_eq!((rig.health, rig.sent), (Health::Up, vec![]));
}

#[test]
fn bridge_is_bound_while_ovn_gives_it_the_vni_in_force() {
    let bound = |rig: &Rig| rig.bound.keys().map(ToString::to_string).collect::<Vec<_>>();
    let mut rig = Rig::served();
    rig.disconnect();
    assert_eq!(bound(&rig), ["db", "web"]);
    rig.connect();
    rig.commit([key(DB, Some(0))]);
    assert_eq!(bound(&rig), ["web"]);
    rig.pin("web", 9);
    assert!(rig.bound.is_empty());
    rig.commit([key(WEB, Some(9))]);
    assert_eq!(bound(&rig), ["web"]);
}

#[test]
fn vm_migration_is_one_mac_move_without_a_withdrawal() {
    let mut rig = Rig::served();
    let tables = rig.store([gone(mac(1, WEB, 1, 1)), mac(2, WEB, 1, 2)]);
    let update = json!({"method": "update", "params": [null, tables]});
    rig.client.receive(update.to_string().as_bytes()).unwrap();
    let there = IpAddr::from([192, 0, 2, 2]);
    assert_matches!(&rig.client.take_output().updates[..], [Update::Mac(.., at)] if at.vteps == [there]);
}

#[test]
fn controller_exit_keeps_the_state_and_sets_health_down() {
    let mut rig = Rig::served();
    rig.commit([key(WEB, None), key(DB, None), gone(flood(WEB))]);
    rig.commit([gone(mac(1, WEB, 1, 1))]);
    assert_eq!(rig.state(), SERVED);
    assert_matches!(rig.health, Health::Down(_));
    rig.disconnect();
    assert_matches!(rig.health, Health::Down(_));
    rig.connect();
    rig.commit([key(WEB, Some(7)), mac(2, WEB, 2, 3)]);
    assert_eq!(rig.state(), ["web 7 floods to 3", "web 7 has 2 at 3"]);
    assert_eq!(rig.health, Health::Up);
}

#[test]
fn database_that_restarts_empty_is_repopulated() {
    let mut rig = Rig::served();
    rig.disconnect();
    assert_matches!(rig.health, Health::Stale(_));
    rig.database = json!({});
    rig.connect();
    assert_eq!(rig.state(), SERVED);
    assert_eq!(
        rig.written().join(", "),
        "insert Logical_Switch, insert Logical_Switch, insert Physical_Port, insert Global, \
         insert Physical_Switch, mutate Global"
    );
}

#[test]
fn silent_controller_becomes_stale_and_then_down() {
    for fate in [Fate::Unanswered, Fate::Refused, Fate::Unread] {
        let mut rig = Rig::served();
        rig.wait(10 * INTERVAL_SECONDS);
        rig.heartbeats = fate;
        rig.wait(LATE_SECONDS - 1);
        assert_eq!(rig.health, Health::Up);
        rig.wait(LOST_SECONDS - LATE_SECONDS);
        assert_matches!(rig.health, Health::Stale(_));
        rig.wait(1);
        assert_matches!(rig.health, Health::Down(_));
        assert_eq!(rig.state(), SERVED);
    }
}

#[test]
fn controller_without_the_southbound_database_is_stale_and_then_down() {
    let reply = |rig: &mut Rig, result: Option<&str>, error: Option<&str>| {
        let reply = json!({"id": 0, "result": result, "error": error});
        rig.client.controller_replied(reply.to_string().as_bytes());
        rig.settle();
    };
    let mut rig = Rig::served();
    reply(&mut rig, None, Some("\"sb-connection-status\" is not a valid command\n"));
    rig.wait(LOST_SECONDS);
    reply(&mut rig, Some("not connected\n"), None);
    rig.wait(LATE_SECONDS - 1);
    assert_eq!(rig.health, Health::Up);
    reply(&mut rig, Some("not connected\n"), None);
    rig.wait(LOST_SECONDS - LATE_SECONDS);
    assert_matches!(&rig.health, Health::Stale(why) if why.contains("has lost OVN's southbound"));
    rig.wait(1);
    assert_matches!(rig.health, Health::Down(_));
    assert_eq!(rig.state(), SERVED);
    reply(&mut rig, Some("connected\n"), None);
    assert_eq!(rig.health, Health::Up);
}

#[test]
fn health_stays_down_after_a_long_outage_until_the_controller_answers() {
    let mut rig = Rig::served();
    rig.disconnect();
    for _ in 0..LOST_SECONDS {
        rig.client.tick_offline();
    }
    rig.settle();
    assert_matches!(rig.health, Health::Down(_));
    rig.heartbeats = Fate::Unanswered;
    rig.connect();
    assert_matches!(rig.health, Health::Down(_));
    rig.commit([key(WEB, Some(0)), key(DB, Some(7)), heartbeat(&json!(0))]);
    assert_eq!((rig.bridge_of(Vni::new(7).unwrap()), rig.health), (name("db"), Health::Up));
}

#[test]
fn heartbeat_answer_from_an_earlier_run_is_ignored() {
    let mut rig = Rig { database: Rig::served().database, heartbeats: Fate::Unread, ..Rig::new() };
    rig.connect();
    assert_matches!(rig.health, Health::Down(_));
    assert_eq!(rig.state(), SERVED);
}

#[test]
fn refused_or_deleted_heartbeat_row_is_written_again() {
    for fate in [Fate::Refused, Fate::Unanswered] {
        let mut rig = Rig { heartbeats: fate, ..Rig::new() };
        rig.connect();
        rig.commit([gone(heartbeat(&Value::Null))]);
        rig.heartbeats = Fate::Answered;
        rig.wait(1);
        assert_eq!(rig.health, Health::Up);
    }
}

#[test]
fn retained_vni_is_released_when_another_network_gets_it() {
    let mut rig = Rig::served();
    rig.commit([key(WEB, None)]);
    rig.commit([key(DB, Some(7)), mac(2, DB, 2, 3)]);
    assert_eq!(rig.state(), ["db 7 floods to 3", "db 7 has 2 at 3"]);
}

#[test]
fn bridge_without_a_usable_tunnel_key_has_no_peers() {
    for (value, words) in [(0, "vtep-logical-switch=web"), (1 << 24, "no VNI"), (8, "same network")]
    {
        let mut rig = Rig::served();
        rig.commit([key(WEB, Some(value))]);
        assert!(rig.state().is_empty() && rig.reports_problem(words), "{value}");
        assert_eq!(rig.health, Health::Up);
    }
}

#[test]
fn bridge_with_pinned_vni_gets_peers_only_if_ovn_assigns_that_vni() {
    let mut rig = Rig::served();
    rig.pin("web", 9);
    assert!(rig.state().is_empty() && rig.reports_problem("requested-tnl-key=9"));
    rig.pin("web", 7);
    assert_eq!(rig.state(), SERVED);
}

#[test]
fn pinning_a_used_vni_to_another_bridge_drops_old_peers_even_when_disconnected() {
    let mut rig = Rig::served();
    rig.disconnect();
    rig.pin("db", 7);
    assert!(rig.state().is_empty());
}

#[test]
fn invalid_rows_are_reported_until_deleted() {
    let mut broadcast = mac(2, WEB, 2, 1);
    broadcast.2["MAC"] = json!("ff:ff:ff:ff:ff:ff");
    for (row, words) in [
        (broadcast, "no unicast MAC"),
        (mac(2, WEB, 2, 9), "no IPv4"),
        (mac(0, WEB, 1, 2), "several"),
    ] {
        let mut rig = Rig::served();
        rig.commit([row.clone()]);
        assert!(rig.reports_problem(words), "{words}");
        assert_eq!(rig.state(), SERVED);
        rig.commit([gone(row)]);
        assert!(!rig.reports_problem(""));
    }
}

#[test]
fn logical_switch_is_deleted_only_after_its_binding_and_remote_macs_are_gone() {
    let mut rig = Rig::served();
    rig.change_site(|site| _ = site.bridges.remove(&name("web")));
    assert_eq!(rig.written(), ["insert Physical_Port", "update Physical_Switch"]);
    rig.commit([(
        "Physical_Port",
        0,
        json!({"name": "gw", "vlan_bindings": ["map", [[20, to(DB)]]]}),
    )]);
    rig.receive(&json!({"id": "transact", "result": [{"uuid": to(0u8)}, {"count": 1}]}));
    assert!(rig.written().is_empty() && rig.state().is_empty());
    rig.commit([key(WEB, Some(0)), gone(flood(WEB)), gone(mac(1, WEB, 1, 1))]);
    assert_eq!(rig.written(), ["delete Logical_Switch"]);
}

#[test]
fn refused_transaction_is_retried_at_the_next_tick() {
    let mut rig = Rig::served();
    rig.commit([("Physical_Port", 0, Value::Null)]);
    let first = rig.written();
    rig.receive(&json!({"id": "transact", "result": [{"error": "not allowed"}, null]}));
    assert!(rig.written().is_empty() && rig.reports_problem("not allowed"));
    assert_eq!(rig.written(), first);
}

#[test]
fn bridges_that_share_an_outer_vid_are_both_bound() {
    let mut rig = Rig::served();
    rig.change_site(|site| _ = site.bridges.insert(name("db"), site.bridges[&name("web")].clone()));
    let bound = |at: usize| &rig.sent[0]["params"][at]["row"]["vlan_bindings"][1];
    assert_eq!((bound(1), bound(2)), (&json!([[10, to(DB)]]), &json!([[10, to(WEB)]])));
}

#[test]
fn site_unsupported_by_ovn_is_not_written() {
    let v6: IpAddr = "2001:db8::1".parse().unwrap();
    let [one, other] = [8, 9].map(|last| IpAddr::from([192, 0, 2, last]));
    for bad in [(one, other, 4789), (v6, v6, 4789), (one, one, 8472)] {
        let mut rig = Rig::served();
        rig.change_site(|site| (site.vtep, site.own_vtep, site.udp_port) = bad);
        assert!(matches!(rig.health, Health::Down(_)) && rig.sent.is_empty());
    }
}

#[test]
fn client_answers_echo_probes_idle_server_and_times_out_on_silence() {
    let mut rig = Rig::served();
    rig.heartbeats = Fate::Unread;
    rig.receive(&json!({"id": "echo", "method": "echo", "params": [1]}));
    rig.wait(PROBE_SECONDS - 1);
    assert_eq!(rig.sent, [json!({"id": "echo", "result": [1], "error": null})]);
    rig.wait(1);
    assert_eq!(rig.sent[1]["method"], "echo");
    rig.wait(DEAD_SECONDS - PROBE_SECONDS - 1);
    assert_matches!(rig.client.tick(), Err(Error::Silent));
}

#[test]
fn wrong_protocol_or_database_gives_an_error_with_a_remedy() {
    for (bytes, words) in [
        ("SSH-2.0", "does not speak OVSDB"),
        (r#"{"method":"update","params":[null,{}]}"#, "before the snapshot"),
        (r#"{"id":"monitor","error":{"error":"unknown database"}}"#, "vtep.ovsschema"),
    ] {
        let error = Rig::new().client.receive(bytes.as_bytes()).unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
    }
}

#[test]
fn flood_list_entries_count_towards_the_database_size_limit() {
    let mut rig = Rig::new();
    rig.store([("Physical_Locator_Set", 0, json!({"locators": ["set", vec![to(1u8); 1000]]}))]);
    for row in 1000..2000u16 {
        rig.database["Mcast_Macs_Remote"][uuid(row)] = json!({"new": flood(WEB).2});
    }
    let snapshot = json!({"id": "monitor", "result": rig.database}).to_string();
    assert_matches!(rig.client.receive(snapshot.as_bytes()), Err(Error::TooLarge));
}

fn any_row() -> impl Strategy<Value = Row> {
    let row = prop_oneof![
        (0..2u8, prop::sample::select(vec![None, Some(0), Some(7), Some(8)]))
            .prop_map(|(switch, value)| key(switch, value)),
        (0..4u8, 0..2u8, 1..3u8, 1..5u8).prop_map(|(a, b, c, d)| mac(a, b, c, d)),
        (0..2u8).prop_map(flood),
    ];
    (row, prop::bool::weighted(0.3))
        .prop_map(|(row, is_gone)| if is_gone { gone(row) } else { row })
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: prop::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn incremental_updates_match_a_fresh_snapshot(
        steps in prop::collection::vec((prop::collection::vec(any_row(), 1..4), 0..5), 0..12),
    ) {
        let mut rig = Rig::served();
        for (rows, mode) in steps {
            if mode == 0 {
                rig.disconnect();
                rig.store(rows);
                rig.connect();
            } else {
                rig.commit(rows);
            }
        }
        rig.commit([key(WEB, Some(7)), key(DB, Some(8))]);
        let mut new = Rig { database: rig.database.clone(), ..Rig::new() };
        new.connect();
        rig.wait(2);
        new.wait(2);
        prop_assert_eq!((rig.state(), rig.problems), (new.state(), new.problems));
    }
}
