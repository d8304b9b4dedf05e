//! Which end of a broken path is at fault.

use std::time::Duration;

use super::{Direction, Evidence, Fault, Hearing};
use crate::timing::Timing;

/// The diagnosis of a probe path, combined from the observations of both trunks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Finding {
    /// The peer does not report, or one end has long been unsure.
    #[default]
    Unknown,
    Passing,
    /// This trunk is at fault.
    Here(Fault),
    /// The peer's trunk is at fault.
    There(Fault),
    /// Probes are lost, and too little else arrives to tell why.
    Unclear(Direction),
    /// Probes are lost both ways, and both trunks receive other frames.
    Split,
    /// The loss of probes has followed the VLANs from one trunk to the other.
    Throttled,
}

impl Finding {
    /// Combines the observations of both trunks into a finding; `None` while either is unsure. The peer reaches the
    /// same finding with the two ends swapped.
    pub(super) fn of(here: Evidence, there: Evidence) -> Option<Self> {
        Some(match (here.hearing, there.hearing) {
            (Hearing::Unsure, _) | (_, Hearing::Unsure) => return None,
            (Hearing::Yes, Hearing::Yes) => Self::Passing,
            (Hearing::Yes, Hearing::No) if there.receives => Self::Here(Fault::Mute),
            (Hearing::Yes, Hearing::No) if here.sees_floods || there.has_lost_bpdus => {
                Self::There(Fault::Deaf)
            }
            (Hearing::Yes, Hearing::No) => Self::Unclear(Direction::Outward),
            (Hearing::No, Hearing::Yes) if here.receives => Self::There(Fault::Mute),
            (Hearing::No, Hearing::Yes) if there.sees_floods || here.has_lost_bpdus => {
                Self::Here(Fault::Deaf)
            }
            (Hearing::No, Hearing::Yes) => Self::Unclear(Direction::Inward),
            (Hearing::No, Hearing::No) => match (here.receives, there.receives) {
                (false, true) => Self::Here(Fault::Dead),
                (true, false) => Self::There(Fault::Dead),
                (false, false) => Self::Unclear(Direction::Both),
                (true, true) => Self::Split,
            },
        })
    }
}

/// Recognises a loss that follows the forwarder, as when its floods exceed the switch's storm control. One end then
/// seems mute, and the other as soon as it has taken over.
#[derive(Debug, Default)]
pub(super) struct Damping {
    /// The last finding of a mute end, and when it began.
    mute: Option<(Finding, Duration)>,
    /// When the loss followed the forwarder, and when it was last seen.
    throttled: Option<(Duration, Duration)>,
}

impl Damping {
    /// Returns `finding`, unless it blames an end for such a loss. `before` is the last result, and `detection` the time
    /// that a finding takes.
    pub(super) fn apply(
        &mut self,
        now: Duration,
        timing: &Timing,
        detection: Duration,
        [before, finding]: [Finding; 2],
    ) -> Finding {
        // A port may really have turned mute just then, so the benefit of the doubt ends.
        self.throttled.take_if(|(since, seen)| {
            now >= *since + Timing::PROBE_RECORD || now >= *seen + timing.probe_evidence()
        });
        if !matches!(finding, Finding::Here(Fault::Mute) | Finding::There(Fault::Mute)) {
            return finding;
        }
        if finding != before
            && self.throttled.is_none()
            && let Some((last, began)) = self.mute.replace((finding, now))
            && last != finding
            && now < began + detection + timing.probe_hold_down()
        {
            self.throttled = Some((now, now));
        }
        let Some((_, seen)) = &mut self.throttled else { return finding };
        *seen = now;
        Finding::Throttled
    }
}
