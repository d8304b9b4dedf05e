//! Binds the pipeline to DPDK: one pinned thread per worker that receives, forwards and sends, and
//! never waits.
//!
//! ```text
//!   control thread                        worker 0                    worker 1
//!   Publisher ---- images ------------->  poll_image                  poll_image
//!   LinkMonitor -- link flags --------->  rx queues -> burst          (the same)
//!   Originator --- frames ------------->  originate, inject
//!   CaptureControl - captures --------->  start_capture, stop_capture
//!   WorkerHandle <- stamp, cycles ------  flush -> tx queues <- hand-over ring
//! ```
//!
//! **Architecture invariant:** this crate has no policy, and a worker never waits: no lock, allocation or logging, and
//! on a dedicated core no system call except those of a driver. Each queue has one owner. If a device has fewer TX
//! queues than there are workers, the other workers hand their frames to a queue's owner through rings.
#![forbid(unsafe_code)]

mod assignment;
mod backoff;
mod capture;
mod frame;
mod hand_over;
mod handle;
mod hold;
mod io;
mod links;
mod listener;
mod offload;
mod originate;
mod ports;
mod run;
mod schedule;
mod stall;

pub use assignment::DeviceAssignment;
pub use backoff::Sharing;
pub use capture::CaptureControl;
pub use frame::MbufFrame;
pub use handle::{
    Observation, Progress, SpawnError, Stopped, WorkerHandle, WorkerMonitor, WorkerPlan, spawn,
};
pub use links::{LinkChange, LinkMonitor, Links};
pub use originate::{OriginateError, Originator};
pub use ports::{Attachment, PortPlan, WorkerPorts};
pub use stall::Stalls;
