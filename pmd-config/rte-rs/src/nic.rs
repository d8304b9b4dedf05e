//! NIC configuration policy, derived from the driver's name, the NIC's capabilities and its settings.
//!
//! This module does not call DPDK, so it is tested without a NIC. `device/nic.rs` applies the policy.

mod driver;
mod kept_link;
mod layout;
mod link;
mod recovery;
mod refused;
mod settings;
mod speed;
mod steering;
mod x722;

pub(crate) use driver::Driver;
pub use kept_link::KeptLink;
pub(crate) use layout::{Capacity, Layout};
pub(crate) use link::{Carrier, LinkWatch};
pub(crate) use recovery::{LINK_TIMEOUT, Recovery};
pub use settings::{Fec, FlowControl, LinkDetection, NicSettings};
pub use speed::IgnoredSetting;
pub use steering::ControlTraffic;
pub(crate) use steering::{BFD_PORTS, BPDU_DESTINATIONS, Rule, SLOW_PROTOCOLS, steer};
pub use x722::late_link_loses_mtu;

/// Number of descriptors in a control queue, enough for BFD bursts from many peers.
pub const CONTROL_DESCRIPTORS: u16 = 256;

/// Operating state of a started NIC.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NicReport {
    /// Link speed in Mbit/s at the last poll; `None` if the link is down or the speed is unknown.
    pub speed_mbps: Option<u32>,
    /// The setting that the driver does not apply, if any. The NIC runs without it.
    pub ignored: Option<IgnoredSetting>,
    /// The keys that the driver has refused. The NIC runs without them.
    pub refused: Vec<&'static str>,
    /// Whether the link is never taken down, because the driver would bring it back without autonegotiation.
    pub needs_autoneg: bool,
    /// Whether a link that is taken down may return only when the NIC is reopened, more than 10 s later.
    pub may_return_late: bool,
    /// The reason, if any, why the carrier may stay up unnoticed when the link is taken down.
    pub kept_link: Option<KeptLink>,
    /// Number of data queue pairs.
    pub queue_pairs: u16,
    /// Whether the NIC is promiscuous, as far as its driver reports.
    pub is_promiscuous: bool,
    /// Control traffic that shares receive queues with data, and so can be lost under overload.
    pub unprotected: Vec<ControlTraffic>,
}

impl NicReport {
    /// Formats [`unprotected`](Self::unprotected) for display; `None` if it is empty.
    pub fn unprotected_text(&self) -> Option<String> {
        let names: Vec<String> = self.unprotected.iter().map(ToString::to_string).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }
}
