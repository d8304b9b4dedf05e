//! A packet socket on a kernel interface, with which tests send frames to the gateway and receive frames from it.

use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Instant;

use nix::errno::Errno;
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, bind, recv, send, socket,
};

use crate::gateway::{TIMEOUT, ip};

/// A packet socket on one end of a veth pair.
pub(crate) struct Wire(OwnedFd);

impl Wire {
    /// Opens a packet socket on a kernel interface, which must be up.
    pub(crate) fn at(interface: &str) -> Self {
        let flags = SockFlag::SOCK_NONBLOCK;
        let protocol = SockProtocol::EthAll;
        let socket = socket(AddressFamily::Packet, SockType::Raw, flags, protocol).unwrap();
        let link = getifaddrs()
            .unwrap()
            .find_map(|address| {
                let link = *address.address?.as_link_addr()?;
                (address.interface_name == interface).then_some(link)
            })
            .unwrap_or_else(|| panic!("no interface {interface}"));
        bind(socket.as_raw_fd(), &link).unwrap();
        Self(socket)
    }

    /// Creates a veth pair with `name` as the gateway's end, and opens a socket on `peer`.
    pub(crate) fn cable(name: &str, peer: &str) -> Self {
        ip(&format!("link add {name} type veth peer name {peer}"));
        for end in [name, peer] {
            // Disable IPv6, or the kernel's own frames would be counted too.
            let setting = format!("/proc/sys/net/ipv6/conf/{end}/disable_ipv6");
            std::fs::write(&setting, "1").unwrap_or_else(|error| panic!("{setting}: {error}"));
            ip(&format!("link set {end} up"));
        }
        Self::at(peer)
    }

    pub(crate) fn send(&self, frame: &[u8]) {
        let sent = send(self.0.as_raw_fd(), frame, MsgFlags::empty()).unwrap();
        assert_eq!(sent, frame.len());
    }

    /// Returns the next test frame, if one has arrived. The kernel strips the outer tag.
    pub(crate) fn receive(&self) -> Option<Vec<u8>> {
        self.receive_where(crate::frames::is_ours)
    }

    fn receive_where(&self, is_wanted: impl Fn(&[u8]) -> bool) -> Option<Vec<u8>> {
        let mut buffer = vec![0; 16384];
        loop {
            match recv(self.0.as_raw_fd(), &mut buffer, MsgFlags::empty()) {
                Ok(len) if is_wanted(&buffer[..len]) => {
                    return Some(buffer[..len].to_vec());
                }
                Ok(_) => {}
                Err(Errno::EAGAIN) => return None,
                Err(error) => panic!("receive: {error}"),
            }
        }
    }

    /// Waits for the next test frame.
    #[track_caller]
    pub(crate) fn expect(&self) -> Vec<u8> {
        self.expect_where(crate::frames::is_ours)
    }

    /// Waits for the next frame, from any sender, that satisfies `is_wanted`.
    #[track_caller]
    pub(crate) fn expect_where(&self, is_wanted: impl Fn(&[u8]) -> bool) -> Vec<u8> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(frame) = self.receive_where(&is_wanted) {
                return frame;
            }
            assert!(Instant::now() < deadline, "no frame arrived");
            std::thread::yield_now();
        }
    }
}
