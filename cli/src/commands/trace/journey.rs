//! The traces of one frame on all hosts that it meets, and what they come to together.

use proto::v1::frame_trace::Verdict as HostVerdict;
use proto::v1::trace_copy::Kind;
use proto::v1::{FrameTrace, TraceCopy, TraceDrop};
use serde::Serialize;

use crate::exit::Exit;

/// What `trace` shows.
#[derive(Debug, Serialize)]
pub(super) struct Journey {
    pub(super) verdict: Verdict,
    /// The ingress host first.
    pub(super) hops: Vec<Hop>,
}

/// The frame, or a copy of it, on one host.
#[derive(Debug, Serialize)]
pub(super) struct Hop {
    pub(super) host: String,
    /// The host whose tunnel leads here.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) from: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) trace: Option<FrameTrace>,
    /// Why there is no trace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<String>,
}

/// How the frame ends, all hosts considered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Verdict {
    /// A copy leaves the hosts that were asked.
    Forwarded,
    /// Suppression answers it.
    Answered,
    /// A control plane takes it.
    Consumed,
    /// Every copy is dropped.
    Dropped,
    /// No copy is known to leave, and a host could not be asked.
    Incomplete,
}

impl Hop {
    pub(super) fn first(trace: FrameTrace) -> Self {
        Self { host: trace.host.clone(), from: None, trace: Some(trace), error: None }
    }

    pub(super) fn next(from: &str, host: &str, answer: Result<FrameTrace, String>) -> Self {
        let error = answer.as_ref().err().cloned();
        Self { host: host.to_owned(), from: Some(from.to_owned()), trace: answer.ok(), error }
    }
}

impl Verdict {
    pub(super) const fn exit(self) -> Exit {
        match self {
            Self::Forwarded | Self::Answered | Self::Consumed => Exit::Ok,
            Self::Dropped => Exit::TraceDropped,
            Self::Incomplete => Exit::Unavailable,
        }
    }
}

impl Journey {
    pub(super) fn new(hops: Vec<Hop>) -> Self {
        let mut journey = Self { verdict: Verdict::Dropped, hops };
        let any = |verdict| journey.traces().any(|trace| trace.verdict() == verdict);
        let verdict = if any(HostVerdict::Answered) {
            Verdict::Answered
        } else if journey.exits().next().is_some() {
            Verdict::Forwarded
        } else if any(HostVerdict::Consumed) {
            Verdict::Consumed
        } else if journey.hops.iter().any(|hop| hop.error.is_some()) {
            Verdict::Incomplete
        } else {
            Verdict::Dropped
        };
        journey.verdict = verdict;
        journey
    }

    pub(super) fn traces(&self) -> impl Iterator<Item = &FrameTrace> {
        self.hops.iter().filter_map(|hop| hop.trace.as_ref())
    }

    /// The copies with which the trace ends, each with the host that sends it. One to another host is among them only
    /// if no tunnel was followed.
    pub(super) fn exits(&self) -> impl Iterator<Item = (&str, &TraceCopy)> {
        let is_followed = self.hops.len() > 1;
        let copies = self.traces().flat_map(|it| it.copies.iter().map(|copy| (&*it.host, copy)));
        copies.filter(move |(_, copy)| {
            copy.drop_reason.is_empty() && !(is_followed && copy.kind() == Kind::Host)
        })
    }

    /// The drops, each with its host.
    pub(super) fn drops(&self) -> impl Iterator<Item = (&str, &TraceDrop)> {
        self.traces().flat_map(|trace| trace.drops.iter().map(|drop| (&*trace.host, drop)))
    }
}
