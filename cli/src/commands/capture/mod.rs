//! `sluice capture`: the frames of a host, as pcapng or as a line each.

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
use crate::args::Capture;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Colour, Output, Report, duration, escaped_lines, grouped};

const TASK: &str = "capture";
/// How long frames are still read after a signal: the last ones are often those that the user waited for.
const GRACE: Duration = Duration::from_millis(250);

/// Why a capture ended.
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

    /// The word for scripts, and the words for people.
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

/// What a capture has come to so far.
#[derive(Debug, Default)]
struct Tally {
    frames: u64,
    /// By port.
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

/// Captures until something ends it.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &Capture,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    sink::refuse_terminal(given)?;
    let mut messages = client.call(TASK, client.capture().capture(request(given))).await?;
    let first = next(client, &mut messages, client.limit()).await?;
    // Only now, so that a request that is refused leaves an earlier file as it is.
    let mut sink = Sink::open(given, &first.host, out)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(Failure::Runtime)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(Failure::Runtime)?;
    tell(&format!("capturing on {} for at most {}", first.host, duration(given.duration)));

    let mut tally = Tally::default();
    let signalled = async {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        tokio::time::sleep(GRACE).await;
    };
    let end = tokio::select! {
        end = copy(client, (first, messages), given.duration, &mut sink, &mut tally) => end,
        () = signalled => Ok(End::Signal),
    };
    // A capture that broke off gets its statistics, too.
    let closed = sink.close(&tally.missed);
    let end = end?;
    closed?;
    report(given, &tally, end, out)?;
    Ok(Exit::Ok)
}

fn request(given: &Capture) -> CaptureRequest {
    let any = given.drops.then(|| "any".to_owned());
    CaptureRequest {
        ports: given.port.clone(),
        interfaces: given.interface.clone(),
        vlans: given.vlan.as_ref().map(resource::ranges).unwrap_or_default(),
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
        Err(_) => Err(client.late(TASK)),
    }
}

async fn copy(
    client: &Client,
    (mut message, mut messages): (CaptureResponse, Streaming<CaptureResponse>),
    duration: Duration,
    sink: &mut Sink,
    tally: &mut Tally,
) -> Result<End, Failure> {
    loop {
        tally.missed.extend(message.missed.iter().map(|it| (it.port.clone(), it.frames)));
        let mut end = End::of(message.end());
        for frame in &message.frames {
            if !sink.add(frame)? {
                end = Some(End::Size);
                break;
            }
            tally.frames += 1;
        }
        if let Some(end) = sink.flush()?.or(end) {
            return Ok(end);
        }
        // Or a signal would wait for a pause in the traffic.
        tokio::task::yield_now().await;
        message = next(client, &mut messages, duration + client.limit()).await?;
    }
}

fn report<W: Write>(
    given: &Capture,
    tally: &Tally,
    end: End,
    out: &mut Output<W>,
) -> Result<(), Failure> {
    let (missed, (word, why)) = (tally.missed.values().sum(), end.words());
    let frames = if tally.frames == 1 { "frame" } else { "frames" };
    let counts = format!("{} {frames} captured, {} missed", grouped(tally.frames), grouped(missed));
    let text = format!("{counts}; the capture ended because {why}");
    if let Some(path) = sink::file_of(given) {
        let file = path.display().to_string();
        let (names, text) = (vec![file.clone()], format!("{file}: {text}\n"));
        let (frames, missed) = (tally.frames.to_string(), missed.to_string());
        out.report(&Report { value: &Summary { file, frames, missed, end: word }, names, text })?;
    } else {
        tell(&text);
    }
    if missed > 0 {
        tell("missed frames were forwarded as usual; to miss fewer, add a filter or --snaplen");
    }
    Ok(())
}

fn tell(line: &str) {
    // Nobody is left to tell if stderr is closed.
    _ = writeln!(io::stderr().lock(), "{}", escaped_lines(line, Colour::Off));
}
