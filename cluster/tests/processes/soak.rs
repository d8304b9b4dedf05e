//! Writes while members are killed, and checks that every acknowledged write ends up exactly once on every member.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use proto::v1;

use crate::figures::{self, Spread};
use crate::killer;
use crate::load::{Load, Outcome};
use crate::trio::Trio;

/// Number of writers in the long run: enough for 200 writes per second in the time between elections.
const WRITERS: u16 = 24;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_apply_exactly_once_despite_kills_and_pauses() {
    let mut trio = Trio::of_witnesses().await;
    let (outcome, _) = run_with_faults(&mut trio, 8, Duration::from_secs(12)).await;
    let writes: usize = outcome.ledgers.iter().map(|ledger| ledger.writes.len()).sum();
    assert!(writes >= 50, "only {writes} writes in 12 s: that proves little");
}

/// Runs concurrent writers while members are killed and paused, for several minutes. Run with
/// `./scripts/soak cluster [MINUTES]`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes; ./scripts/soak cluster"]
async fn soak() {
    let minutes = std::env::var("SLUICE_MINUTES").map_or(5, |text| text.parse().unwrap());
    println!("{}", figures::machine());
    let mut trio = Trio::of_witnesses().await;
    let (outcome, report) =
        run_with_faults(&mut trio, WRITERS, Duration::from_secs(minutes * 60)).await;
    println!("{report}");
    println!("load at the end {}", figures::load());
    let writes: usize = outcome.ledgers.iter().map(|ledger| ledger.writes.len()).sum();
    let rate = writes as f64 / outcome.lasted.as_secs_f64();
    if rate < 200.0 {
        println!("note: {rate:.0} writes/s on average is less than the 200 that are wanted");
    }
}

/// Runs writers and injects faults for `time`, then checks the result. Panics on a violation; otherwise returns the
/// outcome and a report.
async fn run_with_faults(trio: &mut Trio, writers: u16, time: Duration) -> (Outcome, String) {
    let load = Load::start(trio, writers).await;
    let faults = killer::run(trio, &load, Instant::now() + time).await;
    let attempts = load.clients.clone();
    let outcome = load.end().await;
    let report = format_report(&outcome, &format!("{faults}\nattempts: {}", attempts.outcomes()));

    let violations: Vec<_> = outcome.ledgers.iter().flat_map(|ledger| &ledger.violations).collect();
    assert!(violations.is_empty(), "{violations:#?}\n{report}");
    let (lost, doubled) = outcome.history.compare(&outcome.ledgers);
    assert!(lost.is_empty(), "{} lost: {lost:#?}\n{report}", lost.len());
    assert!(doubled.is_empty(), "{} doubled: {doubled:#?}\n{report}", doubled.len());
    trio.settled().await;
    let linked: BTreeSet<u16> =
        outcome.ledgers.iter().flat_map(|ledger| &ledger.linked).copied().collect();
    for member in &trio.members {
        let there = links(member.config()).await;
        let (lacks, extra): (Vec<_>, Vec<_>) =
            (linked.difference(&there).collect(), there.difference(&linked).collect());
        assert!(
            lacks.is_empty() && extra.is_empty(),
            "{} lacks {lacks:?} and has {extra:?} more than it should\n{report}",
            member.name
        );
    }
    let hash = trio.assert_same_state().await;
    (outcome, format!("{report}\nlost 0, doubled 0, all members at state {}", &hash[..16]))
}

/// Returns the VIDs of the links in a member's own export.
async fn links(
    mut config: v1::gateway_config_client::GatewayConfigClient<tonic::transport::Channel>,
) -> BTreeSet<u16> {
    let export = config.export(v1::ExportRequest {}).await.unwrap().into_inner();
    let site = bridge_model::site::parse("export", &export.document).unwrap();
    site.vlan_links.keys().map(ToString::to_string).map(|name| vid(&name)).collect()
}

fn vid(name: &str) -> u16 {
    name.rsplit('/').next().unwrap().parse().unwrap()
}

fn format_report(outcome: &Outcome, faults: &str) -> String {
    let writes = || outcome.ledgers.iter().flat_map(|ledger| &ledger.writes);
    let count = writes().count();
    let retried = writes().filter(|write| write.attempts > 1).count();
    let repeated: u64 = outcome.ledgers.iter().map(|ledger| ledger.repeated).sum();
    let took = Spread::of(writes().map(|write| write.took));
    format!(
        "{count} writes acknowledged in {:.0} s ({:.0}/s), {retried} of them after more than one attempt, \
         {repeated} repeated after success and answered alike\n{faults}\nfrom request to answer: {took}",
        outcome.lasted.as_secs_f64(),
        count as f64 / outcome.lasted.as_secs_f64(),
    )
}
