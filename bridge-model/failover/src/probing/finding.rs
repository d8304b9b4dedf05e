//! Finds the faulty end of a broken path, and damps findings that keep changing ends.

use std::time::Duration;

use super::hold_down::DOUBLINGS;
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
    const fn is_here(self) -> bool {
        matches!(self, Self::Here(_))
    }

    const fn fault(self) -> Option<Fault> {
        match self {
            Self::Here(fault) | Self::There(fault) => Some(fault),
            _ => None,
        }
    }

    /// Combines the observations of both trunks into a finding; `None` while they show nothing. The peer reaches the
    /// same finding with the two ends swapped.
    pub(super) fn of(here: Evidence, there: Evidence) -> Option<Self> {
        Some(match (here.hearing, there.hearing) {
            _ if here.is_unreached && there.sees_floods => Self::Here(Fault::Dead),
            _ if there.is_unreached && here.sees_floods => Self::There(Fault::Dead),
            // Switches may filter claims, and unicast is not due at both trunks.
            _ if here.is_unreached && there.receives || there.is_unreached && here.receives => {
                Self::Unclear(Direction::Both)
            }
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

/// Recognises a loss that follows the forwarder: one end seems at fault, and the other soon after it has taken over.
#[derive(Debug, Default)]
pub(super) struct Damping {
    /// The last finding that blamed an end, and when it began to count.
    blame: Option<(Finding, Duration)>,
    /// How often in a row the blame has soon changed ends.
    turns: u32,
    /// Until when no end is blamed at most, and when the loss was last seen.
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
        // A port may really have failed just then, so the benefit of the doubt ends.
        self.throttled
            .take_if(|(until, seen)| now >= (*until).min(*seen + timing.probe_evidence()));
        let (Finding::Here(fault) | Finding::There(fault)) = finding else { return finding };
        if finding != before
            && self.throttled.is_none()
            && let Some((last, began)) = self.blame.replace((finding, now))
            && last.is_here() != finding.is_here()
        {
            let is_same_loss = last.fault() == Some(fault) && now < began + timing.probe_evidence();
            self.turns = if is_same_loss { self.turns + 1 } else { 0 };
            // Storm control makes each forwarder mute at once. Any other first turn is more likely a second fault.
            let is_storm =
                fault == Fault::Mute && now < began + detection + timing.probe_hold_down();
            let pause = match self.turns {
                1.. if is_storm => Some(Timing::PROBE_RECORD),
                0 | 1 => None,
                turns => Some(timing.probe_evidence() * (1 << (turns - 2).min(DOUBLINGS))),
            };
            self.throttled = pause.map(|pause| (now + pause, now));
        }
        let is_same_fault = self.blame.is_some_and(|(last, _)| last.fault() == Some(fault));
        let Some((_, seen)) = self.throttled.as_mut().filter(|_| is_same_fault) else {
            return finding;
        };
        *seen = now;
        Finding::Throttled
    }
}
