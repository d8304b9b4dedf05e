//! Combines the per-host traces of one frame into an overall verdict.

use proto::v1::frame_trace::Verdict as HostVerdict;
use proto::v1::trace_copy::Kind;
use proto::v1::{FrameTrace, TraceCopy, TraceDrop};
use serde::Serialize;

use crate::exit::Exit;

/// Output of `sluice trace`.
#[derive(Debug, Serialize)]
pub(super) struct TraceOutput {
    pub(super) verdict: Verdict,
    /// One entry per host visited, starting with the ingress host.
    pub(super) hops: Vec<Hop>,
}

/// The trace of the frame, or of a tunnelled copy of it, on one host.
#[derive(Debug, Serialize)]
pub(super) struct Hop {
    pub(super) host: String,
    /// The previous host, which tunnelled the frame here.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) from: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) trace: Option<FrameTrace>,
    /// The reason why this host could not be traced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<String>,
}

/// The frame's outcome across all hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Verdict {
    /// At least one copy leaves the traced hosts.
    Forwarded,
    /// ARP or ND suppression answers the frame.
    Answered,
    /// A control protocol consumes the frame.
    Consumed,
    /// Every copy is dropped.
    Dropped,
    /// No copy is known to be forwarded, and some host on the path could not be queried.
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

impl TraceOutput {
    pub(super) fn new(hops: Vec<Hop>) -> Self {
        let mut output = Self { verdict: Verdict::Dropped, hops };
        let any = |verdict| output.traces().any(|trace| trace.verdict() == verdict);
        let verdict = if any(HostVerdict::Answered) {
            Verdict::Answered
        } else if output.exits().next().is_some() {
            Verdict::Forwarded
        } else if any(HostVerdict::Consumed) {
            Verdict::Consumed
        } else if output.hops.iter().any(|hop| hop.error.is_some()) {
            Verdict::Incomplete
        } else {
            Verdict::Dropped
        };
        output.verdict = verdict;
        output
    }

    pub(super) fn traces(&self) -> impl Iterator<Item = &FrameTrace> {
        self.hops.iter().filter_map(|hop| hop.trace.as_ref())
    }

    /// Returns the copies at which the trace ends, each with its sending host. A copy to another host counts only if no
    /// tunnel was followed.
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
