//! One-time join tokens and API tokens. Only the digests of their secrets are stored.

use std::collections::BTreeMap;
use std::fmt;

use super::{MemberRole, Refusal, Scope, WallTime};

/// SHA-256 of a token's secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TokenDigest(pub [u8; 32]);

/// The permissions of an API client. Each role includes the lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ApiRole {
    /// Read everything.
    Viewer,
    /// Read everything, and change the site.
    Provisioner,
    /// Read and change the site, and administer hosts and the cluster.
    Admin,
}

impl fmt::Display for ApiRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Viewer => "viewer",
            Self::Provisioner => "provisioner",
            Self::Admin => "admin",
        })
    }
}

/// The purpose of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A one-time token that lets one host join with this role.
    Join(MemberRole),
    /// A reusable token that gives API clients this role.
    Api(ApiRole),
}

/// A join token or API token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// The digest of the token's secret.
    pub digest: TokenDigest,
    pub name: String,
    pub purpose: Purpose,
    /// When the token was created. It only times the warning of its expiry: a release before 0.6.0 drops it, so members
    /// may differ in it.
    pub issued: Option<WallTime>,
    /// The time from which the token is invalid.
    pub expires: WallTime,
    /// The owner and limits of an API token.
    pub scope: Scope,
}

/// The reason that a token is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadToken {
    /// No token has this secret.
    #[error("unknown, used up or revoked")]
    Unknown,
    /// The token has expired.
    #[error("expired")]
    Expired,
    /// The token has another purpose.
    #[error("meant for another purpose")]
    OtherPurpose,
}

/// The tokens that have not been consumed or revoked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    tokens: BTreeMap<TokenDigest, Token>,
}

impl Tokens {
    /// Builds the set from a list of tokens.
    pub fn new(tokens: impl IntoIterator<Item = Token>) -> Self {
        Self { tokens: tokens.into_iter().map(|token| (token.digest, token)).collect() }
    }

    /// All tokens, in digest order.
    pub fn iter(&self) -> impl Iterator<Item = &Token> {
        self.tokens.values()
    }

    /// The token with this digest, even an expired one.
    pub fn find(&self, digest: TokenDigest) -> Option<&Token> {
        self.tokens.get(&digest)
    }

    /// The API token with this digest at `now`, and its role.
    ///
    /// # Errors
    /// Fails if the token is unknown, expired or not an API token.
    pub fn api_role(
        &self,
        digest: TokenDigest,
        now: WallTime,
    ) -> Result<(&Token, ApiRole), BadToken> {
        match self.get(digest, now)? {
            token @ Token { purpose: Purpose::Api(role), .. } => Ok((token, *role)),
            _ => Err(BadToken::OtherPurpose),
        }
    }

    /// Checks that a token lets a host join with `role`.
    pub(super) fn check_join(
        &self,
        digest: TokenDigest,
        role: MemberRole,
        now: WallTime,
    ) -> Result<(), BadToken> {
        let is_match = self.get(digest, now)?.purpose == Purpose::Join(role);
        is_match.then_some(()).ok_or(BadToken::OtherPurpose)
    }

    /// Removes a token that has been used.
    pub(super) fn consume(&mut self, digest: TokenDigest) {
        self.tokens.remove(&digest);
    }

    /// Adds a token. Adding the same one again succeeds, so a retry after a lost response is safe.
    pub(super) fn mint(&mut self, token: &Token, now: WallTime) -> Result<(), Refusal> {
        if token.expires <= now {
            return Err(Refusal::Token(BadToken::Expired));
        }
        let in_use = self.tokens.values().find(|other| {
            other.expires > now && (other.name == token.name || other.digest == token.digest)
        });
        let differs = |other: &&Token| **other != Token { issued: other.issued, ..token.clone() };
        if let Some(other) = in_use.filter(differs) {
            return Err(Refusal::TokenExists(other.name.clone()));
        }
        self.tokens.retain(|_, other| other.expires > now);
        self.tokens.insert(token.digest, token.clone());
        Ok(())
    }

    /// Removes the token of this name.
    pub(super) fn revoke(&mut self, name: &str) -> Result<(), Refusal> {
        let count = self.tokens.len();
        // Remove all matches: an expired token may share its name with its successor.
        self.tokens.retain(|_, token| token.name != name);
        let was_removed = self.tokens.len() < count;
        was_removed.then_some(()).ok_or_else(|| Refusal::NoSuchToken(name.to_owned()))
    }

    fn get(&self, digest: TokenDigest, now: WallTime) -> Result<&Token, BadToken> {
        let token = self.find(digest).ok_or(BadToken::Unknown)?;
        if token.expires > now { Ok(token) } else { Err(BadToken::Expired) }
    }
}
