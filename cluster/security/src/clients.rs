//! Remembers the credentials that API clients have recently presented to this host, to warn of their expiry.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bridge_model::replicated::{Scope, Token, TokenDigest, Tokens, WallTime};
use parking_lot::Mutex;

use super::expiry::{DAY_MS, InUse, Usage};
use super::identity::{Certified, ClientIdentity};

/// How long a credential counts as in use after a request.
pub(crate) const MEMORY_MS: u64 = 60 * 60 * 1000;
/// A credential with a shorter lifetime and no owner is taken for a person's, and is meant to run out.
const SESSION_MS: u64 = 2 * DAY_MS;

/// Whether the end of a credential that is in use would stop a program.
pub(crate) fn is_relied_on(scope: &Scope, lifetime_ms: u64) -> bool {
    scope.owner.is_some() || lifetime_ms >= SESSION_MS
}

/// The last time that a token was presented.
#[derive(Debug)]
struct TokenUse {
    token: Token,
    at: WallTime,
    /// Whether the cluster had already deleted it, as it does with all expired tokens when it creates one.
    was_deleted: bool,
}

/// The recent clients of this host's API. The cluster keeps no list of the certificates that it has issued, nor of the
/// use of its tokens.
#[derive(Debug, Default)]
pub struct Clients {
    certificates: Mutex<BTreeMap<String, (InUse, WallTime)>>,
    tokens: Mutex<BTreeMap<TokenDigest, TokenUse>>,
    refused: AtomicU64,
}

impl Clients {
    pub(crate) fn record_certificate(&self, certified: &Certified<ClientIdentity>, now: WallTime) {
        let Certified { ref identity, fingerprint, not_before, not_after, .. } = *certified;
        if is_relied_on(&identity.scope, not_after.0.saturating_sub(not_before.0)) {
            let subject = identity.name.clone();
            let held = InUse { usage: Usage::Client, subject, fingerprint, not_before, not_after };
            self.certificates.lock().insert(identity.name.clone(), (held, now));
        }
    }

    /// Records the use of a token, and returns it if the cluster has it or it has expired while in use.
    pub(crate) fn record_token(
        &self,
        digest: TokenDigest,
        stored: &Tokens,
        now: WallTime,
    ) -> Option<Token> {
        let mut all = self.tokens.lock();
        let expired = all.remove(&digest).map(|last| last.token).filter(|it| it.expires <= now);
        let stored = stored.find(digest);
        let token = stored.cloned().or(expired)?;
        let was_deleted = stored.is_none();
        all.insert(digest, TokenUse { token: token.clone(), at: now, was_deleted });
        Some(token)
    }

    pub(crate) fn record_refusal(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
    }

    /// The certificate that each client has presented last.
    pub fn certificates(&self, now: WallTime) -> Vec<InUse> {
        let mut all = self.certificates.lock();
        all.retain(|_, (_, seen)| now.0.abs_diff(seen.0) <= MEMORY_MS);
        all.values().map(|(held, _)| held.clone()).collect()
    }

    /// The tokens that clients have presented. A deleted one counts only if it has been presented since.
    pub fn tokens(&self, stored: &Tokens, now: WallTime) -> Tokens {
        let mut all = self.tokens.lock();
        all.retain(|_, last| now.0.abs_diff(last.at.0) <= MEMORY_MS);
        let counts =
            |last: &&TokenUse| last.was_deleted || stored.find(last.token.digest).is_some();
        Tokens::new(all.values().filter(counts).map(|last| last.token.clone()))
    }

    /// Number of requests refused because the caller was unauthenticated or its role did not allow them.
    pub fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }
}
