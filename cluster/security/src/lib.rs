//! Authentication and authorisation: certificates, tokens, roles, and the audit log.
//!
//! ```text
//!   pki -----> files -----> reload -----> tls -----> accept -----> authenticate -----> a service
//!   makes      keeps        watches       checks     connections   who is it?
//!   identity: what a certificate says      token: what an operator copies
//!   roles: what they may do                audit: what they did
//!   stream: ends with its credential       expiry: what ends soon
//!   connection: a stream and its limits    json: errors as REST reports them
//!   methods: the role, relaying, REST route and audited objects of each RPC
//! ```
//!
//! There are two roots of trust that are never mixed (ADR 21): one for members and one for API clients. This crate does
//! not depend on Raft. It reads valid tokens and members from the replicated state.
#![forbid(unsafe_code)]

pub mod accept;
pub mod audit;
pub mod authenticate;
pub mod clients;
pub mod connection;
pub mod expiry;
pub mod files;
pub mod identity;
pub mod json;
pub mod methods;
pub mod pki;
pub mod reload;
pub mod roles;
mod stream;
pub mod tls;
pub mod token;
pub mod token_expiry;

#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::sync::Arc;

use bridge_model::replicated::{ApiRole, Scope, WallTime};
use time::OffsetDateTime;

/// Reads the wall clock.
pub type Wall = Arc<dyn Fn() -> WallTime + Send + Sync>;

/// The authenticated sender of a request. Stored as an extension of every request that reaches a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// Name in the certificate or of the token, or `local:<user>`.
    pub name: String,
    /// The caller's API role.
    pub role: ApiRole,
    /// The caller's address, or `None` on the local socket.
    pub remote: Option<SocketAddr>,
    /// The owner and limits of the caller's credential.
    pub scope: Scope,
}

impl Caller {
    /// Returns a caller without an address, an owner or limits.
    pub fn new(name: impl Into<String>, role: ApiRole) -> Self {
        Self { name: name.into(), role, remote: None, scope: Scope::default() }
    }

    /// Returns a caller on the local socket. Any user that the file permissions admit is an administrator.
    pub fn local(user: &str) -> Self {
        Self::new(format!("local:{user}"), ApiRole::Admin)
    }

    /// Whether the caller is root on the local socket.
    pub fn is_local_root(&self) -> bool {
        *self == Self::local("root")
    }
}

/// Formats `time` like `2026-11-21T21:50:00.000Z`.
pub fn format_time(time: WallTime) -> String {
    let milliseconds = time.0 % 1000;
    let seconds = i64::try_from(time.0 / 1000).unwrap_or(i64::MAX);
    OffsetDateTime::from_unix_timestamp(seconds).map_or_else(
        |_| format!("{} ms after 1970", time.0),
        |at| {
            let (year, month, day) = (at.year(), u8::from(at.month()), at.day());
            let (hour, minute, second) = at.to_hms();
            format!(
                "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{milliseconds:03}Z"
            )
        },
    )
}

/// Formats `bytes` as hexadecimal digits.
pub fn hexadecimal(bytes: &[u8]) -> String {
    use std::fmt::Write as _;

    bytes.iter().fold(String::with_capacity(bytes.len() * 2), |mut text, byte| {
        // Writing to a String does not fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}
