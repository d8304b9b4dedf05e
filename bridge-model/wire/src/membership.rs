//! The host side of IGMP (RFC 1112, RFC 2236, RFC 3376) and MLD (RFC 2710, RFC 3810): parses queries and builds
//! reports. Groups are joined for all sources, so no report lists any. Also builds the queries of a bridge that is not
//! the querier.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use super::bytes::{array, u16_at};
use super::checksum::{self, Sum};
use super::ethernet;
use super::ip::{self, IPV4_HEADER_LEN, IPV6_HEADER_LEN, PROTOCOL_ICMPV6, Packet};
use super::neighbor::{icmpv6_checksum, multicast_mac};
use crate::types::MacAddr;

/// Protocol number of IGMP.
pub const PROTOCOL_IGMP: u8 = 2;
/// The next-header value of IPv6 hop-by-hop options (RFC 8200 section 4.3).
pub const PROTOCOL_HOP_BY_HOP: u8 = 0;

const IGMP_QUERY: u8 = 0x11;
const MLD_QUERY: u8 = 130;
/// The router alert option of IPv4 (RFC 2113).
const ROUTER_ALERT_V4: [u8; 4] = [0x94, 4, 0, 0];
/// Hop-by-hop options: a router alert for MLD (RFC 2711 section 2.1), and padding.
const ROUTER_ALERT_V6: [u8; 8] = [PROTOCOL_ICMPV6, 0, 5, 2, 0, 0, 1, 0];
/// Precedence "internetwork control", which IGMP is sent with (RFC 3376 section 4).
const IGMP_TOS: u8 = 0xc0;
/// Length in bytes of a report's header, which precedes its records. `RECORD_LEN` is the length of a record's header,
/// which precedes its group address.
const REPORT_LEN: usize = 8;
const RECORD_LEN: usize = 4;
/// Maximum response time for an IGMP version 1 query, which does not specify one (RFC 2236 section 4).
const IGMP_V1_RESPONSE: Duration = Duration::from_secs(10);
/// Maximum response time of a proxy query, in tenths of a second.
const PROXY_RESPONSE_TENTHS: u8 = 5;
/// The source of an MLD proxy query. RFC 4541 suggests the unspecified address, but hosts discard a query that is not
/// from a link-local one (RFC 3810 section 5.1.14). The lowest address wins the querier election, so this one loses.
const PROXY_SOURCE_V6: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0xffff, 0xffff, 0xffff, 0xffff);
/// The default query interval (RFC 3376 section 8.2, RFC 3810 section 9.2).
const QUERY_INTERVAL_SECONDS: u8 = 125;

/// The MAC that packets for a group are sent to (RFC 1112 section 6.4, RFC 2464 section 7).
pub fn group_mac(group: IpAddr) -> MacAddr {
    match group {
        IpAddr::V4(group) => {
            let [_, b, c, d] = group.octets();
            MacAddr::new([0x01, 0x00, 0x5e, b & 0x7f, c, d])
        }
        IpAddr::V6(group) => multicast_mac(group),
    }
}

/// An IGMP or MLD protocol version, ordered from oldest to newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// IGMP version 1, which has no leave message and no counterpart in MLD.
    IgmpV1,
    /// IGMP version 2 and MLD version 1: one group per message.
    IgmpV2MldV1,
    /// IGMP version 3 and MLD version 2: a list of records.
    IgmpV3MldV2,
}

/// A membership query for one group or for all groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Query {
    /// The querier's protocol version.
    pub version: Version,
    /// The queried group; `None` in a general query.
    pub group: Option<IpAddr>,
    /// Maximum response time.
    pub max_response: Duration,
    /// The querier's robustness variable: how many times to report a change, 1 to 7; 0 if not given.
    pub robustness: u8,
}

impl Query {
    /// Whether a packet has the type of a query, regardless of its validity.
    pub fn is_type_of(packet: &Packet<'_>) -> bool {
        if packet.destination.is_ipv4() {
            packet.protocol == PROTOCOL_IGMP && packet.payload.first() == Some(&IGMP_QUERY)
        } else {
            split_options(packet).is_some_and(|(_, message)| message.first() == Some(&MLD_QUERY))
        }
    }

    /// Parses a query. Returns `None` for other packets, and for queries that a host must ignore.
    pub fn parse(packet: &Packet<'_>) -> Option<Self> {
        if !Self::is_type_of(packet) || packet.hop_limit != 1 {
            return None;
        }
        let query = match packet.source {
            IpAddr::V4(_) => Self::igmp(packet.payload)?,
            IpAddr::V6(source) if source.is_unicast_link_local() => Self::mld(packet)?,
            IpAddr::V6(_) => return None,
        };
        query.group.is_none_or(|group| group.is_multicast()).then_some(query)
    }

    /// Parses an IGMP query, whose length determines the version (RFC 3376 section 7.1). A router alert is not
    /// required, because the oldest queriers send none.
    fn igmp(message: &[u8]) -> Option<Self> {
        let [_, code, _, _, group @ ..] = array::<8>(message, 0)?;
        if !Sum::default().bytes(message).is_correct() {
            return None;
        }
        let group = Some(IpAddr::from(group)).filter(|group| !group.is_unspecified());
        let tenths = |count: u64| Duration::from_millis(count * 100);
        let (version, group, max_response, robustness) = match (message.len(), code) {
            (8, 0) => (Version::IgmpV1, None, IGMP_V1_RESPONSE, 0),
            (8, _) => (Version::IgmpV2MldV1, group, tenths(code.into()), 0),
            _ => {
                let robustness = robustness(message.get(8..)?, size_of::<Ipv4Addr>())?;
                (Version::IgmpV3MldV2, group, tenths(decode_time_code(code.into(), 4)), robustness)
            }
        };
        Some(Self { version, group, max_response, robustness })
    }

    /// Parses an MLD query, whose length determines the version (RFC 3810 section 8.1), with the checks of section 6.2.
    fn mld(packet: &Packet<'_>) -> Option<Self> {
        let (options, message) = split_options(packet)?;
        let len = u32::try_from(message.len()).ok()?;
        let sum = Sum::default().pseudo(packet.source, packet.destination, PROTOCOL_ICMPV6, len);
        if !has_router_alert(options) || !sum.bytes(message).is_correct() {
            return None;
        }
        let code = u64::from(u16_at(message, 4)?);
        let group = IpAddr::from(array::<16>(message, 8)?);
        let (version, millis, robustness) = match message.get(24..)? {
            [] => (Version::IgmpV2MldV1, code, 0),
            rest => (
                Version::IgmpV3MldV2,
                decode_time_code(code, 12),
                robustness(rest, size_of::<Ipv6Addr>())?,
            ),
        };
        let group = Some(group).filter(|group| !group.is_unspecified());
        Some(Self { version, group, max_response: Duration::from_millis(millis), robustness })
    }
}

/// Splits a packet's payload into its hop-by-hop options and the ICMPv6 message after them.
fn split_options<'p>(packet: &Packet<'p>) -> Option<(&'p [u8], &'p [u8])> {
    let [next, len] = array(packet.payload, 0)?;
    if packet.protocol != PROTOCOL_HOP_BY_HOP || next != PROTOCOL_ICMPV6 {
        return None;
    }
    let (header, message) = packet.payload.split_at_checked((usize::from(len) + 1) * 8)?;
    Some((header.get(2..)?, message))
}

fn has_router_alert(mut options: &[u8]) -> bool {
    loop {
        options = match options {
            [5, 2, 0, 0, ..] => return true,
            // Pad1, the only option without a length field.
            [0, rest @ ..] => rest,
            [_, len, rest @ ..] => rest.get(usize::from(*len)..).unwrap_or_default(),
            _ => return false,
        };
    }
}

/// Reads the robustness variable from the IGMPv3 or MLDv2 part of a query. Returns `None` if that part is too short for
/// its source list.
fn robustness(added: &[u8], address_len: usize) -> Option<u8> {
    let [flags, _, high, low] = array(added, 0)?;
    let sources = usize::from(u16::from_be_bytes([high, low]));
    (added.len() >= 4 + sources * address_len).then_some(flags & 7)
}

/// Decodes a time code. If its top bit is set, it consists of three exponent bits and a mantissa (RFC 3376 section
/// 4.1.1, RFC 3810 section 5.1.3).
const fn decode_time_code(code: u64, mantissa_bits: u32) -> u64 {
    let one = 1 << mantissa_bits;
    if code < one << 3 {
        return code;
    }
    ((code & (one - 1)) | one) << (((code >> mantissa_bits) & 7) + 3)
}

/// The type of a group record in a report (RFC 3376 section 4.2.12).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Record {
    /// Current membership, in response to a query: `MODE_IS_EXCLUDE`.
    Member = 2,
    /// The host leaves the group: `CHANGE_TO_INCLUDE_MODE`.
    Leave = 3,
    /// The host joins the group: `CHANGE_TO_EXCLUDE_MODE`.
    Join = 4,
}

/// The parameters for sending membership reports on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reporter {
    /// The source MAC of the frames.
    pub mac: MacAddr,
    /// The source of the packets, which selects IGMP or MLD. For MLD it has to be link-local.
    pub address: IpAddr,
    /// The largest IP packet, in bytes.
    pub mtu: u16,
    /// The newest version that the querier understands.
    pub version: Version,
}

impl Reporter {
    /// Maximum number of records per frame.
    pub fn records_per_frame(&self) -> usize {
        if self.version != Version::IgmpV3MldV2 {
            return 1;
        }
        let (headers, address_len) = match self.address {
            IpAddr::V4(_) => (IPV4_HEADER_LEN + ROUTER_ALERT_V4.len(), size_of::<Ipv4Addr>()),
            IpAddr::V6(_) => (IPV6_HEADER_LEN + ROUTER_ALERT_V6.len(), size_of::<Ipv6Addr>()),
        };
        let room = usize::from(self.mtu).saturating_sub(headers + REPORT_LEN);
        (room / (RECORD_LEN + address_len)).max(1)
    }

    /// Builds an untagged report with `records`: at most [`Self::records_per_frame`], of the reporter's IP version.
    /// Returns `None` if `records` is empty, or the version has no such message.
    pub fn frame(&self, records: &[(IpAddr, Record)]) -> Option<Vec<u8>> {
        let (group, record) = *records.first()?;
        let is_v4 = self.address.is_ipv4();
        let routers = |v4: u8, v6: u16| match self.address {
            IpAddr::V4(_) => IpAddr::from([224, 0, 0, v4]),
            IpAddr::V6(_) => IpAddr::from([0xff02, 0, 0, 0, 0, 0, 0, v6]),
        };
        let (to, [igmp, mld]) = match (self.version, record) {
            (Version::IgmpV3MldV2, _) => (routers(22, 0x16), [0x22, 143]),
            (Version::IgmpV2MldV1, Record::Leave) => (routers(2, 2), [0x17, 132]),
            (Version::IgmpV1, Record::Leave) => return None,
            (Version::IgmpV2MldV1, _) => (group, [0x16, 131]),
            (Version::IgmpV1, _) => (group, [0x12, 131]),
        };
        let mut message = vec![if is_v4 { igmp } else { mld }, 0, 0, 0];
        if self.version == Version::IgmpV3MldV2 {
            message.extend([0, 0]);
            message.extend(u16::try_from(records.len()).ok()?.to_be_bytes());
            for (group, record) in records {
                message.extend([*record as u8, 0, 0, 0]);
                push_address(&mut message, *group);
            }
        } else {
            message.resize(if is_v4 { 4 } else { 8 }, 0);
            push_address(&mut message, group);
        }
        encapsulate(self.mac, self.address, to, message)
    }
}

/// Builds an untagged IGMPv3 and an MLDv2 general query, for a bridge that is not the querier (RFC 4541 section 2.1.1).
/// Hosts answer within half a second.
///
/// Older hosts understand these versions too, whereas an older query would make every host fall back to its version
/// (RFC 3376 section 7.2.1, RFC 3810 section 8.2.1). The robustness variable is 0, which stands for the default.
pub fn proxy_queries(mac: MacAddr) -> Vec<Vec<u8>> {
    let [high, low] = (u16::from(PROXY_RESPONSE_TENTHS) * 100).to_be_bytes();
    let no_sources = [0, QUERY_INTERVAL_SECONDS, 0, 0];
    let igmp = [&[IGMP_QUERY, PROXY_RESPONSE_TENTHS, 0, 0][..], &[0; 4], &no_sources].concat();
    let mld = [&[MLD_QUERY, 0, 0, 0, high, low, 0, 0][..], &[0; 16], &no_sources].concat();
    let frames = [
        encapsulate(mac, Ipv4Addr::UNSPECIFIED.into(), IpAddr::from([224, 0, 0, 1]), igmp),
        encapsulate(mac, PROXY_SOURCE_V6.into(), IpAddr::from([0xff02, 0, 0, 0, 0, 0, 0, 1]), mld),
    ];
    let pad = |mut frame: Vec<u8>| {
        frame.resize(frame.len().max(ethernet::MIN_FRAME_LEN), 0);
        frame
    };
    frames.into_iter().flatten().map(pad).collect()
}

/// Fills in the message's checksum and wraps it in a frame, with TTL 1 and a router alert.
fn encapsulate(mac: MacAddr, from: IpAddr, to: IpAddr, mut message: Vec<u8>) -> Option<Vec<u8>> {
    let sum = match to {
        IpAddr::V4(_) => checksum::internet(&message),
        IpAddr::V6(_) => icmpv6_checksum(from, to, &message),
    };
    message.get_mut(2..4)?.copy_from_slice(&sum.to_be_bytes());
    let (protocol, options) = match to {
        IpAddr::V4(_) => (PROTOCOL_IGMP, &ROUTER_ALERT_V4[..]),
        IpAddr::V6(_) => (PROTOCOL_HOP_BY_HOP, &ROUTER_ALERT_V6[..]),
    };
    let header = ip::Header::new(from, to, protocol, 1);
    let mut packet = header.packet(&[options, &message].concat())?;
    if to.is_ipv4() {
        // Extend the IPv4 header to include the router alert option.
        let head = packet.get_mut(..IPV4_HEADER_LEN + options.len())?;
        head[..2].copy_from_slice(&[0x46, IGMP_TOS]);
        head[10..12].fill(0);
        let sum = checksum::internet(head);
        head[10..12].copy_from_slice(&sum.to_be_bytes());
    }
    Some(ethernet::build(group_mac(to), mac, &[], header.ether_type(), &packet))
}

fn push_address(message: &mut Vec<u8>, address: IpAddr) {
    match address {
        IpAddr::V4(address) => message.extend(address.octets()),
        IpAddr::V6(address) => message.extend(address.octets()),
    }
}
