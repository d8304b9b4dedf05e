//! Reads from zebra the routes that it keeps out of the kernel, because it prefers another with the same prefix.

use std::path::Path;

use ipnet::IpNet;
use serde_json::Value;
use tokio::sync::mpsc::Sender;
use tokio::sync::watch::Receiver;
use tokio::time::{Instant, sleep};

use super::{INTERVAL, Vty};
use crate::kernel::{Alternatives, Paths};

/// The pause after a reading is this many times its duration, so that a busy zebra is left alone.
const PAUSE_FACTOR: u32 = 9;

/// Sends zebra's routes for the prefixes in `wanted` whenever they change. Sends nothing while zebra does not answer.
pub(crate) async fn watch(
    run_dir: &Path,
    wanted: Receiver<Vec<IpNet>>,
    answers: Sender<Alternatives>,
) -> ! {
    let (mut zebra, mut sent) = (None, Alternatives::new());
    loop {
        let (began, prefixes) = (Instant::now(), wanted.borrow().clone());
        if zebra.is_none() {
            // The probes report an FRR that does not answer.
            zebra = Vty::connect(run_dir, "zebra").await.ok();
        }
        if let Some(vty) = &mut zebra {
            match read(vty, prefixes).await {
                Ok(routes) if routes == sent => {}
                Ok(routes) => {
                    sent.clone_from(&routes);
                    // A send error can be ignored: the receiver is dropped together with this future.
                    let _ = answers.send(routes).await;
                }
                Err(_) => zebra = None,
            }
        }
        let pause = if zebra.is_some() { began.elapsed() * PAUSE_FACTOR } else { INTERVAL };
        sleep(pause.clamp(INTERVAL, INTERVAL * 10)).await;
    }
}

async fn read(zebra: &mut Vty, prefixes: Vec<IpNet>) -> Result<Alternatives, String> {
    let mut all = Alternatives::new();
    for prefix in prefixes {
        let family = if prefix.addr().is_ipv4() { "ip" } else { "ipv6" };
        let command = format!("show {family} route {prefix} json\0");
        all.insert(prefix, learned(&zebra.query(command.as_bytes()).await?));
    }
    Ok(all)
}

/// Parses the routes of routing protocols from the answer for one prefix, best first.
pub(crate) fn learned(answer: &[u8]) -> Vec<Paths> {
    let answer: Value = serde_json::from_slice(answer).unwrap_or_default();
    let lists = answer.as_object().into_iter().flat_map(|prefixes| prefixes.values());
    let mut routes: Vec<&Value> = lists.filter_map(Value::as_array).flatten().collect();
    routes.retain(|route| route["protocol"] != "kernel");
    routes.sort_by_key(|route| (route["distance"].as_u64(), route["metric"].as_u64()));
    // A recursive next hop has no interface, and is followed by those that it resolves to.
    let path = |hop: &Value| {
        let index = hop["interfaceIndex"].as_u64().filter(|_| hop["active"] == true)?;
        Some((index.try_into().ok()?, hop["ip"].as_str()?.parse().ok()?))
    };
    let paths = |route: &Value| {
        let hops = route["nexthops"].as_array().into_iter().flatten();
        hops.filter_map(path).collect::<Paths>()
    };
    routes.into_iter().map(paths).filter(|paths| !paths.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn active_next_hops_of_protocols_are_read_by_distance() {
        let answer = br#"{"0.0.0.0/0": [
            {"protocol": "bgp", "distance": 200, "metric": 0, "nexthops": [
                {"ip": "203.0.113.1", "active": true, "recursive": true},
                {"ip": "fe80::1", "interfaceIndex": 5, "resolver": true, "active": true},
                {"ip": "fe80::2", "interfaceIndex": 6}]},
            {"protocol": "ospf", "distance": 110, "metric": 20, "nexthops": [
                {"ip": "192.0.2.9", "interfaceIndex": 5, "active": true}]},
            {"protocol": "connected", "distance": 0, "metric": 0, "nexthops": [
                {"directlyConnected": true, "interfaceIndex": 2, "active": true}]},
            {"protocol": "kernel", "distance": 0, "metric": 100, "selected": true, "nexthops": [
                {"ip": "192.0.2.254", "interfaceIndex": 5, "active": true}]}]}"#;
        let expected = ["192.0.2.9", "fe80::1"].map(|router| vec![(5, router.parse().unwrap())]);
        assert_eq!(super::learned(answer), expected);
        assert!(super::learned(b"% Network not in table").is_empty());
    }
}
