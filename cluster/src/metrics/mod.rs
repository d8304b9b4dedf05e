//! Metrics for Prometheus: how a family is declared, the families of every member, and the listener.
//!
//! Nothing is counted here. A scrape copies what it needs into plain values, and a table of [`Family`] turns
//! these into series, so no lock of the daemon is held while the answer is written. The same tables make
//! `docs/reference/metrics.md`.

mod family;
mod member;
mod server;

pub use family::{Description, Family, Kind, Scrape, Series};
pub use member::{MemberMetrics, member_families};
pub use server::{Source, serve};
