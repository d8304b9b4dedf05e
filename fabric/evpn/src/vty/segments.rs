//! Reads the routes of Ethernet segments from FRR. It has its own connections, so that an answer that is too long does
//! not count against FRR's health.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use bridge_model::types::{MacAddr, Vni};
use serde_json::Value;
use tokio::sync::mpsc::Sender;
use tokio::time::{Instant, sleep};

use super::Vty;
use crate::segments::{Esi, Leaves, MacRoute, Placement, Segment};

const INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a reading is this many times its duration, so that large tables leave bgpd time for BGP.
const PAUSE_FACTOR: u32 = 9;

/// Sends a placement at every interval while FRR runs.
pub(crate) async fn watch(run_dir: &Path, placements: Sender<Placement>) -> ! {
    loop {
        let began = Instant::now();
        // The probes report an FRR that does not answer.
        let placement = read(run_dir).await;
        let pause = INTERVAL.max(began.elapsed() * PAUSE_FACTOR);
        let Ok(placement) = placement else {
            sleep(INTERVAL).await;
            continue;
        };
        // A send error can be ignored: the receiver is dropped together with this future.
        let _ = placements.send(placement).await;
        sleep(pause).await;
    }
}

/// Returns `Null` for a command that this release of FRR lacks.
async fn show(vty: &mut Vty, what: &str) -> Result<Value, String> {
    let answer = vty.query(format!("show {what} json\0").as_bytes()).await?;
    Ok(serde_json::from_slice(&answer).unwrap_or_default())
}

async fn read(run_dir: &Path) -> Result<Placement, String> {
    // zebra knows the segments that have a MAC or a next-hop group in this host's VNIs.
    let in_use = identifiers(&show(&mut Vty::connect(run_dir, "zebra").await?, "evpn es").await?);
    if in_use.is_empty() {
        return Ok(Placement::default());
    }
    let placement = place(&mut Vty::connect(run_dir, "bgpd").await?, &in_use).await;
    Ok(placement.unwrap_or_else(|_| Placement { unread: in_use, ..Placement::default() }))
}

async fn place(bgpd: &mut Vty, in_use: &BTreeSet<Esi>) -> Result<Placement, String> {
    let mut segments = segments(&show(bgpd, "bgp l2vpn evpn es-evi").await?);
    segments.retain(|esi, _| in_use.contains(esi));
    let mut placement = Placement { detached: in_use.clone(), ..Placement::default() };
    let (mut asked, mut single) = (BTreeSet::new(), BTreeSet::new());
    for (esi, segment) in &mut segments {
        // Any VNI that has imported the routes per segment shows their flag.
        let attached = segment.leaves.iter().find(|(_, leaves)| !leaves.per_segment.is_empty());
        let Some((&vni, _)) = attached else { continue };
        placement.detached.remove(esi);
        if asked.insert(vni) {
            let table = show(bgpd, &format!("bgp l2vpn evpn route vni {vni} type ead")).await?;
            single.extend(single_active(&table));
        }
        segment.is_single_active = single.contains(esi);
    }
    let mut irregular: BTreeMap<Vni, BTreeMap<_, _>> = BTreeMap::new();
    for (esi, segment) in &segments {
        for vni in segment.irregular_vnis() {
            irregular.entry(vni).or_default().insert(esi, segment);
        }
    }
    for (vni, segments) in irregular {
        let mut routes =
            mac_routes(&show(bgpd, &format!("bgp l2vpn evpn route vni {vni} type macip")).await?);
        // FRR 10, unlike 8.4, keeps the routes without an IP address in a table of their own.
        routes.extend(mac_routes(&show(bgpd, &format!("bgp vni {vni} type macip mac")).await?));
        placement.add(vni, &segments, routes);
    }
    Ok(placement)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn address(text: &Value) -> Option<IpAddr> {
    text.as_str()?.parse().ok()
}

fn esi(object: &Value) -> Option<Esi> {
    object["esi"].as_str().map(str::to_owned)
}

fn identifiers(list: &Value) -> BTreeSet<Esi> {
    let is_remote = |one: &&Value| items(&one["flags"]).all(|flag| flag != "local");
    items(list).filter(is_remote).filter_map(esi).collect()
}

fn segments(instances: &Value) -> BTreeMap<Esi, Segment> {
    let mut segments: BTreeMap<Esi, Segment> = BTreeMap::new();
    for instance in items(instances) {
        let vni = instance["vni"].as_u64().and_then(|vni| Vni::new(vni.try_into().ok()?).ok());
        let Some((esi, vni)) = esi(instance).zip(vni) else { continue };
        let with = |flag: &str| {
            let vteps = items(&instance["vteps"])
                .filter(|vtep| items(&vtep["flags"]).any(|one| one == flag));
            vteps.filter_map(|vtep| address(&vtep["vtep_ip"])).collect()
        };
        let leaves = Leaves { per_segment: with("ead-per-es"), per_instance: with("ead-per-evi") };
        segments.entry(esi).or_default().leaves.insert(vni, leaves);
    }
    segments
}

/// The valid paths of a routing table, each with its prefix.
fn paths(table: &Value) -> impl Iterator<Item = (&String, &Value)> {
    table.as_object().into_iter().flatten().flat_map(|(prefix, route)| {
        let all = items(&route["paths"]).flat_map(items);
        all.filter(|path| path["valid"].as_bool() == Some(true)).map(move |path| (prefix, path))
    })
}

fn communities(path: &Value) -> impl Iterator<Item = &str> {
    path["extendedCommunity"]["string"].as_str().unwrap_or_default().split([' ', ','])
}

/// The segments that any leaf calls single-active. An A-D route's prefix begins with `[1]:[TAG]:[ESI]`.
fn single_active(table: &Value) -> impl Iterator<Item = Esi> {
    let flagged =
        paths(table).filter(|(_, path)| communities(path).any(|one| one == "ESI-label-Rt:SA"));
    flagged.filter_map(|(prefix, _)| prefix.split("]:[").nth(2).map(str::to_owned))
}

fn mac_routes(table: &Value) -> Vec<MacRoute> {
    let routes = paths(table).filter_map(|(_, path)| {
        let sequence = communities(path).find_map(|one| one.strip_prefix("MM:")?.parse().ok());
        Some(MacRoute {
            mac: path["mac"].as_str()?.parse::<MacAddr>().ok()?.try_into().ok()?,
            ip: address(&path["ip"]),
            esi: esi(path),
            vtep: address(&path["nexthops"][0]["ip"])?,
            sequence: sequence.unwrap_or(0),
        })
    });
    routes.collect()
}

/// Feeds an answer to every parser of this module, and counts the items that parse.
pub(crate) fn parse_all(answer: &[u8]) -> usize {
    let value = serde_json::from_slice(answer).unwrap_or_default();
    identifiers(&value).len()
        + segments(&value).len()
        + single_active(&value).count()
        + mac_routes(&value).len()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn route(communities: &str) -> Value {
        json!({"paths": [[{
            "valid": true, "mac": "52:54:00:00:00:01", "nexthops": [{"ip": "192.0.2.8"}],
            "extendedCommunity": {"string": communities},
        }]]})
    }

    #[test]
    fn redundancy_mode_and_mobility_are_read_from_the_communities() {
        let table = json!({
            "[1]:[4294967295]:[00:01]:[32]:[192.0.2.8]:[0]": route("RT:1:1 ESI-label-Rt:SA"),
            "[1]:[4294967295]:[00:02]:[32]:[192.0.2.8]:[0]": route("RT:1:1 ESI-label-Rt:AA"),
            "numPrefix": 2,
        });
        assert_eq!(single_active(&table).collect::<Vec<_>>(), ["00:01"]);
        for (communities, sequence) in [("RT:1:1", 0), ("ET:8 MM:7", 7), ("MM:2, sticky MAC", 2)] {
            assert_eq!(mac_routes(&json!({"[2]": route(communities)}))[0].sequence, sequence);
        }
    }
}
