//! `sluice drill failover`: simulates a failure and reports how long the takeovers took.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::Duration;

use proto::v1::drill_failover_request::Target;
use proto::v1::{
    Cluster, DrillFailoverRequest, GetClusterRequest, Takeover, VidRange, VlansOfGatewayBridge,
};
use serde::Serialize;

use super::confirm::confirm;
use crate::args::Failover;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{OUTCOME, Output, Progress, Report, Table, gap, outage, outcome, vid_ranges};

/// Interval between polls of the cluster status.
const PERIOD: Duration = Duration::from_millis(100);

/// Result of a drill.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct DrillResult {
    /// The host that failed, or whose trunk did.
    host: String,
    /// Whether every gap is within `--aim` and no frame was duplicated.
    good: bool,
    takeovers: Vec<HostTakeover>,
}

/// A takeover, and the host that reports it.
#[derive(Debug, Serialize)]
struct HostTakeover {
    to: String,
    #[serde(flatten)]
    takeover: Takeover,
}

impl HostTakeover {
    /// Whether both describe the same takeover, ignoring its outcome.
    fn is_same(&self, other: &Self) -> bool {
        (&self.to, self.takeover.time) == (&other.to, other.takeover.time)
    }

    fn duplicates(&self) -> u64 {
        self.takeover.outcome.as_ref().map_or(0, |outcome| outcome.duplicates)
    }
}

/// Simulates a host or trunk failure, and waits until all its VLANs are taken over and the takeover monitors have
/// finished.
pub(super) async fn failover<W: Write>(
    client: &Client,
    given: Failover,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let initial = cluster(client).await?;
    let before = takeovers(&initial);
    let timers = initial.failover.and_then(|timers| proto::resource::failover("", &timers).ok());
    let expected = timers.unwrap_or_default().lease() * 5 / 2;
    let aim = given.aim.unwrap_or(expected);
    let (target, what) = target(given.target.as_deref());
    if !given.yes {
        confirm(&format!(
            "Simulate a failure of {what}? Its VLANs stop for up to {}.",
            outage(expected)
        ))?;
    }
    let task = format!("simulate a failure of {what}");
    let mut service = client.cluster();
    let request = DrillFailoverRequest { target };
    let answer = client.call(&task, service.drill_failover(request)).await?;
    let wanted = vids(&answer.vlans);
    let progress = Progress::start("VLANs taken over and watched");
    let converged = async {
        loop {
            let mut newer = takeovers(&cluster(client).await?);
            newer.retain(|entry| {
                entry.takeover.outcome.is_some() && !before.iter().any(|old| old.is_same(entry))
            });
            let vlans = newer.iter().filter_map(|entry| entry.takeover.vlans.clone());
            let taken = vids(&vlans.collect::<Vec<_>>()).intersection(&wanted).count();
            progress.count(taken, wanted.len() as u64);
            if taken == wanted.len() {
                return Ok::<_, Failure>(newer);
            }
            tokio::time::sleep(PERIOD).await;
        }
    };
    let converged = tokio::time::timeout(client.timeout() + expected, converged).await;
    drop(progress);
    let takeovers = converged
        .map_err(|_| client.timeout_failure("wait until all its VLANs are taken over"))??;
    let is_good = |entry: &HostTakeover| gap(&entry.takeover) <= aim && entry.duplicates() == 0;
    let good = !wanted.is_empty() && takeovers.iter().all(is_good);
    let result = DrillResult { host: answer.host, good, takeovers };
    let text = match wanted.len() {
        0 => idle(&result.host, &initial),
        count => text(&result, count, aim),
    };
    out.report(&Report { value: &result, names: vec![result.host.clone()], text })?;
    Ok(if good { Exit::Ok } else { Exit::Problems })
}

/// Parses the drill's target, and describes it for messages. `trunks/NAME` is a trunk; anything else is a host.
fn target(given: Option<&str>) -> (Option<Target>, String) {
    match given.map(|given| (given, given.strip_prefix("trunks/"))) {
        None => (None, "this host".to_owned()),
        Some((_, Some(trunk))) => (Some(Target::Trunk(trunk.to_owned())), format!("trunk {trunk}")),
        Some((host, None)) => (Some(Target::Host(host.to_owned())), format!("host {host}")),
    }
}

async fn cluster(client: &Client) -> Result<Cluster, Failure> {
    let mut service = client.cluster();
    client.call("read the cluster", service.get_cluster(GetClusterRequest {})).await
}

/// Collects the recent takeovers of all members.
fn takeovers(cluster: &Cluster) -> Vec<HostTakeover> {
    let of_member = |member: &proto::v1::ClusterMember| {
        let to = member.name.clone();
        let entry =
            move |takeover: &Takeover| HostTakeover { to: to.clone(), takeover: takeover.clone() };
        member.takeovers.iter().map(entry).collect::<Vec<_>>()
    };
    cluster.members.iter().flat_map(of_member).collect()
}

fn vids(vlans: &[VlansOfGatewayBridge]) -> BTreeSet<(&str, u32)> {
    let of_range = |range: &VidRange| range.first..=range.last;
    let of_gateway = |vlans: &'_ VlansOfGatewayBridge| {
        vlans.vids.iter().flat_map(of_range).collect::<Vec<u32>>()
    };
    let named = vlans.iter().map(|one| (one.gateway_bridge.as_str(), of_gateway(one)));
    named.flat_map(|(name, vids)| vids.into_iter().map(move |vid| (name, vid))).collect()
}

/// Formats the message for a host that forwards no VLAN, suggesting one that does.
fn idle(host: &str, cluster: &Cluster) -> String {
    let mut others = cluster.members.iter().filter(|member| member.name != host);
    let other = others.find(|member| member.forwarded_vlans.is_some_and(|vlans| vlans > 0));
    let hint = other.map_or_else(String::new, |other| {
        format!("  {0} does: `sluice drill failover {0}`\n", other.name)
    });
    format!("{host} forwards no VLAN: there was nothing to take over\n{hint}")
}

fn text(result: &DrillResult, wanted: usize, aim: Duration) -> String {
    let host = &result.host;
    let mut table =
        Table::new(&[&["GATEWAY BRIDGE", "VLANS", "FROM", "TO", "GAP"][..], &OUTCOME].concat());
    for HostTakeover { to, takeover } in &result.takeovers {
        let vlans = takeover.vlans.clone().unwrap_or_default();
        let (gap, vids) = (outage(gap(takeover)), vid_ranges(&vlans.vids));
        let cells = [vlans.gateway_bridge, vids, takeover.from.clone(), to.clone(), gap];
        table.row(cells.into_iter().chain(outcome(takeover)));
    }
    let noun = if wanted == 1 { "VLAN" } else { "VLANs" };
    let longest =
        result.takeovers.iter().map(|entry| gap(&entry.takeover)).max().unwrap_or_default();
    let verdict = if longest <= aim { "within" } else { "LONGER THAN" };
    let twice = match result.takeovers.iter().map(HostTakeover::duplicates).sum::<u64>() {
        0 => "no duplicate frames".to_owned(),
        frames => format!("DUPLICATE FRAMES: {frames}"),
    };
    format!(
        "{wanted} {noun} of {host} taken over   longest gap {}, {verdict} {}   {twice}\n  \
         the VLANs stay with their new forwarders: there is no fail-back\n\n{}",
        outage(longest),
        outage(aim),
        table.text()
    )
}
