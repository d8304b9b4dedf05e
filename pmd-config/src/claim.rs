//! Prevents two gateways from using the same kernel interface.
//!
//! A kernel interface accepts any number of packet sockets, so a second gateway on it would duplicate every frame. The
//! claim is an abstract Unix socket named after the interface: like the interface, it is unique in its network
//! namespace, and it disappears with the process, however that exits.

use std::collections::BTreeSet;
use std::io::{Error, ErrorKind};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};

use crate::probe::Root;

/// Prefix of a claim's socket name, followed by the interface name.
const PREFIX: &str = "sluice/interface/";

/// This process's exclusive claim on a kernel interface, released on drop.
#[derive(Debug)]
pub struct Claim(#[expect(dead_code, reason = "held for its lifetime")] UnixListener);

/// Errors from claiming an interface.
#[derive(Debug, thiserror::Error)]
pub enum ClaimError {
    /// Another process has claimed the interface.
    #[error(
        "kernel interface {interface} is in use by another sluiced: two gateways on one interface \
         would forward every frame twice; stop the other one, or remove the interface from one \
         of them"
    )]
    Taken { interface: String },
    /// Creating the claim's socket failed.
    #[error("cannot claim kernel interface {interface}: {source}")]
    System { interface: String, source: Error },
}

impl Claim {
    /// Claims the kernel interface in the calling thread's network namespace.
    ///
    /// # Errors
    /// Fails if another process has claimed the interface, or the socket cannot be created.
    pub fn take(interface: &str) -> Result<Self, ClaimError> {
        let name = format!("{PREFIX}{interface}");
        let listener = SocketAddr::from_abstract_name(name)
            .and_then(|address| UnixListener::bind_addr(&address));
        listener.map(Self).map_err(|source| {
            let interface = interface.to_owned();
            match source.kind() {
                ErrorKind::AddrInUse => ClaimError::Taken { interface },
                _ => ClaimError::System { interface, source },
            }
        })
    }
}

/// Lists the kernel interfaces that any gateway has claimed. Reads `/proc` instead of trying to claim each interface,
/// which could make a starting gateway's claim fail.
pub(crate) fn claimed(root: &Root) -> BTreeSet<String> {
    // Other programs' sockets may have names that are not UTF-8.
    let sockets = std::fs::read(root.path("/proc/thread-self/net/unix")).unwrap_or_default();
    let interface = |line: &str| Some(line.split_once(" @")?.1.strip_prefix(PREFIX)?.to_owned());
    String::from_utf8_lossy(&sockets).lines().filter_map(interface).collect()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn interface_can_be_claimed_only_once_at_a_time() {
        // The interface need not exist; the process ID keeps parallel tests apart.
        let name = format!("t{}", std::process::id());
        let first = Claim::take(&name).unwrap();
        assert_matches!(Claim::take(&name), Err(ClaimError::Taken { interface }) if interface == name);
        assert!(claimed(&Root::default()).contains(&name));
        drop(first);
        assert!(!claimed(&Root::default()).contains(&name));
        assert!(Claim::take(&name).is_ok());
    }
}
