//! Wire formats, and the address types that appear in them.
//!
//! Input is untrusted, so every accessor is bounds-checked and none panics. The crate is independent of sites and
//! tables, and does no I/O.
#![forbid(unsafe_code)]

pub mod bfd;
pub mod bpdu;
pub mod bytes;
pub mod checksum;
pub mod ethernet;
pub mod filter;
pub mod fragment;
pub mod host_message;
pub mod icmp;
pub mod inner;
pub mod ip;
pub mod lacpdu;
pub mod lldp;
pub mod membership;
pub mod neighbor;
pub mod probe;
pub mod rarp;
pub mod reserved;
pub mod sender;
pub mod text;
pub mod tunnel;
pub mod types;
