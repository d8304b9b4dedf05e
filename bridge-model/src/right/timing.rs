//! How long everything takes, and why.

use std::time::Duration;

/// Clock rates of two members differ from true time by at most this, in millionths. Crystals keep
/// within 100; a clock that is being slewed by 500 on top still fits.
const DRIFT_PPM: u32 = 1000;
/// From the test of a burst against its gate until the last frame has left the card.
const TRANSMIT: Duration = Duration::from_millis(1);

/// Intervals of the machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Between two pulses to one member: 5 ms, so that a lease outlives two lost ones.
    pub pulse: Duration,
    /// How long after its own stamp a lease ends (rule L1): 20 ms.
    pub lease: Duration,
    /// After which silence a guard condemns (rule G): more than a lease by the drift of two clocks and a
    /// transmission, 22 ms.
    pub guard: Duration,
    /// From the proof that another host stopped until the gate opens: a copy of a frame that the other
    /// host forwarded last may still be under way to this one, 2 ms.
    pub skew: Duration,
    /// How long guards vouch for hosts that have not applied a new epoch: time to compile it, 2 s.
    pub grace: Duration,
    /// Between two announcements of a new verdict to a member that has not acknowledged it: 1 ms.
    pub announce: Duration,
    /// For how long it is announced so often; after that each pulse carries it all the same: 50 ms.
    pub announce_for: Duration,
    /// After which silence a member counts as gone, for proposals only: 50 ms.
    pub gone: Duration,
    /// How long a member has to be heard without a break before it is given a part: 1 s.
    pub steady: Duration,
    /// How long a claimant waits for its first lease of an epoch before it gives up its part, and for another one
    /// where no backup could take over: 200 ms.
    pub patience: Duration,
}

impl Timing {
    /// The intervals that everything runs with.
    pub const STANDARD: Self = Self {
        pulse: Duration::from_millis(5),
        lease: Duration::from_millis(20),
        guard: Duration::from_millis(22),
        skew: Duration::from_millis(2),
        grace: Duration::from_secs(2),
        announce: Duration::from_millis(1),
        announce_for: Duration::from_millis(50),
        gone: Duration::from_millis(50),
        steady: Duration::from_secs(1),
        patience: Duration::from_millis(200),
    };

    /// The shortest guard timer with which two hosts never forward at one instant.
    pub const fn least_guard(lease: Duration) -> Duration {
        let micros = lease.as_micros() * (1_000_000 + DRIFT_PPM as u128);
        let drifted = micros.div_ceil(1_000_000 - DRIFT_PPM as u128);
        #[expect(clippy::cast_possible_truncation, reason = "a lease is milliseconds")]
        Duration::from_micros(drifted as u64).saturating_add(TRANSMIT)
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self::STANDARD
    }
}

const _: () = {
    let least = Timing::least_guard(Timing::STANDARD.lease);
    assert!(Timing::STANDARD.guard.as_nanos() >= least.as_nanos());
};
