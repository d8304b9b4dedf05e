//! The mux machine of a port, with coupled control (IEEE 802.1AX clause 6.4.15).
//!
//! ```text
//!           selected,            ready              partner in sync
//!           standby
//! Detached ---------> Waiting ---------> Attached -----------------> Working
//!    ^                   |                |   ^                         |
//!    '--- unselected ----'                |   '-- not all of it any more'
//!    '--- unselected, standby ------------'
//! ```

use std::time::Duration;

use wire::lacpdu::State;

use super::AGGREGATE_WAIT;

/// The state of a port's mux machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MuxState {
    /// The port is in no LAG.
    #[default]
    Detached,
    /// The port waits for other ports to join with it, or is on standby.
    Waiting,
    /// The port has joined, and signals Sync.
    Attached,
    /// The partner is in sync too, and frames pass in both directions (`COLLECTING_DISTRIBUTING`).
    Working,
}

impl MuxState {
    /// Returns the state's name as shown to users.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Detached => "detached",
            Self::Waiting => "waiting",
            Self::Attached => "attached",
            Self::Working => "collecting-distributing",
        }
    }

    /// The state bits that the port signals.
    pub(super) const fn bits(self) -> State {
        match self {
            Self::Detached | Self::Waiting => State(0),
            Self::Attached => State::SYNC,
            Self::Working => State::SYNC.with(State::COLLECTING).with(State::DISTRIBUTING),
        }
    }

    /// The next state, which may be the same.
    const fn step(self, input: Input) -> Self {
        match (self, input.verdict) {
            (Self::Waiting | Self::Attached, Verdict::Unselected)
            | (Self::Attached, Verdict::Standby) => Self::Detached,
            (Self::Detached, Verdict::Selected | Verdict::Standby) => Self::Waiting,
            (Self::Waiting, Verdict::Selected) if input.is_ready => Self::Attached,
            (Self::Attached, Verdict::Selected) if input.partner_in_sync => Self::Working,
            (Self::Working, Verdict::Unselected | Verdict::Standby) => Self::Attached,
            (Self::Working, Verdict::Selected) if !input.partner_in_sync => Self::Attached,
            _ => self,
        }
    }
}

/// The selection logic's decision for a port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The port belongs to no LAG.
    #[default]
    Unselected,
    /// The port belongs to the LAG, but is not used now.
    Standby,
    /// The port is to be used.
    Selected,
}

/// The inputs of the mux machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Input {
    pub(super) verdict: Verdict,
    /// The port need not wait any longer for others to join with it.
    pub(super) is_ready: bool,
    pub(super) partner_in_sync: bool,
}

/// The mux machine.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Mux {
    pub(super) state: MuxState,
    /// The end of `wait_while`; `None` unless the port is waiting.
    pub(super) wait: Option<Duration>,
}

impl Mux {
    /// Whether the aggregate wait time has passed.
    pub(super) fn has_waited(&self, now: Duration) -> bool {
        self.wait.is_some_and(|until| until <= now)
    }

    /// Steps until the state no longer changes.
    pub(super) fn run(&mut self, now: Duration, input: Input) {
        loop {
            let next = self.state.step(input);
            if next == self.state {
                return;
            }
            self.state = next;
            match next {
                MuxState::Waiting => self.wait = Some(now + AGGREGATE_WAIT),
                MuxState::Detached | MuxState::Attached => self.wait = None,
                MuxState::Working => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use MuxState::{Attached, Detached, Waiting, Working};
    use Verdict::{Selected, Standby, Unselected};

    #[test]
    fn mux_transitions_match_802_1ax_for_every_state_and_input() {
        // Columns: verdict, ready, partner in sync, and the next state from each state.
        let table = [
            (Unselected, false, false, [Detached, Detached, Detached, Attached]),
            (Unselected, false, true, [Detached, Detached, Detached, Attached]),
            (Unselected, true, false, [Detached, Detached, Detached, Attached]),
            (Unselected, true, true, [Detached, Detached, Detached, Attached]),
            (Standby, false, false, [Waiting, Waiting, Detached, Attached]),
            (Standby, false, true, [Waiting, Waiting, Detached, Attached]),
            (Standby, true, false, [Waiting, Waiting, Detached, Attached]),
            (Standby, true, true, [Waiting, Waiting, Detached, Attached]),
            (Selected, false, false, [Waiting, Waiting, Attached, Attached]),
            (Selected, false, true, [Waiting, Waiting, Working, Working]),
            (Selected, true, false, [Waiting, Attached, Attached, Attached]),
            (Selected, true, true, [Waiting, Attached, Working, Working]),
        ];
        for (verdict, is_ready, partner_in_sync, to) in table {
            let input = Input { verdict, is_ready, partner_in_sync };
            let steps = [Detached, Waiting, Attached, Working].map(|state| state.step(input));
            assert_eq!(steps, to, "{input:?}");
        }
    }

    #[test]
    fn mux_reaches_a_stable_state_from_every_state() {
        for verdict in [Unselected, Standby, Selected] {
            for state in [Detached, Waiting, Attached, Working] {
                for bits in 0..4 {
                    let (is_ready, partner_in_sync) = (bits & 1 != 0, bits & 2 != 0);
                    let input = Input { verdict, is_ready, partner_in_sync };
                    let mut mux = Mux { state, wait: None };
                    mux.run(Duration::ZERO, input);
                    assert_eq!(mux.state.step(input), mux.state);
                    assert!(verdict == Selected || mux.state < Attached, "no sync: {input:?}");
                    assert!(mux.state < Working || partner_in_sync, "{input:?}");
                }
            }
        }
    }

    #[test]
    fn aggregate_wait_timer_restarts_each_time_the_port_is_selected() {
        let mut mux = Mux::default();
        let input = Input { verdict: Selected, is_ready: false, partner_in_sync: true };
        mux.run(Duration::ZERO, input);
        assert!(!mux.has_waited(Duration::from_millis(1999)));
        assert!(mux.has_waited(Duration::from_secs(2)));
        mux.run(Duration::from_secs(1), Input { verdict: Unselected, ..input });
        mux.run(Duration::from_secs(1), input);
        assert!(!mux.has_waited(Duration::from_millis(2999)));
    }
}
