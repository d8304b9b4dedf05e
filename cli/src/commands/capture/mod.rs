//! `sluice capture`: captures a host's frames as pcapng or as one text line per frame.

mod pcapng;
mod sink;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

use proto::failure::Failure as ApiFailure;
use proto::resource;
use proto::v1::capture_response::End as WireEnd;
use proto::v1::{CaptureRequest, CaptureResponse, TrafficDirection};
use serde::Serialize;
use tokio::signal::unix::{SignalKind, signal};
use tonic::Streaming;

use self::sink::Sink;
use super::port_host;
use crate::args::Capture;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Colour, Output, Report, duration, escaped_lines, grouped};

const TASK: &str = "capture";
/// Time to keep reading after a signal, since the last frames are often the ones the user waited for.
const GRACE: Duration = Duration::from_millis(250);

/// The reason why a capture ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Count,
    Time,
    Size,
    Signal,
    ReaderGone,
    Removed,
    Stopping,
}

impl End {
    const fn of(end: WireEnd) -> Option<Self> {
        match end {
            WireEnd::Unspecified => None,
            WireEnd::Count => Some(Self::Count),
            WireEnd::Time => Some(Self::Time),
            WireEnd::Removed => Some(Self::Removed),
            WireEnd::Stopping => Some(Self::Stopping),
        }
    }

    /// Returns the machine-readable name and the human-readable explanation.
    const fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Count => ("count", "--count was reached"),
            Self::Time => ("time", "the time of --for is over"),
            Self::Size => ("size", "--size was reached"),
            Self::Signal => ("signal", "it was interrupted"),
            Self::ReaderGone => ("readerGone", "the reader closed the pipe"),
            Self::Removed => ("removed", "a port, interface or bridge of it was removed"),
            Self::Stopping => ("stopping", "the daemon is stopping"),
        }
    }
}

/// Running counts of a capture.
#[derive(Debug, Default)]
struct Counts {
    frames: u64,
    /// Missed frames per port.
    missed: BTreeMap<String, u64>,
}

/// The result of a capture into a file.
#[derive(Debug, Serialize)]
struct Summary {
    file: String,
    frames: String,
    missed: String,
    end: &'static str,
}

/// Captures until a limit, a signal or the daemon ends the capture.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &Capture,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    sink::refuse_terminal(given)?;
    let mut messages = start(client, given).await?;
    let first = next(client, &mut messages, client.timeout()).await?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(Failure::Runtime)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(Failure::Runtime)?;
    let hang_up = (!ignores_hang_up()).then(|| signal(SignalKind::hangup()));
    let mut hang_up = hang_up.transpose().map_err(Failure::Runtime)?;
    let mut sink = Sink::open(given, &first.host, out)?;
    print_stderr(&format!("capturing on {} for at most {}", first.host, duration(given.duration)));

    let mut totals = Counts::default();
    let signalled = async {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            Some(()) = async { hang_up.as_mut()?.recv().await } => {}
        }
        tokio::time::sleep(GRACE).await;
    };
    let end = tokio::select! {
        end = copy(client, first, messages, given.duration, &mut sink, &mut totals) => end,
        () = signalled => Ok(End::Signal),
    };
    // Write the statistics even if the capture failed.
    let closed = sink.close(&totals.missed);
    let end = end?;
    closed?;
    report(given, &totals, end, out)?;
    Ok(Exit::Ok)
}

/// Whether this process was started to outlive its terminal, as by `nohup`. A handler of SIGHUP would undo that.
fn ignores_hang_up() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // The mask is hexadecimal, and its lowest bit is SIGHUP.
    mask.and_then(|mask| mask.chars().last()?.to_digit(16)).is_some_and(|bits| bits & 1 == 1)
}

/// Starts the capture on the host that `--host` names, or else on the one that has the ports.
async fn start(client: &Client, given: &Capture) -> Result<Streaming<CaptureResponse>, Failure> {
    let host = match &given.host {
        Some(host) => host.clone(),
        None => match client.call(TASK, client.capture().capture(request(given))).await {
            Ok(messages) => return Ok(messages),
            Err(failure) => port_host::redirect(client, &given.port, failure).await?,
        },
    };
    let client = client.for_host(&host)?;
    client.call(TASK, client.capture().capture(request(given))).await
}

fn request(given: &Capture) -> CaptureRequest {
    let any = given.drops.then(|| "any".to_owned());
    CaptureRequest {
        ports: given.port.clone(),
        interfaces: given.interface.clone(),
        vlans: given.vlan.as_ref().map_or_default(resource::ranges),
        bridge: given.bridge.clone().unwrap_or_default(),
        direction: TrafficDirection::from(given.direction).into(),
        drop_reasons: given.drop_reason.iter().cloned().chain(any).collect(),
        filter: given.filter.clone().unwrap_or_else(|| given.expression.join(" ")),
        snap_length: given.snaplen.unwrap_or_default(),
        count: given.count.unwrap_or_default(),
        duration: Some(given.duration.into()),
        with_summary: given.write.is_none(),
    }
}

async fn next(
    client: &Client,
    messages: &mut Streaming<CaptureResponse>,
    limit: Duration,
) -> Result<CaptureResponse, Failure> {
    match tokio::time::timeout(limit, messages.message()).await {
        Ok(Ok(Some(message))) => Ok(message),
        Ok(Err(status)) if ApiFailure::from_status(&status).is_some() => {
            Err(Failure::Api { task: TASK.to_owned(), status: status.into() })
        }
        Ok(Ok(None) | Err(_)) => Err(Failure::Incomplete { what: "the capture" }),
        Err(_) => Err(client.timeout_failure(TASK)),
    }
}

async fn copy(
    client: &Client,
    mut message: CaptureResponse,
    mut messages: Streaming<CaptureResponse>,
    duration: Duration,
    sink: &mut Sink,
    totals: &mut Counts,
) -> Result<End, Failure> {
    loop {
        totals.missed.extend(message.missed.iter().map(|it| (it.port.clone(), it.frames)));
        let mut end = End::of(message.end());
        for frame in &message.frames {
            if !sink.add(frame)? {
                end = Some(End::Size);
                break;
            }
            totals.frames += 1;
        }
        if let Some(end) = sink.flush()?.or(end) {
            return Ok(end);
        }
        // Yield, or continuous traffic would starve the signal handler.
        tokio::task::yield_now().await;
        message = next(client, &mut messages, duration + client.timeout()).await?;
    }
}

fn report<W: Write>(
    given: &Capture,
    totals: &Counts,
    end: End,
    out: &mut Output<W>,
) -> Result<(), Failure> {
    let (missed, (word, why)) = (totals.missed.values().sum(), end.words());
    let frames = if totals.frames == 1 { "frame" } else { "frames" };
    let counts =
        format!("{} {frames} captured, {} missed", grouped(totals.frames), grouped(missed));
    let text = format!("{counts}; the capture ended because {why}");
    if let Some(path) = sink::file_of(given) {
        let file = path.display().to_string();
        let (names, text) = (vec![file.clone()], format!("{file}: {text}\n"));
        let (frames, missed) = (totals.frames.to_string(), missed.to_string());
        out.report(&Report { value: &Summary { file, frames, missed, end: word }, names, text })?;
    } else {
        print_stderr(&text);
    }
    if missed > 0 {
        print_stderr(
            "missed frames were forwarded as usual; to miss fewer, add a filter or --snaplen",
        );
    }
    Ok(())
}

fn print_stderr(line: &str) {
    // A closed stderr cannot be reported anywhere.
    _ = writeln!(io::stderr().lock(), "{}", escaped_lines(line, Colour::Off));
}
