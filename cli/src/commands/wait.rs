//! `sluice wait`: a barrier for scripts and orchestrators.

use std::fmt::Write as _;
use std::io::Write;
use std::time::Duration;

use bridge_model::text::Escaped;
use proto::v1::{ClusterMember, GetStatusRequest, HostProgress, MemberRole, Status};
use serde::Serialize;

use super::{get, ready};
use crate::args::{Condition, Target, Wait};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::kind::{Kind, resource_name};
use crate::output::{Output, Progress, Report, span};

/// Poll interval: short enough to feel immediate, and long compared with the cost of a request.
const PERIOD: Duration = Duration::from_millis(50);

/// Output of a successful `wait`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Reached {
    /// Resource names, or `site`.
    objects: Vec<String>,
    condition: &'static str,
    /// The revision that is programmed.
    revision: String,
}

/// Waits until every worker of every host runs the objects, or the whole site, or until VLAN links are ready.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: Wait,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let objects = given
        .objects
        .into_iter()
        .map(|Target { kind, name }| match name {
            Some(name) => Ok((kind, name)),
            None => Err(Failure::Usage(format!(
                "the name is missing: write {}/NAME, or nothing for the whole site",
                kind.collection()
            ))),
        })
        .collect::<Result<Vec<_>, _>>()?;
    if given.condition == Condition::Ready {
        return ready::wait(client, &objects, out).await;
    }
    let mut names: Vec<String> =
        objects.iter().map(|(kind, name)| resource_name(*kind, name)).collect();
    if names.is_empty() {
        names.push("site".to_owned());
    }
    let task = format!("wait until {} is programmed", names.join(", "));
    let progress = Progress::start(&task);
    let mut behind = Vec::new();
    let reached = tokio::time::timeout(client.timeout(), async {
        if objects.is_empty() {
            return site(client, &mut behind, &progress).await;
        }
        let mut revision = 0;
        for (done, (kind, name)) in objects.into_iter().enumerate() {
            progress.count(done, names.len() as u64);
            revision = object(client, kind, &name, &mut behind).await?.max(revision);
        }
        Ok(revision)
    });
    let revision = match reached.await {
        Ok(revision) => revision?,
        Err(_) if behind.is_empty() => return Err(client.timeout_failure(&task)),
        Err(_) => {
            let reasons = reasons(&behind);
            return Err(Failure::NotReached { task, limit: client.timeout(), reasons });
        }
    };
    drop(progress);
    let text = names.iter().fold(String::new(), |mut text, name| {
        _ = writeln!(text, "{name} programmed   revision {revision}");
        text
    });
    let revision = revision.to_string();
    let value = Reached { objects: names.clone(), condition: "programmed", revision };
    out.report(&Report { value: &value, names, text })?;
    Ok(Exit::Ok)
}

/// Waits for one object. `behind` is updated with the hosts that have not programmed it yet.
async fn object(
    client: &Client,
    kind: Kind,
    name: &str,
    behind: &mut Vec<HostProgress>,
) -> Result<u64, Failure> {
    loop {
        let status = get::fetch(client, kind, name).await?.status.unwrap_or_default();
        if status.programmed && !status.reconciling {
            behind.clear();
            return Ok(status.revision);
        }
        // The connected host must run the newest revision, regardless of when the object last changed.
        let lacks = |host: &HostProgress| {
            !host.programmed || !status.programmed && host.applied_revision < status.revision
        };
        *behind = status.hosts.iter().filter(|host| lacks(host)).cloned().collect();
        tokio::time::sleep(PERIOD).await;
    }
}

/// Waits until all hosts run the site's newest revision. As in [`object`], `behind` is updated with the hosts that lag.
async fn site(
    client: &Client,
    behind: &mut Vec<HostProgress>,
    progress: &Progress,
) -> Result<u64, Failure> {
    loop {
        let mut state = client.state();
        let status = client.call("read the status", state.get_status(GetStatusRequest {})).await?;
        let cluster = client.known_cluster("read the cluster").await?;
        // Use the cluster's revision if it is newer: a host that refuses a revision reports the older one that it still
        // runs.
        let wanted = cluster.revision.max(status.revision);
        *behind = hosts_behind(&status, &cluster.members, wanted);
        if behind.is_empty() {
            return Ok(wanted);
        }
        let hosts = cluster.members.iter().filter(|member| member.role() != MemberRole::Witness);
        let hosts = hosts.count().max(behind.len());
        let names: Vec<_> = behind.iter().map(|host| host.host.as_str()).collect();
        progress.count(hosts - behind.len(), hosts as u64);
        progress
            .set_message(&format!("hosts run revision {wanted}; waiting for {}", names.join(", ")));
        tokio::time::sleep(PERIOD).await;
    }
}

/// The hosts that do not run revision `wanted` yet.
fn hosts_behind(here: &Status, members: &[ClusterMember], wanted: u64) -> Vec<HostProgress> {
    let refusal = |reason: &str, object: &str| {
        let found = here.conditions.iter().find(|c| c.reason == reason && c.object == object);
        found.map_or_default(|condition| condition.message.clone())
    };
    let own = HostProgress {
        host: here.host.clone(),
        applied_revision: here.applied_revision,
        programmed: here.applied_revision >= wanted,
        last_heard: None,
        refusal: refusal("REVISION_REFUSED", "host"),
    };
    let others = members.iter().filter(|m| m.role() != MemberRole::Witness && m.name != here.host);
    let others = others.map(|member| HostProgress {
        host: member.name.clone(),
        applied_revision: member.programmed_revision.unwrap_or_default(),
        programmed: member.programmed_revision.is_some_and(|revision| revision >= wanted),
        last_heard: member.last_heard,
        refusal: refusal("MEMBER_REFUSES", &format!("members/{}", member.name)),
    });
    // A host that applied only part of a revision still reports that revision's number.
    let is_partial = |host: &HostProgress| {
        host.refusal.contains(&format!("revision {}:", host.applied_revision))
    };
    let behind =
        [own].into_iter().chain(others).filter(|host| !host.programmed || is_partial(host));
    behind.map(|host| HostProgress { programmed: false, ..host }).collect()
}

/// Formats one line for each lagging host, up to ten. Hosts that refuse the revision come first.
fn reasons(behind: &[HostProgress]) -> Vec<String> {
    const SHOWN: usize = 10;
    let mut hosts: Vec<_> = behind.iter().collect();
    hosts.sort_by_key(|host| host.refusal.is_empty());
    let line = |host: &&HostProgress| {
        let why = match (host.refusal.as_str(), &host.last_heard) {
            ("", None) => String::new(),
            ("", Some(heard)) => format!(", last heard {} ago", span(Some(heard))),
            (refusal, _) => format!(", not the whole site: {}", Escaped(refusal)),
        };
        format!("{} runs revision {}{why}", host.host, host.applied_revision)
    };
    let more = (hosts.len() > SHOWN).then(|| format!("and {} more hosts", hosts.len() - SHOWN));
    hosts.iter().take(SHOWN).map(line).chain(more).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partially_applied_revision_does_not_count_as_programmed() {
        let condition = proto::v1::Condition {
            reason: "REVISION_REFUSED".to_owned(),
            object: "host".to_owned(),
            message: "revision 5: the host runs all but bridges/t7".to_owned(),
            ..Default::default()
        };
        let status =
            Status { applied_revision: 5, conditions: vec![condition], ..Status::default() };

        assert_eq!(hosts_behind(&status, &[], 5).len(), 1);
    }

    #[test]
    fn refusing_host_and_reason_are_reported_on_every_host() {
        let member = |name: &str, revision| ClusterMember {
            name: name.to_owned(),
            programmed_revision: Some(revision),
            ..ClusterMember::default()
        };
        let members = [member("a", 5), member("b", 4)];
        for (host, runs, reason, object) in
            [("a", 5, "MEMBER_REFUSES", "members/b"), ("b", 4, "REVISION_REFUSED", "host")]
        {
            let condition = proto::v1::Condition {
                reason: reason.to_owned(),
                object: object.to_owned(),
                message: "too many bridges".to_owned(),
                ..Default::default()
            };
            let status = Status {
                host: host.to_owned(),
                revision: runs,
                applied_revision: runs,
                conditions: vec![condition],
                ..Status::default()
            };

            assert_eq!(
                reasons(&hosts_behind(&status, &members, 5)),
                ["b runs revision 4, not the whole site: too many bridges"]
            );
            assert_eq!(hosts_behind(&status, &members, 4), []);
        }
    }
}
