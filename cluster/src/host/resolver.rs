//! Resolves the members' addresses in the background, because the name server may be on a network that has failed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

/// Interval at which a host name is resolved again.
const REFRESH: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Resolver {
    asked: BTreeMap<String, Instant>,
    /// The last answer for each name. A failed lookup leaves it in place.
    answers: BTreeMap<String, SocketAddr>,
    lookups: JoinSet<Option<(String, SocketAddr)>>,
}

impl Resolver {
    /// Returns the last result for `address`. Starts a lookup if one is due, without waiting for it.
    pub(super) fn get(&mut self, address: &str) -> Option<SocketAddr> {
        if let Ok(literal) = address.parse() {
            return Some(literal);
        }
        while let Some(answer) = self.lookups.try_join_next() {
            self.answers.extend(answer.ok().flatten());
        }
        if self.asked.get(address).is_none_or(|at| at.elapsed() >= REFRESH) {
            self.asked.insert(address.to_owned(), Instant::now());
            self.lookups.spawn(look_up(address.to_owned()));
        }
        self.answers.get(address).copied()
    }

    /// Whether any address has been a host name. Otherwise, no result of [`Self::get`] ever changes.
    pub(super) fn has_names(&self) -> bool {
        !self.asked.is_empty()
    }
}

async fn look_up(address: String) -> Option<(String, SocketAddr)> {
    let found = tokio::net::lookup_host(&address)
        .await
        .inspect_err(
            |error| tracing::warn!(%address, %error, "cannot resolve the address of a member"),
        )
        .ok()?
        .next()?;
    Some((address, found))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn names_resolve_in_the_background_and_survive_a_failed_lookup() {
        let (mut resolver, known) = (Resolver::default(), "127.0.0.1:7400".parse().unwrap());
        resolver.answers.insert("no-port".to_owned(), known);
        assert_eq!(resolver.get("127.0.0.1:7400"), Some(known));
        assert_eq!(resolver.get("localhost:7400"), None);
        while !resolver.lookups.is_empty() {
            assert_eq!(resolver.get("no-port"), Some(known));
            tokio::task::yield_now().await;
        }
        assert!(resolver.get("localhost:7400").unwrap().ip().is_loopback());
    }
}
