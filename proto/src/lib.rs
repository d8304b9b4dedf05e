//! The gRPC contract of the gateway, package `sluice.v1`, and its conversions to and from the model.
//!
//! [`v1`] holds the generated messages, clients and servers; their JSON form is proto3 JSON (64-bit
//! numbers are strings). [`DESCRIPTORS`] is the encoded descriptor set that reflection serves.
//!
//! **Architecture invariant:** no logic. A conversion either yields a model value or names the invalid field.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod failure;
pub mod field;
pub mod limits;
pub mod messages;
mod open_enum;
pub mod release;
mod released;
pub mod replicated;
pub mod resource;

/// The generated code, nested like the protobuf packages.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    clippy::restriction,
    rustdoc::all,
    reason = "generated; the documentation is in the .proto files"
)]
mod sluice {
    pub mod v1 {
        use crate::open_enum::OrNumber as _;

        tonic::include_proto!("sluice.v1");
        include!(concat!(env!("OUT_DIR"), "/sluice.v1.serde.rs"));
    }
    pub mod cluster {
        pub mod v1 {
            tonic::include_proto!("sluice.cluster.v1");
        }
    }
}

/// The member-to-member protocol and the format of the Raft log.
pub use sluice::cluster::v1 as cluster;
/// The public API between clients and a gateway.
pub use sluice::v1;

/// The encoded `google.protobuf.FileDescriptorSet` of the package.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
