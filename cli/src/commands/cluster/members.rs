//! Cluster membership commands: `status`, `init`, `join`, `remove`, `transfer-leader`.

use std::fmt::Write as _;
use std::io::Write;

use bridge_model::text::Readable;
use proto::v1::cluster::Health;
use proto::v1::resource::Spec;
use proto::v1::{
    AdminState, Cluster, ClusterMember, GetClusterRequest, InitClusterRequest, JoinClusterRequest,
    MemberRole, RemoveMemberRequest, Resource, TransferLeaderRequest,
};

use super::super::confirm::confirm;
use super::super::get;
use super::super::status::site_line;
use crate::args::ClusterJoin;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::kind::Kind;
use crate::output::{Colour, Format, Output, Report, Table, Tone, enum_word, span, yes_no};

/// Shows members and leader; exit code 12 if something is missing.
pub(super) async fn status<W: Write>(
    client: &Client,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut service = client.cluster();
    let answer = client.call("read the cluster", service.get_cluster(GetClusterRequest {})).await?;
    let names = answer.members.iter().map(|member| member.name.clone()).collect();
    let text = text(&answer, out.colour, out.format == Format::Wide);
    out.report(&Report { value: &answer, names, text })?;
    Ok(if answer.health() == Health::Ok { Exit::Ok } else { Exit::Problems })
}

fn text(cluster: &Cluster, colour: Colour, wide: bool) -> String {
    let (name, tone) = match cluster.health() {
        Health::Ok => ("OK", Tone::Good),
        Health::Degraded => ("DEGRADED", Tone::Warning),
        Health::Failed => ("FAILED", Tone::Bad),
        Health::Unavailable | Health::Unspecified => ("UNAVAILABLE", Tone::Bad),
    };
    let leader = match (cluster.leader.as_str(), cluster.leaderless.as_ref()) {
        ("", since @ Some(_)) => format!("no leader for {}", span(since)),
        ("", None) => "no leader".to_owned(),
        (leader, _) => format!("leader {leader}"),
    };
    let mut text = format!(
        "{}   cluster {}   {leader}   term {}   revision {}   {}\n",
        colour.paint(tone, name),
        cluster.cluster_id.get(..8).unwrap_or(&cluster.cluster_id),
        cluster.term,
        cluster.revision,
        votes(cluster)
    );
    text.push_str(&site_line(cluster.vlans.as_ref(), colour));
    for note in &cluster.notes {
        _ = writeln!(text, "  {note}");
    }
    text.push('\n');
    text.push_str(&table(cluster, wide).text());
    _ = writeln!(text, "\n{}", log_version(cluster));
    if let Some(Ok(timers)) = cluster.failover.map(|timers| proto::resource::failover("", &timers))
    {
        _ = writeln!(
            text,
            "fail-over timers in force: heartbeat {timers}, lease {}",
            Readable(timers.lease())
        );
    }
    text
}

/// The log version in use, and the newer one that some or all members support.
fn log_version(cluster: &Cluster) -> String {
    // Release 0.1.0 reports no log version, which means version 1.
    let in_use = cluster.log_version.max(1);
    let supported = cluster.members.iter().map(|member| member.supported_log_version);
    let Some(newest) = supported.max().filter(|newest| *newest > in_use) else {
        return format!("log version {in_use} in use");
    };
    let lacks =
        |member: &&ClusterMember| member.supported_log_version < newest || !member.reachable;
    let waiting: Vec<_> = cluster.members.iter().filter(lacks).map(|m| m.name.as_str()).collect();
    if waiting.is_empty() {
        format!("log version {in_use} in use; {newest} starts with the first change that needs it")
    } else {
        let waiting = waiting.join(", ");
        format!("log version {in_use} in use; {newest} is optional, and is waiting for {waiting}")
    }
}

/// Summarises the voters: how many there are, how many are reachable, and how many may fail.
fn votes(cluster: &Cluster) -> String {
    let voters = || cluster.members.iter().filter(|member| member.voter);
    let reachable = voters().filter(|member| member.reachable).count();
    let (count, more) = (voters().count(), cluster.tolerated_failures);
    if reachable == count {
        format!("{count} of {} members vote, {more} may fail", cluster.members.len())
    } else if reachable > count / 2 {
        format!("{reachable} of {count} voters answer, {more} more may fail")
    } else {
        format!("{reachable} of {count} voters answer: no majority")
    }
}

fn table(cluster: &Cluster, wide: bool) -> Table {
    let mut headings =
        vec!["MEMBER", "ROLE", "VOTES", "LEADER", "REACHED", "PROGRAMMED", "LAST HEARD", "VLANS"];
    if wide {
        headings.extend(["ADDRESS", "ID", "LOG", "MACS"]);
    }
    headings.push("VERSION");
    let mut table = Table::new(&headings).right(&[5, 6, 10, 11]);
    for member in &cluster.members {
        table.row(cells(member, &cluster.member, wide));
    }
    table
}

fn cells(member: &ClusterMember, here: &str, wide: bool) -> Vec<String> {
    let is_here = member.name == here;
    let mut cells = vec![
        member.name.clone(),
        role(member.role()),
        yes_no(member.voter).to_owned(),
        yes_no(member.leader).to_owned(),
        if is_here { "here".to_owned() } else { yes_no(member.reachable).to_owned() },
        member.programmed_revision.map_or_else(String::new, |revision| revision.to_string()),
        member.last_heard.as_ref().map_or_else(String::new, |reachable| span(Some(reachable))),
        vlans(member),
    ];
    if wide {
        cells.extend([
            [std::slice::from_ref(&member.address), &member.further_addresses].concat().join(","),
            member.id.clone(),
            member.matched_index.map_or_else(String::new, |index| index.to_string()),
            member.announced_macs.to_string(),
        ]);
    }
    cells.push(member.version.clone());
    cells
}

/// Formats the number of fail-over VLANs that the member forwards, and its drain state.
fn vlans(member: &ClusterMember) -> String {
    match (&member.drain, member.forwarded_vlans) {
        (Some(_), None | Some(0)) => "drained".to_owned(),
        (Some(_), Some(count)) => format!("{count}, draining"),
        (None, count) => count.map_or_else(String::new, |count| count.to_string()),
    }
}

fn role(role: MemberRole) -> String {
    enum_word(role.as_str_name(), "MEMBER_ROLE_")
}

/// Formats the response's notes, one per line.
fn notes(notes: &[String]) -> String {
    notes.iter().fold(String::new(), |text, note| text + "  " + note + "\n")
}

/// Prepares this host for other hosts to join.
pub(super) async fn init<W: Write>(client: &Client, out: &mut Output<W>) -> Result<Exit, Failure> {
    let mut service = client.cluster();
    let request = service.init_cluster(InitClusterRequest {});
    let answer = client.call("initialise the cluster", request).await?;
    let did = if answer.already { "was already set up" } else { "is ready" };
    let text = format!(
        "cluster {} {did} for hosts to join at {}\n  \
         next: `sluice cluster token --join gateway` here, then `sluice cluster join TOKEN` on the \
         other host\n",
        answer.cluster_id, answer.address
    );
    out.report(&Report { value: &answer, names: vec![answer.cluster_id.clone()], text })?;
    Ok(Exit::Ok)
}

/// Joins this host to another cluster.
pub(super) async fn join<W: Write>(
    client: &Client,
    given: ClusterJoin,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut service = client.cluster();
    let request = JoinClusterRequest {
        token: super::secrets::read_token(&given.token)?,
        address: given.address.unwrap_or_default(),
        discard_site: given.discard_site,
    };
    let answer = client.call("join the cluster", service.join_cluster(request)).await?;
    let votes = if answer.voter { "votes" } else { "does not vote" };
    let text = format!(
        "joined cluster {} as member {}; this host {votes}\n{}",
        answer.cluster_id,
        answer.id,
        notes(&answer.notes)
    );
    out.report(&Report { value: &answer, names: vec![answer.id.clone()], text })?;
    Ok(Exit::Ok)
}

/// Removes a member permanently. Asks first if that would disable fail-over after a crash.
pub(super) async fn remove<W: Write>(
    client: &Client,
    name: String,
    yes: bool,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut service = client.cluster();
    if !yes {
        let cluster = client.call("read the cluster", service.get_cluster(GetClusterRequest {}));
        if is_required_arbiter(&cluster.await?, &name) {
            confirm(&format!(
                "Remove {name}? That leaves fewer than {ARBITERS_MIN} arbiters, so a crashed gateway is no longer replaced."
            ))?;
        }
    }
    let request = RemoveMemberRequest { name: name.clone() };
    let task = format!("remove {name} from the cluster");
    let answer = client.call(&task, service.remove_member(request)).await?;
    let mut trunks = trunks_of(client, &name).await;
    let left = if trunks.is_empty() {
        String::new()
    } else {
        trunks.push(format!("hosts/{name}"));
        format!(
            "  still in the site: {}; keep them if a new {name} will join, and delete them if \
             not. `sluice status` lists the VLANs that wait for this host\n",
            trunks.join(", ")
        )
    };
    let text = format!("{name} is no longer a member\n{}{left}", notes(&answer.notes));
    out.report(&Report { value: &answer, names: vec![name], text })?;
    Ok(Exit::Ok)
}

/// Number of arbiters needed for fail-over between hosts.
const ARBITERS_MIN: usize = 3;

/// Whether removing this member would leave too few arbiters for fail-over.
fn is_required_arbiter(cluster: &Cluster, name: &str) -> bool {
    let may_vote = |member: &&ClusterMember| member.role() != MemberRole::Host;
    let arbiters = cluster.members.iter().filter(may_vote);
    arbiters.clone().count() == ARBITERS_MIN
        && arbiters.into_iter().any(|member| member.name == name)
}

/// Returns the enabled trunks bound to `host`, or none if the site cannot be read.
async fn trunks_of(client: &Client, host: &str) -> Vec<String> {
    let is_bound = |resource: &Resource| match &resource.spec {
        Some(Spec::Trunk(trunk)) => trunk.host == host && trunk.admin() != AdminState::Down,
        _ => false,
    };
    let site = get::list(client, Kind::Trunk).await.unwrap_or_default();
    site.resources.into_iter().filter(is_bound).map(|trunk| trunk.name).collect()
}

/// Hands the leadership to another voter.
pub(super) async fn transfer<W: Write>(
    client: &Client,
    to: Option<String>,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut service = client.cluster();
    let request = TransferLeaderRequest { to: to.unwrap_or_default() };
    let task = "transfer the leadership";
    let answer = client.call(task, service.transfer_leader(request)).await?;
    let text = format!("{} leads\n", answer.leader);
    out.report(&Report { value: &answer, names: vec![answer.leader.clone()], text })?;
    Ok(Exit::Ok)
}
