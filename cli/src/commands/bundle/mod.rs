//! `sluice support-bundle`: collects state, configuration and logs into one archive.
//!
//! Secrets are kept out in two ways. `plan` lists everything that is read, and includes no key or store. `redact` scans
//! all text for secrets that were pasted into it by mistake.

mod archive;
mod control_plane;
mod fetch;
mod plan;
mod redact;

use std::fmt::Write as _;
use std::io::{self, IsTerminal as _, Write};
use std::path::Path;
use std::time::SystemTime;

use bridge_model::text::AndMore;
use proto::v1::GetStatusRequest;
use serde::Serialize;
use time::OffsetDateTime;
use tonic::Code;

use self::archive::{Archive, Destination};
use self::fetch::Fetcher;
use self::plan::{Daemon, Part, Source};
use crate::args::{Global, SupportBundle};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Format, Output, Progress, Report, Table, byte_size};

/// One row of the bundle's table of contents.
#[derive(Debug, Serialize)]
struct Entry {
    name: String,
    /// The command or file that the part comes from.
    source: String,
    included: bool,
    /// Number of secrets removed from the part.
    redactions: usize,
    /// The reason why the part is missing or truncated, or its program's warning.
    note: String,
}

#[derive(Debug, Serialize)]
struct Written {
    file: String,
    octets: String,
    contents: Vec<Entry>,
}

/// Writes the bundle. An unavailable part is listed as missing and does not fail the command.
pub(super) async fn run<W: Write>(
    global: &Global,
    given: &SupportBundle,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let to_stdout = given.file.as_deref() == Some(Path::new("-"));
    if to_stdout && io::stdout().is_terminal() {
        let why = "the bundle is not written to a terminal: redirect stdout, or name a file";
        return Err(Failure::Usage(why.to_owned()));
    }
    for path in given.config.iter().chain(&given.log) {
        if !path.exists() {
            let message = format!("{} does not exist: check --config and --log", path.display());
            return Err(Failure::NotFound { message });
        }
    }
    let progress = Progress::start("ask the daemon");
    let daemon = probe_daemon(global).await?;
    #[expect(clippy::disallowed_methods, reason = "a bundle is named after the wall clock")]
    let now = OffsetDateTime::from(SystemTime::now());
    let name = name(&daemon, now);
    let parts = plan::parts(&daemon, given);
    let fetcher = Fetcher::new(global, &daemon);
    if to_stdout {
        let archive = Archive::new(io::stdout(), &name, now);
        fill(archive, &parts, fetcher, &progress).map_err(Failure::Output)?;
        return Ok(Exit::Ok);
    }
    let path = match &given.file {
        Some(file) if !file.is_dir() => file.clone(),
        folder => folder.clone().unwrap_or_default().join(format!("{name}.tar.gz")),
    };
    let destination = Destination::create(&path)?;
    let failed = |source| Failure::Write { path: path.clone(), source };
    let archive = Archive::new(destination.file(), &name, now);
    let contents = fill(archive, &parts, fetcher, &progress).map_err(failed)?;
    let len = destination.finish().map_err(failed)?;
    drop(progress);
    let file = path.display().to_string();
    let text = text(&contents, &format!("{file} ({})", byte_size(len)), out.format);
    let written = Written { file: file.clone(), octets: len.to_string(), contents };
    out.report(&Report { value: &written, names: vec![file], text })?;
    Ok(Exit::Ok)
}

/// Connects to the daemon and reads its status. Fails only on a usage error.
async fn probe_daemon(global: &Global) -> Result<Daemon, Failure> {
    let client = match Client::connect(&global.access, global.timeout).await {
        Ok(client) => client,
        Err(failure) if failure.exit() == Exit::Usage => return Err(failure),
        Err(failure) => {
            let why = failure.to_string().lines().next().unwrap_or_default().to_owned();
            let endpoint = global.access.endpoints.clone();
            return Ok(Daemon { endpoint, connect_error: Some(why), ..Daemon::default() });
        }
    };
    let mut state = client.state();
    let status = client.call("read the status", state.get_status(GetStatusRequest {})).await;
    let is_witness =
        matches!(&status, Err(Failure::Api { status, .. }) if status.code() == Code::Unimplemented);
    Ok(Daemon { endpoint: client.endpoint, connect_error: None, status: status.ok(), is_witness })
}

/// Returns the bundle's name, such as `sluice-support-gw-a-20261121T204812Z`.
fn name(daemon: &Daemon, now: OffsetDateTime) -> String {
    let mut host = match &daemon.status {
        Some(status) => status.host.clone(),
        None => std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default(),
    };
    host.retain(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    let (hour, minute, second) = now.to_hms();
    let date = now.date().to_string().replace('-', "");
    format!("sluice-support-{host}-{date}T{hour:02}{minute:02}{second:02}Z")
}

/// Adds every available part, then the table of contents.
fn fill(
    mut archive: Archive<impl Write>,
    parts: &[Part],
    mut fetcher: Fetcher<'_>,
    progress: &Progress,
) -> io::Result<Vec<Entry>> {
    let mut contents = Vec::new();
    for Part { name, source } in parts {
        progress.count(contents.len(), parts.len() as u64);
        progress.set_message(name);
        let fetched = fetcher.fetch(source);
        let redactions = match (&fetched.text, source) {
            (Some(text), Source::Frr(_)) => {
                let redacted = redact::frr_secrets(text);
                redacted.count + archive.add(name, &redacted.text)?
            }
            (Some(text), _) => archive.add(name, text)?,
            (None, _) => 0,
        };
        contents.push(Entry {
            name: name.clone(),
            source: source.to_string(),
            included: fetched.text.is_some(),
            redactions,
            note: redact::secrets(&fetched.note).text,
        });
    }
    let version = env!("CARGO_PKG_VERSION");
    let list = format!("Support bundle, made by sluice {version}\n\n{}", table(&contents).text());
    archive.add("contents.txt", &list)?;
    archive.finish()?;
    Ok(contents)
}

fn table(contents: &[Entry]) -> Table {
    let mut table = Table::new(&["FILE", "STATE", "REDACTED", "SOURCE", "NOTE"]).right(&[2]);
    for Entry { name, source, included, redactions, note } in contents {
        let state = if *included { "included" } else { "missing" }.to_owned();
        table.row([name.clone(), state, redactions.to_string(), source.clone(), note.clone()]);
    }
    table
}

/// Formats the summary: one line per run of parts with the same note. With `-o wide`, lists every part instead.
fn text(contents: &[Entry], file: &str, format: Format) -> String {
    let mut text = String::new();
    if format == Format::Wide {
        text = table(contents).text();
    } else {
        let alike = |a: &Entry, b: &Entry| a.note == b.note && a.included == b.included;
        for group in contents.chunk_by(alike).filter(|group| !group[0].note.is_empty()) {
            let Entry { name, included, note, .. } = &group[0];
            let state = if *included { "note" } else { "missing" };
            _ = writeln!(text, "{state}: {name}{}: {note}", AndMore(group.len() - 1));
        }
    }
    let included = contents.iter().filter(|entry| entry.included).count();
    let redactions: usize = contents.iter().map(|entry| entry.redactions).sum();
    _ = writeln!(
        text,
        "wrote {file}   {included} of {} parts   {redactions} redacted\n  \
         it has no keys or tokens, but names, addresses and logs: look before you share it",
        contents.len()
    );
    text
}
