//! Lists, adds and removes the kernel's IP addresses through rtnetlink.

use std::os::fd::{AsRawFd, OwnedFd};

use ipnet::IpNet;
use netlink_packet_core::{
    DefaultNla, Emitable, NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REQUEST,
    NetlinkBuffer, NetlinkHeader, NlasIterator, parse_ip,
};
use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{
    self, AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, sockopt,
};
use nix::sys::time::TimeVal;

// `libc` declares these three with wider types than their fields in an `ifaddrmsg`.
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const IFA_F_NODAD: u8 = 2;

const IFADDRMSG_LEN: usize = 8;
/// Length of the kernel's longest dump datagram.
const DATAGRAM_LEN: usize = 32 << 10;
/// Timeout of [`Monitor::wait`], which bounds how late a timer or a new tap is noticed.
const TIMEOUT: TimeVal = TimeVal::new(0, 250_000);

/// A socket that is notified when an address of any interface changes.
pub(super) struct Monitor(OwnedFd);

impl Monitor {
    pub(super) fn open() -> nix::Result<Self> {
        let fd = open_socket()?;
        let groups = (libc::RTMGRP_IPV4_IFADDR | libc::RTMGRP_IPV6_IFADDR).cast_unsigned();
        socket::bind(fd.as_raw_fd(), &NetlinkAddr::new(0, groups))?;
        socket::setsockopt(&fd, sockopt::ReceiveTimeout, &TIMEOUT)?;
        Ok(Self(fd))
    }

    /// Waits for a notification or the timeout, and discards all queued notifications. Returns whether an address may
    /// have changed, which includes an overflow of the socket.
    pub(super) fn wait(&self) -> bool {
        let receive = |flags| socket::recv(self.0.as_raw_fd(), &mut [0], flags);
        let first = receive(MsgFlags::empty());
        let mut is_notified = first != Err(Errno::EAGAIN);
        while matches!(receive(MsgFlags::MSG_DONTWAIT), Ok(_) | Err(Errno::ENOBUFS)) {
            is_notified = true;
        }
        is_notified
    }
}

/// Returns the addresses of all interfaces, each with its interface index.
pub(super) fn addresses() -> nix::Result<Vec<(u32, IpNet)>> {
    exchange(libc::RTM_GETADDR, NLM_F_DUMP, &[0; IFADDRMSG_LEN])
}

/// Adds an address that is usable at once, without duplicate address detection. Fails with `EEXIST` if the interface
/// has it.
pub(super) fn add(index: u32, address: IpNet) -> nix::Result<()> {
    let flags = NLM_F_ACK | NLM_F_CREATE | NLM_F_EXCL;
    exchange(libc::RTM_NEWADDR, flags, &encode(index, address)).map(drop)
}

/// Removes an address. Fails if the interface does not have it.
pub(super) fn remove(index: u32, address: IpNet) -> nix::Result<()> {
    exchange(libc::RTM_DELADDR, NLM_F_ACK, &encode(index, address)).map(drop)
}

fn open_socket() -> nix::Result<OwnedFd> {
    let flags = SockFlag::SOCK_CLOEXEC;
    socket::socket(AddressFamily::Netlink, SockType::Raw, flags, SockProtocol::NetlinkRoute)
}

/// Sends one request, and returns the addresses in the reply. The kernel replies within the system calls.
fn exchange(kind: u16, flags: u16, payload: &[u8]) -> nix::Result<Vec<(u32, IpNet)>> {
    let len = u32::try_from(NetlinkHeader::LEN + payload.len()).unwrap_or(u32::MAX);
    let header = NetlinkHeader::from_wire(len, kind, NLM_F_REQUEST | flags, 0, 0);
    let (fd, request) = (open_socket()?, [emitted(&header).as_slice(), payload].concat());
    socket::send(fd.as_raw_fd(), &request, MsgFlags::empty())?;
    let (mut buffer, mut found) = (vec![0; DATAGRAM_LEN], Vec::new());
    loop {
        let len = socket::recv(fd.as_raw_fd(), &mut buffer, MsgFlags::MSG_DONTWAIT)?;
        let mut rest: &[u8] = &buffer[..len];
        while let Ok(message) = NetlinkBuffer::new(rest) {
            if matches!(message.message_type().into(), libc::NLMSG_DONE | libc::NLMSG_ERROR) {
                return match message.payload().first_chunk().copied().map(i32::from_ne_bytes) {
                    Some(code @ ..0) => Err(Errno::from_raw(code.saturating_neg())),
                    _ => Ok(found),
                };
            }
            found.extend(decode(message.payload()));
            rest = rest.get((message.length() as usize).next_multiple_of(4)..).unwrap_or_default();
        }
    }
}

/// Encodes an `ifaddrmsg` and its address attribute.
fn encode(index: u32, address: IpNet) -> Vec<u8> {
    let (family, flags, bytes) = match address {
        IpNet::V4(net) => (AF_INET, 0, net.addr().octets().to_vec()),
        IpNet::V6(net) => (AF_INET6, IFA_F_NODAD, net.addr().octets().to_vec()),
    };
    let mut payload = vec![family, address.prefix_len(), flags, libc::RT_SCOPE_UNIVERSE];
    payload.extend(index.to_ne_bytes());
    payload.extend(emitted(&[DefaultNla::new(libc::IFA_LOCAL, bytes)]));
    payload
}

/// Parses an `ifaddrmsg` and its address attribute.
fn decode(payload: &[u8]) -> Option<(u32, IpNet)> {
    let (header, attributes) = payload.split_first_chunk::<IFADDRMSG_LEN>()?;
    let [_, prefix_len, _, _, index @ ..] = *header;
    let attribute = NlasIterator::new(attributes)
        .ok()?
        .find(|one| matches!(one.kind_bare(), libc::IFA_ADDRESS | libc::IFA_LOCAL))?;
    let address = IpNet::new(parse_ip(attribute.value()).ok()?, prefix_len).ok()?;
    Some((u32::from_ne_bytes(index), address))
}

fn emitted(value: &impl Emitable) -> Vec<u8> {
    let mut buffer = Vec::new();
    let outcome = value.emit(&mut buffer);
    debug_assert!(outcome.is_ok(), "an address is far shorter than netlink's 64 KiB");
    buffer
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn address_message_round_trips(index: u32, ip: IpAddr, prefix_len in 0..=32_u8) {
            let address = IpNet::new(ip, prefix_len).unwrap();
            prop_assert_eq!(decode(&encode(index, address)), Some((index, address)));
        }

        #[test]
        fn damaged_address_message_is_rejected_or_decoded(at in 0..28_usize, byte: u8, len in 0..=28_usize) {
            let mut payload = encode(1, "2001:db8::1/64".parse().unwrap());
            payload[at] = byte;
            payload.truncate(len);
            prop_assert!(decode(&payload).is_none() || len >= IFADDRMSG_LEN + 8);
        }
    }
}
