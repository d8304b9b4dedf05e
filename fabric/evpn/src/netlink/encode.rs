//! Writes rtnetlink messages.

use std::net::IpAddr;

use bridge_model::types::IndividualMac;
use fabric::Owner;
use netlink_packet_core::{
    DefaultNla, Emitable, NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE, NLM_F_REQUEST,
    NetlinkHeader,
};

use super::uapi;
use crate::kernel::{ANYCAST_LABEL, Device, Endpoint, GROUP, IfIndex, Request, Role};

/// Encodes a request as netlink messages. An error reply carries `sequence`.
pub(super) fn request(request: Request, sequence: u32) -> Vec<u8> {
    let one = |kind, flags, payload: Vec<u8>| message(kind, flags, sequence, &payload);
    let upsert = NLM_F_CREATE | NLM_F_REPLACE;
    match request {
        Request::Create(device, endpoint) => {
            one(libc::RTM_NEWLINK, NLM_F_CREATE | NLM_F_EXCL, create(device, endpoint))
        }
        Request::Enable(device, bridge) => enable(device, bridge)
            .into_iter()
            .flat_map(|step| one(libc::RTM_NEWLINK, 0, step))
            .collect(),
        Request::Delete(device) => one(libc::RTM_DELLINK, 0, link(0, &[name(device)])),
        Request::DeleteAll => {
            one(libc::RTM_DELLINK, 0, link(0, &[number(libc::IFLA_GROUP, GROUP)]))
        }
        Request::Advertise(_, port, mac) => one(libc::RTM_NEWNEIGH, upsert, entry(port, mac)),
        Request::Withdraw(_, port, mac) => one(libc::RTM_DELNEIGH, 0, entry(port, mac)),
        Request::Bind(_, bridge, ip, owner) => {
            one(libc::RTM_NEWNEIGH, upsert, neighbor(bridge, ip, Some(owner)))
        }
        Request::Unbind(_, bridge, ip) => one(libc::RTM_DELNEIGH, 0, neighbor(bridge, ip, None)),
        Request::AddAnycast(tap, address) => {
            // The kernel announces a new IPv6 address only after a moment, in which the request may be repeated.
            let flags = if address.is_ipv4() { NLM_F_CREATE | NLM_F_EXCL } else { upsert };
            one(libc::RTM_NEWADDR, flags, anycast(tap, address))
        }
        Request::DeleteAnycast(tap, address) => one(libc::RTM_DELADDR, 0, anycast(tap, address)),
    }
}

/// Encodes a dump request for a whole table.
pub(super) fn dump(kind: u16, family: u8, header_len: usize) -> Vec<u8> {
    let mut header = vec![family];
    header.resize(header_len, 0);
    message(kind, NLM_F_DUMP, 0, &header)
}

fn message(kind: u16, flags: u16, sequence: u32, payload: &[u8]) -> Vec<u8> {
    let len = u32::try_from(NetlinkHeader::LEN + payload.len()).unwrap_or(u32::MAX);
    let header = NetlinkHeader::from_wire(len, kind, NLM_F_REQUEST | flags, sequence, 0);
    [&emitted(&header), payload].concat()
}

fn create(device @ Device(vni, role): Device, endpoint: Endpoint) -> Vec<u8> {
    // Use one queue instead of one per CPU.
    let common = [
        number(libc::IFLA_GROUP, GROUP),
        number(libc::IFLA_NUM_TX_QUEUES, 1),
        number(libc::IFLA_NUM_RX_QUEUES, 1),
    ];
    let mut attributes = common.to_vec();
    let (kind, data) = match role {
        Role::Bridge => {
            // Set a fixed MAC. Otherwise the bridge follows its ports' addresses, and each change flushes the neighbour
            // table.
            let [_, a, b, c] = vni.get().to_be_bytes();
            attributes.push(bytes(libc::IFLA_ADDRESS, &[2, b'S', b'L', a, b, c]));
            ("bridge", vec![bytes(uapi::IFLA_BR_MCAST_SNOOPING, &[0])])
        }
        // Use veth, which more kernels have than dummy. The peer end stays down.
        Role::Port => {
            let peer = [&common[..], &[text(libc::IFLA_IFNAME, &format!("{device}p"))]].concat();
            ("veth", vec![bytes(uapi::VETH_INFO_PEER, &link(0, &peer))])
        }
        Role::Vxlan => {
            let data = vec![
                number(uapi::IFLA_VXLAN_ID, vni.get()),
                match endpoint.address {
                    IpAddr::V4(address) => bytes(uapi::IFLA_VXLAN_LOCAL, &address.octets()),
                    IpAddr::V6(address) => bytes(uapi::IFLA_VXLAN_LOCAL6, &address.octets()),
                },
                bytes(uapi::IFLA_VXLAN_PORT, &endpoint.udp_port.to_be_bytes()),
                bytes(uapi::IFLA_VXLAN_LEARNING, &[0]),
            ];
            ("vxlan", data)
        }
    };
    let info = [text(libc::IFLA_INFO_KIND, kind), nested(libc::IFLA_INFO_DATA, &data)];
    attributes.extend([name(device), nested(libc::IFLA_LINKINFO, &info)]);
    link(0, &attributes)
}

/// Encodes the steps that enable a device as separate messages. Within one message, the kernel would apply them in the
/// wrong order.
fn enable(device: Device, bridge: IfIndex) -> Vec<Vec<u8>> {
    // Without a link-local address, IPv6 sends nothing. The sysctl that disables IPv6 is read-only in the packaged
    // systemd unit.
    let mode = bytes(uapi::IFLA_INET6_ADDR_GEN_MODE, &[uapi::IN6_ADDR_GEN_MODE_NONE]);
    let silent = nested(libc::IFLA_AF_SPEC, &[nested(uapi::AF_INET6.into(), &[mode])]);
    let mut steps = vec![link(0, &[name(device), silent])];
    let mut last = vec![name(device)];
    if device.1 != Role::Bridge {
        steps.push(link(0, &[name(device), number(libc::IFLA_MASTER, bridge)]));
        let port = nested(libc::IFLA_INFO_SLAVE_DATA, &[bytes(uapi::IFLA_BRPORT_LEARNING, &[0])]);
        last.push(nested(libc::IFLA_LINKINFO, &[port]));
    }
    steps.push(link(uapi::IFF_UP, &last));
    steps
}

/// Encodes an `ifinfomsg` that sets the interface flags in `flags` and leaves all other flags unchanged.
fn link(flags: u32, attributes: &[DefaultNla]) -> Vec<u8> {
    [&[0; 8][..], &flags.to_ne_bytes(), &flags.to_ne_bytes(), &emitted(&attributes)].concat()
}

/// Encodes an `ndmsg` for a bridge FDB entry that does not age, and that FRR may move to another port.
fn entry(port: IfIndex, mac: IndividualMac) -> Vec<u8> {
    [
        &[uapi::AF_BRIDGE, 0, 0, 0][..],
        &port.to_ne_bytes(),
        &libc::NUD_REACHABLE.to_ne_bytes(),
        &[uapi::NTF_MASTER | uapi::NTF_EXT_LEARNED, 0],
        &emitted(&[bytes(libc::NDA_LLADDR, &mac.get().octets())]),
    ]
    .concat()
}

/// Encodes an `ndmsg` for a neighbour entry. It is permanent, so the kernel neither probes it nor counts it against
/// `gc_thresh3`. FRR takes the route's flag R from `NTF_ROUTER`.
fn neighbor(bridge: IfIndex, ip: IpAddr, owner: Option<Owner>) -> Vec<u8> {
    let (family, address) = match ip {
        IpAddr::V4(ip) => (uapi::AF_INET, bytes(libc::NDA_DST, &ip.octets())),
        IpAddr::V6(ip) => (uapi::AF_INET6, bytes(libc::NDA_DST, &ip.octets())),
    };
    let mut attributes = vec![address];
    attributes.extend(owner.map(|owner| bytes(libc::NDA_LLADDR, &owner.mac.get().octets())));
    let flags = if owner.is_some_and(|owner| owner.is_router) { libc::NTF_ROUTER } else { 0 };
    let state = libc::NUD_PERMANENT.to_ne_bytes();
    [&[family, 0, 0, 0][..], &bridge.to_ne_bytes(), &state, &[flags, 0], &emitted(&attributes)]
        .concat()
}

/// Encodes an `ifaddrmsg` for the anycast address, as a /32 or /128 on the tap.
fn anycast(tap: IfIndex, address: IpAddr) -> Vec<u8> {
    let (header, attributes) = match address {
        IpAddr::V4(address) => (
            [uapi::AF_INET, 32, 0, libc::RT_SCOPE_UNIVERSE],
            [bytes(libc::IFA_LOCAL, &address.octets()), text(libc::IFA_LABEL, ANYCAST_LABEL)],
        ),
        // Other gateways have the same address, so duplicate address detection is off.
        IpAddr::V6(address) => (
            [uapi::AF_INET6, 128, uapi::IFA_F_NODAD, libc::RT_SCOPE_UNIVERSE],
            [bytes(libc::IFA_LOCAL, &address.octets()), number(uapi::IFA_RT_PRIORITY, GROUP)],
        ),
    };
    [&header[..], &tap.to_ne_bytes(), &emitted(&attributes)].concat()
}

fn name(device: Device) -> DefaultNla {
    text(libc::IFLA_IFNAME, &device.to_string())
}

fn bytes(kind: u16, value: &[u8]) -> DefaultNla {
    DefaultNla::new(kind, value.to_vec())
}

fn number(kind: u16, value: u32) -> DefaultNla {
    bytes(kind, &value.to_ne_bytes())
}

fn text(kind: u16, value: &str) -> DefaultNla {
    DefaultNla::new(kind, [value.as_bytes(), &[0]].concat())
}

fn nested(kind: u16, attributes: &[DefaultNla]) -> DefaultNla {
    DefaultNla::new(kind, emitted(&attributes))
}

fn emitted(value: &impl Emitable) -> Vec<u8> {
    let mut buffer = Vec::new();
    let outcome = value.emit(&mut buffer);
    debug_assert!(outcome.is_ok(), "no attribute here comes near netlink's 64 KiB");
    buffer
}
