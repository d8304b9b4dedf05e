//! `sluice wait --for ready`, and how other commands show the readiness of VLAN links.

use std::fmt::Write as _;
use std::io::Write;
use std::time::Duration;

use bridge_model::text::Escaped;
use proto::limits::WAIT_LONGEST;
use proto::v1::{LinkReadiness, WaitReadyRequest, WaitReadyResponse};
use serde::Serialize;
use tokio::time::Instant;
use tonic::Code;

use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::kind::{Kind, resource_name};
use crate::output::{Output, Progress, Report};

/// Time allowed for the daemon's last survey of the gateways, after the wait has ended.
const GRACE: Duration = Duration::from_secs(10);
/// Maximum number of links whose reason is shown after a time-out.
const SHOWN: usize = 10;

/// Output of a successful wait.
#[derive(Debug, Serialize)]
struct Reached {
    objects: Vec<String>,
    condition: &'static str,
    revision: String,
    links: Vec<LinkReadiness>,
}

/// Waits until frames pass on the named VLAN links, or on all.
pub(super) async fn wait<W: Write>(
    client: &Client,
    objects: &[(Kind, String)],
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let names: Vec<_> = objects.iter().map(|(kind, name)| resource_name(*kind, name)).collect();
    if let Some((kind, name)) = objects.iter().find(|(kind, _)| *kind != Kind::VlanLink) {
        return Err(Failure::Usage(format!(
            "{} is no VLAN link: name links such as vlanLinks/gw/100, or use --for programmed",
            resource_name(*kind, name)
        )));
    }
    let task = match &names[..] {
        [] => "wait until all VLAN links are ready".to_owned(),
        [name] => format!("wait until {name} is ready"),
        _ => format!("wait until {} VLAN links are ready", names.len()),
    };
    let (progress, began) = (Progress::start(&task), Instant::now());
    let answer = loop {
        let left = client.timeout().saturating_sub(began.elapsed());
        let answer = call(client, &task, names.clone(), left.min(WAIT_LONGEST)).await?;
        if answer.ready || left <= WAIT_LONGEST {
            break answer;
        }
    };
    drop(progress);
    if !answer.ready {
        let reasons = reasons(&answer);
        return Err(Failure::NotReached { task, limit: client.timeout(), reasons });
    }
    let (links, mut text) = (answer.links, String::new());
    for link in &links {
        let vni = link.vni.map_or_default(|vni| format!("   VNI {vni}"));
        _ = writeln!(text, "{} ready   forwarder {}{vni}", link.name, link.forwarder);
    }
    let names: Vec<_> = links.iter().map(|link| link.name.clone()).collect();
    let revision = answer.revision.to_string();
    let value = Reached { objects: names.clone(), condition: "ready", revision, links };
    out.report(&Report { value: &value, names, text })?;
    Ok(Exit::Ok)
}

async fn call(
    client: &Client,
    task: &str,
    names: Vec<String>,
    limit: Duration,
) -> Result<WaitReadyResponse, Failure> {
    let request = WaitReadyRequest { names, timeout: Some(limit.into()) };
    let mut service = client.readiness();
    let answer = tokio::time::timeout(limit + GRACE, service.wait_ready(request)).await;
    let answer = answer.map_err(|_| client.timeout_failure(task))?;
    answer.map(tonic::Response::into_inner).map_err(|status| {
        let is_old = status.code() == Code::Unimplemented;
        let failure = Failure::Api { task: task.to_owned(), status: status.into() };
        if is_old {
            failure.advise("ask a member that runs release 0.3.0 or later")
        } else {
            failure
        }
    })
}

/// Formats one line for each of the first links that are not ready.
fn reasons(answer: &WaitReadyResponse) -> Vec<String> {
    let waiting = answer.links.iter().filter(|link| !link.ready).take(SHOWN);
    let mut lines: Vec<_> =
        waiting.map(|link| format!("{}: {}", link.name, Escaped(&fault(link)))).collect();
    let count = answer.total_count.saturating_sub(answer.ready_count) as usize;
    if count > lines.len() {
        lines.push(format!("and {} more links", count - lines.len()));
    }
    lines
}

/// Formats why a link is not ready.
pub(super) fn fault(link: &LinkReadiness) -> String {
    format!("{}: {}", link.reason, link.message)
}

/// Formats the cells READY, FORWARDER and VNI. They are empty if the daemon is older than release 0.3.0.
pub(super) fn cells(link: Option<&LinkReadiness>) -> [String; 3] {
    let Some(link) = link else { return Default::default() };
    let ready = if link.ready { "yes".to_owned() } else { format!("no: {}", link.reason) };
    [ready, link.forwarder.clone(), link.vni.map_or_default(|vni| vni.to_string())]
}
