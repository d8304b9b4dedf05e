//! Who keeps sending tunnel packets that no tunnel takes, by the drop samples.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use wire::tunnel::Shape;

use super::tunnel_packet::Stray;

/// Maximum number of runs, however many addresses a scanner uses.
const CAPACITY: usize = 256;
/// A run ends after this long without a packet.
const QUIET: Duration = Duration::from_secs(30);
/// A run is lasting once it spans this time, which a change or a controller's late word does not take.
const LASTING: Duration = Duration::from_secs(5);
/// A lasting run also has packets in this many different seconds.
const LASTING_SECONDS: u32 = 3;
/// Samples in a second that are each followed by a request for another, so that one busy sender hides no other.
const EXTRA_SAMPLES: u32 = 50;

type Key = (IpAddr, IpAddr, Shape, Option<u32>, DropReason);

/// Packets with the same outer headers, dropped for the same reason.
#[derive(Clone, Copy, Debug)]
pub struct Run {
    pub reason: DropReason,
    /// The newest packet.
    pub packet: Stray,
    pub last: Duration,
    first: Duration,
    /// The number of different seconds with a packet, up to `LASTING_SECONDS`.
    seconds: u32,
}

impl Run {
    pub fn is_lasting(&self, now: Duration) -> bool {
        self.seconds == LASTING_SECONDS
            && self.last >= self.first + LASTING
            && now < self.last + QUIET
    }
}

/// The recent runs of all senders.
#[derive(Debug, Default)]
pub struct Senders {
    runs: BTreeMap<Key, Run>,
    /// A second, and the extra samples that were requested in it.
    extra: (u64, u32),
}

impl Senders {
    /// Records a packet that was dropped for `reason` at `time`.
    pub fn record(&mut self, time: Duration, reason: DropReason, packet: Stray) {
        let key = (packet.source, packet.destination, packet.shape, packet.vni, reason);
        if self.runs.len() == CAPACITY && !self.runs.contains_key(&key) {
            // A sender that has come back outlives those that were seen once.
            let least = self.runs.iter().min_by_key(|(_, run)| run.last + QUIET * run.seconds);
            if let Some(key) = least.map(|(key, _)| *key) {
                self.runs.remove(&key);
            }
        }
        let new = Run { reason, packet, last: time, first: time, seconds: 1 };
        let run = self.runs.entry(key).or_insert(new);
        if time >= run.last + QUIET {
            *run = new;
        } else if time > run.last {
            let seconds = run.seconds + u32::from(time.as_secs() != run.last.as_secs());
            *run = Run { first: run.first, seconds: seconds.min(LASTING_SECONDS), ..new };
        }
    }

    pub fn runs(&self) -> impl Iterator<Item = &Run> {
        self.runs.values()
    }

    /// Whether to request another sample at once, after one for `reason`.
    pub fn wants_more(&mut self, now: Duration, reason: DropReason) -> bool {
        use DropReason::{TunnelUnexpected, VniUnknown, VtepUnknown};
        if !matches!(reason, TunnelUnexpected | VniUnknown | VtepUnknown) {
            return false;
        }
        let (second, count) = self.extra;
        self.extra = (now.as_secs(), if second == now.as_secs() { count + 1 } else { 1 });
        self.extra.1 <= EXTRA_SAMPLES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(senders: &mut Senders, millis: u64, source: u32) {
        let packet = Stray {
            source: std::net::Ipv4Addr::from_bits(source).into(),
            destination: [192, 0, 2, 1].into(),
            shape: Shape::Vxlan(4789),
            vni: Some(5001),
            station: None,
        };
        senders.record(Duration::from_millis(millis), DropReason::VtepUnknown, packet);
    }

    fn lasting(senders: &Senders, millis: u64) -> usize {
        senders.runs().filter(|run| run.is_lasting(Duration::from_millis(millis))).count()
    }

    #[test]
    fn run_lasts_from_five_seconds_of_packets_until_thirty_without() {
        for (times, now, expected) in [
            (&[0, 2000, 4999][..], 5000, 0),
            (&[0, 2000, 5000], 5000, 1),
            (&[0, 10, 20, 9000], 9000, 0),
            (&[0, 2000, 5000], 34_999, 1),
            (&[0, 2000, 5000], 35_000, 0),
            (&[0, 2000, 5000, 35_000], 35_000, 0),
            (&[0, 2000, 5000, 1000], 34_000, 1),
        ] {
            let mut senders = Senders::default();
            for time in times {
                record(&mut senders, *time, 1);
            }
            assert_eq!(lasting(&senders, now), expected, "{times:?} at {now}");
        }
    }

    #[test]
    fn scanner_neither_grows_the_table_nor_displaces_a_vtep() {
        let mut senders = Senders::default();
        for step in 0..3000_u32 {
            record(&mut senders, u64::from(step) * 20, 1000 + step);
            if step >= 1000 && step % 200 == 0 {
                record(&mut senders, u64::from(step) * 20, 1);
            }
        }
        assert_eq!((senders.runs().count(), lasting(&senders, 60_000)), (CAPACITY, 1));
    }

    #[test]
    fn extra_samples_are_limited_in_each_second() {
        let mut senders = Senders::default();
        let mut granted = |second, reason| {
            (0..1000).filter(|_| senders.wants_more(Duration::from_secs(second), reason)).count()
        };
        assert_eq!([1, 1, 2].map(|second| granted(second, DropReason::VniUnknown)), [50, 0, 50]);
        assert_eq!(granted(3, DropReason::TrunkStandby), 0);
    }
}
