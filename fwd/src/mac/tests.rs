//! Tests of the MAC table as a whole.

mod ageing;
mod capacity;
mod collisions;
mod growth;
mod kernels;
mod model;
mod threads;
mod writer;
