//! Benchmarks of the data plane. Each result includes the machine, the revision, the raw samples, and the cost of the
//! empty loop in the same run.

pub mod clock;
pub mod compare;
pub mod fwd;
pub mod instructions;
pub mod manifest;
pub mod page;
pub mod peers;
pub mod report;
pub mod stats;
pub mod suite;
