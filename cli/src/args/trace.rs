//! The arguments of `sluice trace`.

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use bridge_model::text::{parse_hex, parse_number};
use bridge_model::types::{MacAddr, Tpid, Vni};
use clap::Args;

/// Resource kinds. In `--in X/PORT`, `X` is a host name unless it is one of these.
const KINDS: [&str; 4] = ["trunks", "accessPorts", "lags", "interfaces"];

/// Arguments of `trace`.
#[derive(Debug, Args)]
pub(crate) struct Trace {
    /// Where the frame arrives: a trunk, access port, LAG or interface; `@gw-b` is a tunnel, `%up0` an underlay link
    #[arg(long = "in", visible_alias = "port", value_parser = ingress, value_name = "[HOST/]PORT")]
    pub(crate) ingress: Ingress,
    /// The member of the cluster on which the frame arrives [default: the one that has the port]
    #[arg(long, value_name = "NAME", value_parser = super::hosts::member)]
    pub(crate) host: Option<String>,
    /// With a tunnel as --in: the VNI with which the peer encapsulates the frame
    #[arg(long, value_parser = vni)]
    pub(crate) vni: Option<u32>,
    /// The whole frame in hexadecimal, as Wireshark or `tcpdump -xx` prints it
    #[arg(long, value_parser = hex, value_name = "BYTES", conflicts_with_all = ["FrameFields", "pcap"])]
    pub(crate) hex: Option<HexFrame>,
    /// Frame N of a pcap or pcapng file, counted from 1; without #N the first. `-` is stdin
    #[arg(long, value_parser = captured, value_name = "FILE#N", allow_hyphen_values = true, conflicts_with = "FrameFields")]
    pub(crate) pcap: Option<Captured>,
    /// Stop where the frame leaves the first host; do not follow tunnels
    #[arg(long)]
    pub(crate) no_follow: bool,
    /// The frame, if neither --hex nor --pcap gives it.
    #[command(flatten)]
    pub(crate) fields: FrameFields,
}

/// The headers of a frame to build.
#[derive(Debug, Args)]
pub(crate) struct FrameFields {
    /// The VID of the outer tag [default: untagged]
    #[arg(long, visible_alias = "vid", value_parser = tag_vid, value_name = "VID")]
    pub(crate) vlan: Option<u32>,
    /// The VID of a second tag (QinQ)
    #[arg(long, alias = "inner-vid", value_parser = tag_vid, value_name = "VID", requires = "vlan")]
    pub(crate) inner_vlan: Option<u32>,
    /// The TPID of the outer tag, 0x8100 or 0x88a8 [default: that of the trunk]
    #[arg(long, requires = "vlan")]
    pub(crate) tpid: Option<Tpid>,
    /// The priority of the outer tag, 0 to 7
    #[arg(long, value_parser = pcp, requires = "vlan")]
    pub(crate) pcp: Option<u32>,
    /// The source MAC [default: 02:00:00:00:00:01]
    #[arg(long, alias = "src-mac", value_name = "MAC")]
    pub(crate) src: Option<MacAddr>,
    /// The destination MAC [default: broadcast]
    #[arg(long, alias = "dst-mac", value_name = "MAC")]
    pub(crate) dst: Option<MacAddr>,
    /// The type field of a frame without IP addresses [default: 0x88b5]
    #[arg(long, value_parser = word, value_name = "TYPE", conflicts_with = "src_ip")]
    pub(crate) ethertype: Option<u32>,
    /// The source address of an IPv4 or IPv6 packet
    #[arg(long, value_name = "IP", requires = "dst_ip")]
    pub(crate) src_ip: Option<IpAddr>,
    /// Its destination address
    #[arg(long, value_name = "IP", requires = "src_ip")]
    pub(crate) dst_ip: Option<IpAddr>,
    /// What the packet is [default: icmp, or udp if a port is given]
    #[arg(long, alias = "proto", value_enum, requires = "src_ip")]
    pub(crate) protocol: Option<Protocol>,
    /// The source port of UDP or TCP
    #[arg(long, alias = "sport", value_parser = word, value_name = "PORT", requires = "src_ip")]
    pub(crate) src_port: Option<u32>,
    /// The destination port of UDP or TCP
    #[arg(long, alias = "dport", value_parser = word, value_name = "PORT", requires = "src_ip")]
    pub(crate) dst_port: Option<u32>,
    /// The size of the packet as an MTU counts it, without Ethernet header and tags
    #[arg(long, value_parser = word, value_name = "BYTES")]
    pub(crate) size: Option<u32>,
    /// Set the DF flag of an IPv4 packet
    #[arg(long, requires = "src_ip")]
    pub(crate) df: bool,
}

/// Protocol of the packet to build.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Protocol {
    /// An echo request
    #[value(alias = "icmpv6", alias = "icmp6")]
    Icmp,
    /// A UDP datagram
    Udp,
    /// A TCP SYN
    Tcp,
    /// An ARP request or a neighbour solicitation for --dst-ip
    #[value(alias = "nd")]
    Arp,
}

/// The port on which the traced frame arrives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ingress {
    /// The host, if it was named.
    pub(crate) host: Option<String>,
    /// The port, as the API takes it.
    pub(crate) port: String,
}

/// A frame that was given in hexadecimal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HexFrame(pub(crate) Vec<u8>);

/// A frame of a capture file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Captured {
    pub(crate) path: PathBuf,
    /// Frame number, counted from 1 as in Wireshark.
    pub(crate) number: u64,
}

fn ingress(text: &str) -> Result<Ingress, String> {
    let (host, port) = match text.strip_prefix("hosts/").unwrap_or(text).split_once('/') {
        Some((host, port)) if !KINDS.contains(&host) => (Some(host), port),
        _ => (None, text),
    };
    if port.is_empty() || host.is_some_and(str::is_empty) {
        return Err("expected a port such as trunk0, or gw-a/trunk0".to_owned());
    }
    Ok(Ingress { host: host.map(str::to_owned), port: port.to_owned() })
}

fn hex(text: &str) -> Result<HexFrame, String> {
    parse_hex(text).map(HexFrame).map_err(|error| error.to_string())
}

fn captured(text: &str) -> Result<Captured, String> {
    // A `#` that no number follows is part of the file's name.
    let numbered = text.rsplit_once('#').and_then(|(path, n)| Some((path, n.parse().ok()?)));
    match numbered.unwrap_or((text, 1)) {
        ("", _) => Err("expected a file, as in drops.pcapng#3".to_owned()),
        (_, 0) => Err("frames are counted from 1, as in Wireshark".to_owned()),
        (path, number) => Ok(Captured { path: path.into(), number }),
    }
}

fn number(text: &str, range: RangeInclusive<u32>) -> Result<u32, String> {
    let number = parse_number(text).and_then(|number| u32::try_from(number).ok());
    let expected = || format!("expected a number from {} to {}", range.start(), range.end());
    number.filter(|number| range.contains(number)).ok_or_else(expected)
}

/// Parses a tag's VID. Accepts the reserved 0 and 4095, because a frame can carry them.
fn tag_vid(text: &str) -> Result<u32, String> {
    number(text, 0..=4095)
}

fn pcp(text: &str) -> Result<u32, String> {
    number(text, 0..=7)
}

fn word(text: &str) -> Result<u32, String> {
    number(text, 0..=u16::MAX.into())
}

fn vni(text: &str) -> Result<u32, String> {
    number(text, 1..=Vni::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ingress_accepts_optional_host_prefix() {
        for (text, host, port) in [
            ("t0", None, "t0"),
            ("trunks/t0", None, "trunks/t0"),
            ("gw-a/t0", Some("gw-a"), "t0"),
            ("gw-a/@gw-b", Some("gw-a"), "@gw-b"),
            ("hosts/gw-a/interfaces/eth1", Some("gw-a"), "interfaces/eth1"),
        ] {
            let found = ingress(text).unwrap();
            assert_eq!((found.host.as_deref(), found.port.as_str()), (host, port));
        }
        assert!(["", "gw-a/", "/t0"].into_iter().all(|text| ingress(text).is_err()));
    }

    #[test]
    fn pcap_frame_number_follows_last_hash_sign() {
        for (text, path, number) in
            [("a.pcap", "a.pcap", 1), ("a#b.pcap#12", "a#b.pcap", 12), ("a#b", "a#b", 1)]
        {
            assert_eq!(captured(text), Ok(Captured { path: path.into(), number }));
        }
        assert!(captured("a.pcap#0").is_err() && captured("#3").is_err());
    }
}
