//! One-time tokens of hosts that join, and tokens of API clients. Only digests are kept.

use std::collections::BTreeMap;
use std::fmt;

use super::{MemberRole, Refusal, WallTime};

/// SHA-256 of a token's secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TokenDigest(pub [u8; 32]);

/// What a client of the API may do. Higher roles may do all that lower ones may.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ApiRole {
    /// Read everything.
    Viewer,
    /// Change the site as well.
    Provisioner,
    /// Administer hosts and cluster as well.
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

/// What a token is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// One host joins with this role. Used once.
    Join(MemberRole),
    /// Clients have this role, any number of times.
    Api(ApiRole),
}

/// A token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// Of its secret.
    pub digest: TokenDigest,
    /// What it is called.
    pub name: String,
    /// What it is for.
    pub purpose: Purpose,
    /// From when on it is void.
    pub expires: WallTime,
}

/// Why a token is not good.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadToken {
    /// There is none with this secret.
    #[error("unknown, used up or revoked")]
    Unknown,
    /// Its time is over.
    #[error("expired")]
    Expired,
    /// It has another purpose.
    #[error("meant for another purpose")]
    OtherPurpose,
}

/// The tokens that are not used up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    tokens: BTreeMap<TokenDigest, Token>,
}

impl Tokens {
    /// Of these.
    pub fn new(tokens: impl IntoIterator<Item = Token>) -> Self {
        Self { tokens: tokens.into_iter().map(|token| (token.digest, token)).collect() }
    }

    /// All of them, in the order of their digests.
    pub fn iter(&self) -> impl Iterator<Item = &Token> {
        self.tokens.values()
    }

    /// The role that a client with this token has at `now`.
    ///
    /// # Errors
    /// It has none.
    pub fn api_role(
        &self,
        digest: TokenDigest,
        now: WallTime,
    ) -> Result<(&str, ApiRole), BadToken> {
        match self.get(digest, now)? {
            Token { name, purpose: Purpose::Api(role), .. } => Ok((name, *role)),
            _ => Err(BadToken::OtherPurpose),
        }
    }

    /// Whether a host may join by a token.
    pub(super) fn check_join(
        &self,
        digest: TokenDigest,
        role: MemberRole,
        now: WallTime,
    ) -> Result<(), BadToken> {
        let is_it = self.get(digest, now)?.purpose == Purpose::Join(role);
        is_it.then_some(()).ok_or(BadToken::OtherPurpose)
    }

    /// Uses a token up.
    pub(super) fn use_up(&mut self, digest: TokenDigest) {
        self.tokens.remove(&digest);
    }

    /// Adds a token. A repetition is no error: its maker may have lost the answer.
    pub(super) fn mint(&mut self, token: &Token, now: WallTime) -> Result<(), Refusal> {
        if token.expires <= now {
            return Err(Refusal::Token(BadToken::Expired));
        }
        let in_use = self.tokens.values().find(|other| {
            other.expires > now && (other.name == token.name || other.digest == token.digest)
        });
        if let Some(other) = in_use.filter(|other| *other != token) {
            return Err(Refusal::TokenExists(other.name.clone()));
        }
        self.tokens.retain(|_, other| other.expires > now);
        self.tokens.insert(token.digest, token.clone());
        Ok(())
    }

    /// Removes the token of this name.
    pub(super) fn revoke(&mut self, name: &str) -> Result<(), Refusal> {
        let count = self.tokens.len();
        // An expired one and its successor may have the same name until the next is made.
        self.tokens.retain(|_, token| token.name != name);
        let has_gone = self.tokens.len() < count;
        has_gone.then_some(()).ok_or_else(|| Refusal::NoSuchToken(name.to_owned()))
    }

    fn get(&self, digest: TokenDigest, now: WallTime) -> Result<&Token, BadToken> {
        let token = self.tokens.get(&digest).ok_or(BadToken::Unknown)?;
        if token.expires > now { Ok(token) } else { Err(BadToken::Expired) }
    }
}
