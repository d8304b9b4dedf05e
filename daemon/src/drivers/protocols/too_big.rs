//! Rate-limited ICMP errors for packets that are too big for a tunnel.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::types::Fid;
use wire::icmp;

/// Rate limit and burst size of ICMP errors per bridge. RFC 1812 section 4.3.2.8 and RFC 4443 section 2.4 (f) call for
/// a limit.
const PER_SECOND: u32 = 100;

/// A token bucket.
#[derive(Clone, Copy, Debug)]
struct TokenBucket {
    /// Available tokens, stored as accumulated time. Each ICMP error spends `COST`.
    earned: Duration,
    at: Duration,
}

/// Token cost of one ICMP error.
const COST: Duration = Duration::from_nanos(1_000_000_000 / PER_SECOND as u64);
/// Capacity of the token bucket.
const BURST: Duration = Duration::from_secs(1);

/// Builds ICMP "too big" errors, rate-limited per learning domain.
#[derive(Debug, Default)]
pub(super) struct TooBigResponder {
    buckets: BTreeMap<Fid, TokenBucket>,
}

impl TooBigResponder {
    /// Builds the ICMP error that reports an MTU of `mtu` bytes to the sender of `frame` in domain `fid`. Returns
    /// `None` if the frame must not be answered or the rate limit is reached.
    pub(super) fn too_big(
        &mut self,
        now: Duration,
        fid: Fid,
        frame: &[u8],
        mtu: u16,
    ) -> Option<Vec<u8>> {
        let answer = icmp::too_big(frame, mtu)?;
        self.take(now, fid).then_some(answer)
    }

    fn take(&mut self, now: Duration, fid: Fid) -> bool {
        let bucket = self.buckets.entry(fid).or_insert(TokenBucket { earned: BURST, at: now });
        bucket.earned = (bucket.earned + now.saturating_sub(bucket.at)).min(BURST);
        bucket.at = now;
        match bucket.earned.checked_sub(COST) {
            Some(left) => {
                bucket.earned = left;
                true
            }
            None => false,
        }
    }

    /// Removes the token buckets that are full.
    pub(super) fn prune(&mut self, now: Duration) {
        self.buckets.retain(|_, bucket| bucket.earned + now.saturating_sub(bucket.at) < BURST);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_big_errors_are_limited_to_100_per_second_per_bridge() {
        let mut answers = TooBigResponder::default();
        let at = Duration::from_millis;
        let sent = |answers: &mut TooBigResponder, now, fid| {
            (0..500).filter(|_| answers.take(now, Fid(fid))).count()
        };

        assert_eq!(sent(&mut answers, at(0), 1), 100);
        assert_eq!(sent(&mut answers, at(0), 2), 100);
        assert_eq!(sent(&mut answers, at(9), 1), 0);
        assert_eq!(sent(&mut answers, at(10), 1), 1);
        assert_eq!(sent(&mut answers, at(510), 1), 50);
    }

    #[test]
    fn token_bucket_is_pruned_once_it_is_full() {
        let mut answers = TooBigResponder::default();
        assert!(answers.take(Duration::ZERO, Fid(1)));
        answers.prune(Duration::from_millis(9));
        assert_eq!(answers.buckets.len(), 1);
        answers.prune(Duration::from_millis(10));
        assert_eq!(answers.buckets.len(), 0);
    }
}
