//! Metrics for Prometheus: how a family is declared, the families of every member, and the listener.
//!
//! This module counts nothing itself. A scrape copies plain values, and a table of [`Family`] turns them into series,
//! so no daemon lock is held while the response is written. `docs/reference/metrics.md` is generated from the same tables.

mod family;
mod member;
mod server;

pub use family::{Description, Family, Kind, Scrape, Series};
pub use member::{MemberMetrics, member_families};
pub use server::{Source, serve};
