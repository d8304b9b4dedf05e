//! The input of a compile besides the site: the runtime state of one host.

mod claim_verdict;
mod controller_objects;
mod host_view;
mod left_out;
mod site_queries;

pub use claim_verdict::{Verdict, Verdicts};
pub use controller_objects::{Learned, NextHop, covering};
pub use host_view::{Blocked, HostView, InterfaceView, Leases, Link};
pub use left_out::LeftOut;
pub(super) use site_queries::{gateways_of, links_at};
