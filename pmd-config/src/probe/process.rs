//! Probes this process's user, capabilities and limits.

use super::root::Root;
use crate::amount::ByteSize;

/// The permissions of this process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Process {
    /// The effective user id.
    pub user: u32,
    /// The effective capabilities as a bit mask.
    capabilities: u64,
    /// Limit of locked memory; `None` if unlimited.
    pub memlock: Option<ByteSize>,
}

/// A capability (capabilities(7)) that some kind of interface needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Capability {
    /// Create and configure interfaces.
    NetAdmin = 12,
    /// Open packet sockets.
    NetRaw = 13,
    /// Lock memory beyond the limit.
    IpcLock = 14,
    /// Open a vfio group that has no IOMMU.
    SysRawio = 17,
    /// Read physical addresses.
    SysAdmin = 21,
    /// Load an XDP program.
    Bpf = 39,
}

impl Capability {
    /// The name as systemd and setpriv write it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NetAdmin => "CAP_NET_ADMIN",
            Self::NetRaw => "CAP_NET_RAW",
            Self::IpcLock => "CAP_IPC_LOCK",
            Self::SysRawio => "CAP_SYS_RAWIO",
            Self::SysAdmin => "CAP_SYS_ADMIN",
            Self::Bpf => "CAP_BPF",
        }
    }

    /// Formats `capabilities` as a space-separated list, as in a systemd unit.
    pub fn list(capabilities: &[Self]) -> String {
        capabilities.iter().map(|capability| capability.as_str()).collect::<Vec<_>>().join(" ")
    }
}

impl Process {
    pub(super) fn probe(root: &Root) -> Self {
        let user = super::status_field(root, "Uid")
            .and_then(|text| text.split_whitespace().nth(1)?.parse().ok());
        let capabilities = super::status_field(root, "CapEff")
            .and_then(|text| u64::from_str_radix(&text, 16).ok());
        let limits = root.text("/proc/thread-self/limits").unwrap_or_default();
        let memlock = limits
            .lines()
            .find_map(|line| line.strip_prefix("Max locked memory"))
            .and_then(|rest| rest.split_whitespace().next()?.parse().ok())
            .map(ByteSize);
        Self { user: user.unwrap_or(0), capabilities: capabilities.unwrap_or(0), memlock }
    }

    /// Whether the process has `capability`.
    pub const fn has(&self, capability: Capability) -> bool {
        self.capabilities >> capability as u32 & 1 != 0
    }
}
