//! `--host` and `--all-hosts`: runs a read-only command against this host, another host, or all hosts.

use std::collections::HashSet;
use std::fmt::Write as _;
use std::io::Write;

use futures_util::StreamExt as _;
use serde::Serialize;

use crate::args::Hosts;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Colour, Output, Report, Table, Tone};

/// Number of hosts queried concurrently: half of a daemon's limit on relayed calls.
const CONCURRENCY: usize = 16;

/// Placeholder for the result of a host that did not respond.
pub(super) const NO_ANSWER: &str = "no answer";

/// A command's result for one host.
#[derive(Debug)]
pub(super) struct View<T> {
    /// The value for JSON and YAML output.
    pub(super) value: T,
    /// The names for `-o name`.
    pub(super) names: Vec<String>,
    /// The text output.
    pub(super) body: Body,
    /// The exit code for this host.
    pub(super) exit: Exit,
}

/// The text of a [`View`].
#[derive(Debug)]
pub(super) enum Body {
    /// A table. Tables of several hosts are merged into one, with the host in the first column.
    Table(Table),
    /// Free text. With several hosts, each host's text gets its own section.
    Text(String),
}

impl Body {
    fn text(&self, colour: Colour) -> String {
        match self {
            Self::Table(table) => table.painted(colour),
            Self::Text(text) => text.clone(),
        }
    }
}

/// The result of querying one host.
#[derive(Debug)]
pub(super) struct HostResult<T> {
    pub(super) host: String,
    pub(super) result: Result<T, Failure>,
}

/// Queries all forwarding hosts concurrently, and returns the results sorted by host name.
pub(super) async fn query_all<T>(
    client: &Client,
    read: impl AsyncFn(&Client) -> Result<T, Failure>,
) -> Result<Vec<HostResult<T>>, Failure> {
    let read = &read;
    let asked = client.hosts().await?.into_iter().map(|host| async move {
        let result = match client.for_host(&host) {
            Ok(client) => read(&client).await,
            Err(failure) => Err(failure),
        };
        HostResult { host, result }
    });
    let mut answers: Vec<_> =
        futures_util::stream::iter(asked).buffer_unordered(CONCURRENCY).collect().await;
    answers.sort_by(|a, b| a.host.cmp(&b.host));
    Ok(answers)
}

/// Runs `read` on the hosts selected on the command line, and prints the results.
pub(super) async fn show<T: Serialize, W: Write>(
    client: &Client,
    hosts: &Hosts,
    out: &mut Output<W>,
    read: impl AsyncFn(&Client) -> Result<View<T>, Failure>,
) -> Result<Exit, Failure> {
    if hosts.all_hosts {
        let answers = skip_not_found(query_all(client, read).await?)?;
        let text = merge_text(&answers, out.colour);
        return report_all(&answers, text, out);
    }
    let view = match &hosts.host {
        Some(host) => read(&client.for_host(host)?).await?,
        None => read(client).await?,
    };
    let text = view.body.text(out.colour);
    out.report(&Report { value: &view.value, names: view.names, text })?;
    Ok(view.exit)
}

/// Drops the hosts that lack the port or bridge named by a filter. Fails only if all hosts lack it.
pub(super) fn skip_not_found<T>(
    answers: Vec<HostResult<T>>,
) -> Result<Vec<HostResult<T>>, Failure> {
    let (lacking, concerned): (Vec<_>, Vec<_>) = answers.into_iter().partition(|answer| {
        answer.result.as_ref().is_err_and(|failure| failure.exit() == Exit::NotFound)
    });
    match lacking.into_iter().find_map(|answer| answer.result.err()) {
        Some(failure) if concerned.is_empty() => Err(Failure::NotFound {
            message: format!("not found on any host: {}", failure.brief()),
        }),
        _ => Ok(concerned),
    }
}

/// Merges the hosts' output into one table if they returned tables, and otherwise into one section per host.
fn merge_text<T>(answers: &[HostResult<View<T>>], colour: Colour) -> String {
    let bodies =
        || answers.iter().map(|one| (&one.host, one.result.as_ref().ok().map(|view| &view.body)));
    if let Some(Body::Table(first)) = bodies().find_map(|(_, body)| body) {
        let mut all = first.with_leading_column("HOST");
        for (host, body) in bodies() {
            match body {
                Some(Body::Table(table)) => all.append(host, table),
                Some(Body::Text(_)) | None => all.row([host.clone(), NO_ANSWER.to_owned()]),
            }
        }
        return all.marking(&[NO_ANSWER]).painted(colour);
    }
    let mut text = String::new();
    for (host, body) in bodies() {
        let gap = if text.is_empty() { "" } else { "\n" };
        let missing = || colour.paint(Tone::Bad, NO_ANSWER) + "\n";
        let body = body.map_or_else(missing, |body| body.text(colour));
        _ = write!(text, "{gap}== {host} ==\n{body}");
    }
    text
}

/// JSON and YAML output of `--all-hosts`.
#[derive(Debug, Serialize)]
struct All<'a, T> {
    hosts: Vec<Entry<'a, T>>,
}

#[derive(Debug, Serialize)]
struct Entry<'a, T> {
    host: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    result: Option<&'a T>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Unanswered>,
}

#[derive(Debug, Serialize)]
struct Unanswered {
    /// The API's error reason; empty if the error did not come from the daemon.
    reason: &'static str,
    message: String,
}

impl From<&Failure> for Unanswered {
    fn from(failure: &Failure) -> Self {
        let reason = failure.reason().map_or("", proto::v1::ErrorReason::word);
        Self { reason, message: failure.brief() }
    }
}

/// Prints the results of all hosts. A host that failed determines the exit code, because the output is incomplete.
pub(super) fn report_all<T: Serialize, W: Write>(
    answers: &[HostResult<View<T>>],
    text: String,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let entries = answers.iter().map(|HostResult { host, result }| Entry {
        host,
        result: result.as_ref().ok().map(|view| &view.value),
        error: result.as_ref().err().map(Unanswered::from),
    });
    let views = || answers.iter().filter_map(|answer| answer.result.as_ref().ok());
    let mut seen = HashSet::new();
    let names = views().flat_map(|view| &view.names).filter(|name| seen.insert(*name));
    let names = names.cloned().collect();
    out.report(&Report { value: &All { hosts: entries.collect() }, names, text })?;
    let failed = || answers.iter().filter_map(|one| Some((&one.host, one.result.as_ref().err()?)));
    if let Some((_, first)) = failed().next() {
        let reasons = failed().map(|(host, failure)| format!("{host}: {}", failure.brief()));
        let (asked, exit) = (answers.len(), first.exit());
        return Err(Failure::Unanswered { reasons: reasons.collect(), asked, exit });
    }
    Ok(views().map(|view| view.exit).find(|exit| *exit != Exit::Ok).unwrap_or(Exit::Ok))
}

#[cfg(test)]
mod tests;
