//! The rtnetlink sockets. The kernel handles requests synchronously within the system call, so only notifications need
//! waiting for.
//!
//! `netlink-packet-core` does the framing. `netlink-packet-route` has no next-hop objects, and one attribute that it cannot
//! parse fails a whole message, so `decode` picks the few attributes that matter.

pub(crate) mod decode;
mod encode;
mod uapi;

use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};

use nix::errno::Errno;
use nix::sys::socket::{
    self, AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, sockopt,
};

use crate::kernel::{Notice, Request, Route};

/// Receive buffer size: twice the kernel's longest dump datagram.
const DATAGRAM_LEN: usize = 64 << 10;
/// Socket buffer for pending notifications. The kernel allocates it only while they are queued.
const BACKLOG_LEN: usize = 32 << 20;
/// Requests per datagram, few enough that their errors fit the default receive buffer.
const REQUESTS_PER_DATAGRAM: usize = 32;
const NOTICE_BATCH: usize = 16_384;

struct Socket {
    fd: OwnedFd,
    buffer: Vec<u8>,
}

impl Socket {
    fn open(groups: &[u32]) -> io::Result<Self> {
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let fd = socket::socket(
            AddressFamily::Netlink,
            SockType::Raw,
            flags,
            SockProtocol::NetlinkRoute,
        )?;
        let mask = groups.iter().map(|group| 1 << (group - 1)).sum();
        socket::bind(fd.as_raw_fd(), &NetlinkAddr::new(0, mask))?;
        Ok(Self { fd, buffer: vec![0; DATAGRAM_LEN] })
    }

    fn send(&self, datagram: &[u8]) -> nix::Result<()> {
        socket::send(self.fd.as_raw_fd(), datagram, MsgFlags::empty()).map(drop)
    }

    fn receive(&mut self) -> nix::Result<&[u8]> {
        let len = socket::recv(self.fd.as_raw_fd(), &mut self.buffer, MsgFlags::MSG_TRUNC)?;
        self.buffer.get(..len).ok_or(Errno::EMSGSIZE)
    }
}

/// A socket that receives the notifications sent after it was opened.
pub(crate) struct Monitor(Socket);

/// The state of the notification queue after one batch of reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Backlog {
    Empty,
    More,
    /// The kernel has dropped notifications.
    Overrun,
}

impl Monitor {
    pub(crate) fn open() -> io::Result<Self> {
        let socket = Socket::open(&[
            libc::RTNLGRP_LINK,
            libc::RTNLGRP_NEIGH,
            libc::RTNLGRP_IPV4_IFADDR,
            libc::RTNLGRP_IPV4_ROUTE,
            libc::RTNLGRP_IPV6_IFADDR,
            libc::RTNLGRP_IPV6_ROUTE,
            uapi::RTNLGRP_NEXTHOP,
        ])?;
        // Forcing the size fails in a user namespace, so fall back to the system's limit.
        socket::setsockopt(&socket.fd, sockopt::RcvBufForce, &BACKLOG_LEN)
            .or_else(|_| socket::setsockopt(&socket.fd, sockopt::RcvBuf, &BACKLOG_LEN))?;
        Ok(Self(socket))
    }

    pub(crate) fn read(&mut self, mut each: impl FnMut(Notice)) -> io::Result<Backlog> {
        for _ in 0..NOTICE_BATCH {
            match self.0.receive() {
                Ok(datagram) => decode::messages(datagram)
                    .filter_map(|message| decode::notice(message.message_type(), message.payload()))
                    .for_each(&mut each),
                Err(Errno::EAGAIN) => return Ok(Backlog::Empty),
                Err(Errno::ENOBUFS) => return Ok(Backlog::Overrun),
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok(Backlog::More)
    }
}

impl AsRawFd for Monitor {
    fn as_raw_fd(&self) -> RawFd {
        self.0.fd.as_raw_fd()
    }
}

/// A socket for requests and dumps.
pub(crate) struct Client(Socket);

impl Client {
    pub(crate) fn open() -> io::Result<Self> {
        Socket::open(&[]).map(Self)
    }

    /// Executes the requests, and returns those that the kernel refused.
    pub(crate) fn execute(&mut self, requests: &[Request]) -> io::Result<Vec<(Request, Errno)>> {
        let mut refused = Vec::new();
        for batch in requests.chunks(REQUESTS_PER_DATAGRAM) {
            let messages: Vec<_> =
                batch.iter().zip(0..).map(|(request, at)| encode::request(*request, at)).collect();
            self.0.send(&messages.concat())?;
            loop {
                let datagram = match self.0.receive() {
                    Err(Errno::EAGAIN) => break,
                    other => other?,
                };
                refused.extend(decode::messages(datagram).filter_map(|message| {
                    let request = *batch.get(message.sequence_number() as usize)?;
                    let errno = outcome(message.payload()).err()?;
                    (!is_harmless(request, errno)).then_some((request, errno))
                }));
            }
        }
        Ok(refused)
    }

    /// Dumps all objects except routes, devices first.
    pub(crate) fn objects(&mut self, mut each: impl FnMut(Notice)) -> io::Result<()> {
        for (table, family, header_len) in [
            (libc::RTM_GETLINK, uapi::AF_UNSPEC, uapi::IFINFOMSG_LEN),
            (libc::RTM_GETADDR, uapi::AF_UNSPEC, uapi::IFADDRMSG_LEN),
            (uapi::RTM_GETNEXTHOP, uapi::AF_UNSPEC, uapi::NHMSG_LEN),
            (libc::RTM_GETNEIGH, uapi::AF_BRIDGE, uapi::NDMSG_LEN),
            (libc::RTM_GETNEIGH, uapi::AF_UNSPEC, uapi::NDMSG_LEN),
        ] {
            self.dump(&encode::dump(table, family, header_len), |kind, payload| {
                decode::notice(kind, payload).into_iter().for_each(&mut each);
            })?;
        }
        Ok(())
    }

    pub(crate) fn routes(&mut self) -> io::Result<Vec<Route>> {
        let mut next_hops = decode::NextHops::default();
        let request = encode::dump(uapi::RTM_GETNEXTHOP, uapi::AF_UNSPEC, uapi::NHMSG_LEN);
        self.dump(&request, |_, payload| next_hops.add(payload))?;
        let mut routes = Vec::new();
        let request = encode::dump(libc::RTM_GETROUTE, uapi::AF_UNSPEC, uapi::RTMSG_LEN);
        self.dump(&request, |_, payload| routes.extend(decode::route(payload, &next_hops)))?;
        Ok(routes)
    }

    fn dump(&mut self, request: &[u8], mut each: impl FnMut(u16, &[u8])) -> nix::Result<()> {
        self.0.send(request)?;
        loop {
            for message in decode::messages(self.0.receive()?) {
                match message.message_type() {
                    uapi::NLMSG_DONE | uapi::NLMSG_ERROR => return outcome(message.payload()),
                    kind => each(kind, message.payload()),
                }
            }
        }
    }
}

/// Parses the error code at the start of an `NLMSG_DONE` or `NLMSG_ERROR` payload.
fn outcome(payload: &[u8]) -> nix::Result<()> {
    match payload.first_chunk().copied().map(i32::from_ne_bytes) {
        Some(code @ ..0) => Err(Errno::from_raw(code.saturating_neg())),
        _ => Ok(()),
    }
}

fn is_harmless(request: Request, errno: Errno) -> bool {
    match errno {
        Errno::ENOENT | Errno::ENODEV | Errno::EADDRNOTAVAIL => request.is_removal(),
        // A kernel without IPv6 rejects the IPv6 setting, which is then unnecessary.
        Errno::EAFNOSUPPORT => matches!(request, Request::Enable(..)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;
    use std::process::Command;

    use bridge_model::types::{MacAddr, Vni};
    use fabric::Owner;
    use nix::sched::{CloneFlags, unshare};

    use super::Client;
    use crate::kernel::{Device, Endpoint, Entry, Notice, Object, Request, Role};

    fn objects(client: &mut Client) -> Vec<Object> {
        let mut all = Vec::new();
        let collect = |notice| {
            if let Notice::New(object) = notice {
                all.push(object);
            }
        };
        client.objects(collect).unwrap();
        all
    }

    #[test]
    fn vteps_and_anycast_addresses_of_both_ip_versions_are_read_back() {
        unshare(CloneFlags::CLONE_NEWNET).expect("tests of the kernel's tables run as root");
        let mut client = Client::open().unwrap();
        for (vni, own, far) in [(4, "192.0.2.1", "192.0.2.9"), (6, "2001:db8::1", "2001:db8::9")] {
            let device = Device(Vni::new(vni).unwrap(), Role::Vxlan);
            let endpoint = Endpoint { address: own.parse().unwrap(), udp_port: 4789 };
            let add = [Request::Create(device, endpoint), Request::AddAnycast(1, endpoint.address)];
            assert_eq!(client.execute(&add).unwrap(), []);
            // The entry that FRR makes of a type 3 route.
            let flood = format!("fdb append 00:00:00:00:00:00 dev {device} dst {far}");
            assert!(Command::new("bridge").args(flood.split(' ')).status().unwrap().success());

            let all = objects(&mut client);
            let index = all.iter().find_map(|object| match object {
                Object::Link(link) if link.endpoint == Some(endpoint) => Some(link.index),
                _ => None,
            });
            let anycast = Object::Anycast(1, endpoint.address);
            assert!(all.contains(&anycast), "{all:?}");
            assert!(
                all.contains(&Object::Entry(index.unwrap(), Entry::Flood(far.parse().unwrap())))
            );
            assert_eq!(client.execute(&[Request::DeleteAnycast(1, endpoint.address)]).unwrap(), []);
            assert!(!objects(&mut client).contains(&anycast));
        }
    }

    #[test]
    fn flag_r_of_a_neighbour_is_set_cleared_and_read_back() {
        unshare(CloneFlags::CLONE_NEWNET).expect("tests of the kernel's tables run as root");
        let add = "link add name v0 index 7 type veth peer name v1";
        assert!(Command::new("ip").args(add.split(' ')).status().unwrap().success());
        let mut client = Client::open().unwrap();
        let (vni, ip) = (Vni::new(1).unwrap(), "fe80::1".parse().unwrap());
        let mac = MacAddr::new([2, 0, 0, 0, 0, 1]).try_into().unwrap();
        for is_router in [true, false, true] {
            let owner = Owner { mac, is_router };
            assert_eq!(client.execute(&[Request::Bind(vni, 7, ip, owner)]).unwrap(), []);
            let all = objects(&mut client);
            assert!(all.contains(&Object::Entry(7, Entry::LocalNeighbor(ip, owner))), "{all:?}");
        }
    }

    #[test]
    fn routes_over_next_hop_objects_are_read_with_and_without_compat_mode() {
        unshare(CloneFlags::CLONE_NEWNET).expect("tests of the kernel's tables run as root");
        for command in [
            "link add name v0 index 7 type veth peer name v1",
            "link set lo up",
            "link set v0 up",
            "link set v1 up",
            "nexthop add id 1 via 192.0.2.2 dev v0 onlink",
            "nexthop add id 2 via fe80::2 dev v0",
            "nexthop add id 3 group 1/2",
            "route add 198.51.100.0/24 nhid 3 proto bgp",
            "route add 2001:db8::/32 nhid 2 proto bgp",
        ] {
            let status = Command::new("ip").args(command.split(' ')).status().unwrap();
            assert!(status.success(), "{command}");
        }
        let [ipv4, ipv6] =
            ["192.0.2.2", "fe80::2"].map(|router| (7_u32, router.parse::<IpAddr>().unwrap()));
        for mode in ["1", "0"] {
            std::fs::write("/proc/sys/net/ipv4/nexthop_compat_mode", mode).unwrap();
            let routes = Client::open().unwrap().routes().unwrap();
            let paths: Vec<_> = routes.into_iter().map(|route| route.via).collect();
            assert_eq!(paths, [vec![ipv4, ipv6], vec![ipv6]], "{mode}");
        }
    }
}
