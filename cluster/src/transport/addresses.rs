//! Chooses among the cluster addresses of a member.
//!
//! Each call to a member with several addresses is preceded by probes, which race like connections in RFC 8305. That
//! costs a round trip. In exchange, a dead network delays a call by [`HEAD_START`] instead of a timeout that would
//! start an election, and no message is ever sent twice.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::Replicated;
use cluster_raft::transport::Callee;
use futures_util::future::select_ok;
use tokio::sync::watch;

/// How long the preferred address may take before the others are probed too.
const HEAD_START: Duration = Duration::from_millis(50);

/// The addresses of the members, from the newest replicated state.
#[derive(Clone, Debug)]
pub(crate) struct AddressBook(watch::Receiver<Arc<Replicated>>);

impl AddressBook {
    pub(crate) fn new(states: watch::Receiver<Arc<Replicated>>) -> Self {
        Self(states)
    }

    #[cfg(test)]
    pub(crate) fn empty() -> Self {
        Self(watch::channel(Arc::default()).1)
    }

    /// Returns `to`, followed by the same callee at each of its further addresses.
    pub(super) fn routes(&self, to: &Callee) -> Vec<Callee> {
        let state = self.0.borrow();
        let addresses = std::iter::once(&to.address).chain(state.further_addresses_of(to.node));
        addresses.map(|address| Callee { address: address.clone(), ..*to }).collect()
    }
}

/// Returns the first of `routes` whose probe succeeds, or the last error. `routes` must not be empty.
pub(super) async fn race<'a, T: PartialEq, E, F: Future<Output = Result<(), E>>>(
    routes: &'a [T],
    preferred: &T,
    probe: impl Fn(&'a T) -> F,
) -> Result<&'a T, E> {
    let probe = &probe;
    let mut attempts = Vec::new();
    for route in routes {
        attempts.push(Box::pin(async move {
            if route != preferred {
                tokio::time::sleep(HEAD_START).await;
            }
            probe(route).await.map(|()| route)
        }));
    }
    select_ok(attempts).await.map(|(route, _)| route)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn preferred_address_wins_unless_its_probe_fails_or_is_too_slow() {
        // Each route is a pair: the delay of its probe in milliseconds, and the probe's result.
        let (other, broken) = ((10, Ok(())), (10, Err(())));
        for (routes, expected) in [
            ([other, (59, Ok(()))], Ok(59)),
            ([other, (61, Ok(()))], Ok(10)),
            ([other, (0, Err(()))], Ok(10)),
            ([broken, (900, Ok(()))], Ok(900)),
            ([broken, (0, Err(()))], Err(())),
        ] {
            let winner = race(&routes, &routes[1], |&(delay, result)| async move {
                tokio::time::sleep(Duration::from_millis(delay)).await;
                result
            });
            assert_eq!(winner.await.map(|(delay, _)| *delay), expected, "{routes:?}");
        }
    }
}
