//! One `[streams.NAME]` section.

use bridge_model::types::{MacAddr, VlanId, Vni};
use pmd_config::node::Interface;
use serde::Deserialize;
use toml::Value;

use super::{ProfileError, mac_number};
use crate::flow::{Flows, MacRange, Order, Tagging};
use crate::inner::Inner;
use crate::probe::Probe;
use crate::template::Template;
use crate::tunnel::Tunnel;

/// Maximum number of MACs on one side of a stream.
pub(super) const MACS_MAX: u32 = 10_000_000;

/// The simple IMIX: frames of 64, 570 and 1518 bytes including FCS, in the ratio 7 : 4 : 1, with the long ones spread
/// out.
const IMIX: [u16; 12] = [60, 566, 60, 60, 566, 60, 1514, 60, 566, 60, 566, 60];

/// A stream of frames from one interface to another.
#[derive(Clone, Debug, PartialEq)]
pub struct Stream {
    /// The stream's name in reports.
    pub name: String,
    /// Index of the sending interface.
    pub from: usize,
    /// Index of the interface that should receive the frames.
    pub to: usize,
    /// A second uplink on which the frames may arrive instead: its interface and its tunnel.
    pub also_to: Option<(usize, Tunnel)>,
    /// The protocols that carry the probe, used round robin; at least one.
    pub inners: &'static [Inner],
    /// Frame lengths in bytes, used round robin; including the tag, excluding the FCS.
    pub frame_lens: Vec<u16>,
    /// The tagging of sent frames.
    pub sends: Tagging,
    /// The expected tagging of received frames.
    pub arrives: Tagging,
    /// The source MACs.
    pub source: MacRange,
    /// The destination MACs.
    pub destination: MacRange,
    /// The order in which the flows are used.
    pub order: Order,
    /// The fraction of broadcast frames, 0 to 1.
    pub broadcast: f64,
    /// The fraction of malformed frames, which no bridge may forward, 0 to 1.
    pub malformed: f64,
    /// The fraction of long frames whose payload is written and verified, 0 to 1.
    pub payloads: f64,
    /// The fraction of received batches that are verified in full, 0 to 1. Of the others, frames that arrive in order
    /// are checked only for their sequence number and length.
    pub verified: f64,
    /// Frames per second; `None`: as fast as possible.
    pub rate: Option<f64>,
}

impl Stream {
    /// The stream's flows, positioned at the first.
    pub fn flows(&self) -> Flows {
        Flows::new(self.source, self.destination, self.sends.count(), self.order)
    }

    /// The number of frames that arrive for each one sent; `None` if that differs from frame to frame.
    pub fn copies(&self) -> Option<usize> {
        let peers = self.arrives.tunnel().map_or(1, |tunnel| tunnel.our_vteps.per_vni);
        let copies = if self.broadcast > 0.0 { peers } else { 1 };
        (self.malformed == 0.0 && (copies == 1 || self.broadcast >= 1.0)).then_some(copies.into())
    }

    /// A stream that lets the device learn this stream's MACs: the same flows in order, with short unicast frames only.
    #[must_use]
    pub fn for_learning(&self, rate: f64) -> Self {
        Self {
            order: Order::Incremental,
            frame_lens: vec![MIN_TAGGED_LEN],
            broadcast: 0.0,
            malformed: 0.0,
            verified: 1.0,
            rate: Some(rate),
            ..self.clone()
        }
    }

    /// The same stream in the opposite direction.
    #[must_use]
    pub fn reversed(&self) -> Self {
        Self {
            from: self.to,
            to: self.from,
            also_to: None,
            sends: self.arrives,
            arrives: self.sends,
            source: self.destination,
            destination: self.source,
            ..self.clone()
        }
    }
}

/// The shortest tagged frame that still has Ethernet's minimum length without its tag.
const MIN_TAGGED_LEN: u16 = 64;

/// Length of a tunnel's headers in bytes, at most, over IPv4 and over IPv6.
const TUNNEL_OVERHEAD: [u16; 2] = [50, 70];

/// The keys of a `[streams.NAME]` section.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Section {
    from: String,
    to: String,
    also_to: Option<String>,
    inner: Option<String>,
    octets: Option<Value>,
    vlan: Option<Value>,
    arrives: Option<Value>,
    source: Option<String>,
    destination: Option<String>,
    sources: Option<i64>,
    destinations: Option<i64>,
    stations: Option<i64>,
    order: Option<String>,
    broadcast: Option<f64>,
    malformed: Option<f64>,
    payloads: Option<f64>,
    verified: Option<f64>,
    rate: Option<f64>,
}

/// Context for validating a section, which adds the key's name to errors.
struct Keys<'a> {
    stream: &'a str,
    interfaces: &'a [Interface],
    /// The tunnel of each interface, by index.
    tunnels: &'a [Option<Tunnel>],
}

pub(super) fn read(
    name: &str,
    value: Value,
    (interfaces, tunnels): (&[Interface], &[Option<Tunnel>]),
) -> Result<Stream, ProfileError> {
    let keys = Keys { stream: name, interfaces, tunnels };
    let section: Section = value.try_into().map_err(|error: toml::de::Error| {
        let remedy = "compare with the table of keys in docs/develop/loadgen.md";
        ProfileError::value(format!("streams.{name}"), error.message(), remedy)
    })?;
    let (from, to) = (keys.interface("from", &section.from)?, keys.interface("to", &section.to)?);
    let sends = match &section.vlan {
        None => Tagging::Untagged,
        Some(value) => keys.tagging("vlan", value, from)?,
    };
    let arrives = match section.arrives.as_ref().or(section.vlan.as_ref()) {
        None => Tagging::Untagged,
        Some(value) => keys.tagging("arrives", value, to)?,
    };
    if arrives != Tagging::Untagged && arrives.count() != sends.count() {
        let problem = format!("{} VLANs arrive where {} leave", arrives.count(), sends.count());
        let remedy = "write as many VLANs as in vlan, or \"untagged\"";
        return Err(keys.error("arrives", problem, remedy));
    }
    let both = section.stations;
    let sources = keys.count("sources", section.sources.or(both))?;
    let destinations = keys.count("destinations", section.destinations.or(both))?;
    Ok(Stream {
        name: name.to_owned(),
        from,
        to,
        also_to: section.also_to.as_deref().map(|name| keys.uplink(name, to)).transpose()?,
        inners: keys.inners(section.inner.as_deref())?,
        frame_lens: keys.frame_lens(section.octets.as_ref(), [from, to])?,
        sends,
        arrives,
        source: keys.mac_range("source", section.source.as_deref(), from, sources)?,
        destination: keys.mac_range(
            "destination",
            section.destination.as_deref(),
            to,
            destinations,
        )?,
        order: keys.order(section.order.as_deref())?,
        broadcast: keys.share("broadcast", section.broadcast)?,
        malformed: keys.share("malformed", section.malformed)?,
        payloads: keys.share("payloads", section.payloads.or(Some(1.0)))?,
        verified: keys.share("verified", section.verified.or(Some(1.0)))?,
        rate: keys.rate(section.rate)?,
    })
}

impl Keys<'_> {
    fn error(
        &self,
        key: &str,
        problem: impl Into<String>,
        remedy: impl Into<String>,
    ) -> ProfileError {
        ProfileError::value(format!("streams.{}.{key}", self.stream), problem, remedy)
    }

    fn interface(&self, key: &str, name: &str) -> Result<usize, ProfileError> {
        let found = self.interfaces.iter().position(|interface| interface.name.as_str() == name);
        found.ok_or_else(|| {
            let names: Vec<&str> =
                self.interfaces.iter().map(|interface| interface.name.as_str()).collect();
            let remedy = match names.as_slice() {
                [] => format!("add a section [interfaces.{name}]"),
                names => format!("write one of: {}", names.join(", ")),
            };
            self.error(key, format!("there is no interface {name:?}"), remedy)
        })
    }

    /// Finds a second uplink, which must lead to the same VTEPs as the interface `to`.
    fn uplink(&self, name: &str, to: usize) -> Result<(usize, Tunnel), ProfileError> {
        let index = self.interface("also_to", name)?;
        let ends = |tunnel: Tunnel| (tunnel.kind, tunnel.our_vteps, tunnel.their_vteps);
        match [index, to].map(|at| self.tunnels.get(at).copied().flatten()) {
            [Some(second), Some(first)] if ends(second) == ends(first) => Ok((index, second)),
            _ => Err(self.error(
                "also_to",
                format!("interface {name:?} has not the same tunnels as the interface of `to`"),
                "give both a [tunnels] section with the same kind, peers and remote_vtep",
            )),
        }
    }

    fn inners(&self, inner: Option<&str>) -> Result<&'static [Inner], ProfileError> {
        match inner {
            None | Some("raw") => Ok(&[Inner::Raw]),
            Some("ipv4") => Ok(&[Inner::Ipv4]),
            Some("ipv6") => Ok(&[Inner::Ipv6]),
            Some("both") => Ok(&[Inner::Ipv4, Inner::Ipv6]),
            Some(other) => {
                let remedy = "write \"raw\", \"ipv4\", \"ipv6\" or \"both\"";
                Err(self.error("inner", format!("{other:?} is not a valid protocol"), remedy))
            }
        }
    }

    /// Parses a range of VIDs, or of VNIs if the interface has a tunnel.
    fn tagging(&self, key: &str, value: &Value, interface: usize) -> Result<Tagging, ProfileError> {
        if let Some(by) = self.tunnels.get(interface).copied().flatten() {
            return self.tunnelled(key, value, by);
        }
        let refused = || {
            let remedy = "write a VID from 1 to 4094, a range such as \"100-199\", or \"untagged\"";
            self.error(key, format!("{value} names no VLAN"), remedy)
        };
        let vid = |text: &str| {
            let raw: u16 = text.trim().parse().map_err(|_| refused())?;
            VlanId::new(raw).map_err(|_| refused())
        };
        let text = match value {
            Value::Integer(number) => number.to_string(),
            Value::String(text) if text == "untagged" => return Ok(Tagging::Untagged),
            Value::String(text) => text.clone(),
            _ => return Err(refused()),
        };
        let (first, last) = text.split_once('-').unwrap_or((&text, &text));
        let (first, last) = (vid(first)?, vid(last)?);
        let count = last.get().checked_sub(first.get()).ok_or_else(refused)? + 1;
        Ok(Tagging::Tagged { first, count })
    }

    fn tunnelled(&self, key: &str, value: &Value, by: Tunnel) -> Result<Tagging, ProfileError> {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let (first, last) = text.split_once('-').unwrap_or((&text, &text));
        let vni = |text: &str| Vni::new(text.trim().parse().ok()?).ok();
        let range = vni(first).zip(vni(last)).and_then(|(first, last)| {
            let count = u16::try_from(last.get().checked_sub(first.get())? + 1).ok()?;
            Some(Tagging::Tunnelled { by, first, count })
        });
        range.ok_or_else(|| {
            let remedy = format!(
                "write a VNI from 1 to {}, or a range such as \"5100-5199\": there is a tunnel at this interface",
                Vni::MAX
            );
            self.error(key, format!("{value} names no VNI"), remedy)
        })
    }

    fn count(&self, key: &str, count: Option<i64>) -> Result<u32, ProfileError> {
        let count = count.unwrap_or(1);
        let in_range = u32::try_from(count).ok().filter(|count| (1..=MACS_MAX).contains(count));
        in_range.ok_or_else(|| {
            let remedy = format!("write a number from 1 to {MACS_MAX}");
            self.error(key, format!("{count} is not a valid number of stations"), remedy)
        })
    }

    /// Builds a MAC range. By default its addresses derive from the interface's index, so that both directions between
    /// two interfaces use the same MACs.
    fn mac_range(
        &self,
        key: &str,
        first: Option<&str>,
        interface: usize,
        count: u32,
    ) -> Result<MacRange, ProfileError> {
        let refused = |problem: String| {
            let remedy = "write a unicast MAC address, such as \"02:00:00:00:00:01\"";
            self.error(key, problem, remedy)
        };
        let first = match first {
            None => MacAddr::from_u64(
                0x0200_0000_0000 | (mac_number(self.interfaces, interface) + 1) << 32,
            ),
            Some(text) => {
                text.parse().map_err(|_| refused(format!("{text:?} is not a MAC address")))?
            }
        };
        let last = first.to_u64() + u64::from(count) - 1;
        if first.is_group() || first == MacAddr::ZERO {
            return Err(refused(format!("{first} is not a unicast MAC address")));
        }
        if last >> 40 != first.to_u64() >> 40 {
            let remedy = "start lower: the first byte must be the same for all stations";
            return Err(self.error(key, format!("{count} stations from {first} on"), remedy));
        }
        Ok(MacRange { first, count })
    }

    fn frame_lens(
        &self,
        value: Option<&Value>,
        ends: [usize; 2],
    ) -> Result<Vec<u16>, ProfileError> {
        let mtu = ends.iter().filter_map(|end| self.interfaces.get(*end)).map(|end| end.mtu).min();
        let tunnels = ends.iter().filter_map(|end| *self.tunnels.get(*end)?);
        let headers = tunnels.map(|tunnel| TUNNEL_OVERHEAD[usize::from(tunnel.ours.is_ipv6())]);
        // A frame may exceed the MTU by an Ethernet header and a tag.
        let most = mtu.unwrap_or(1500) + 18 - headers.max().unwrap_or_default();
        let refused = |value: &Value| {
            let least = Template::MIN_LEN;
            let remedy = format!(
                "write a length from {least} to {most}, a list of them, or \"imix\"; a longer frame \
                 needs a larger mtu of its interfaces"
            );
            self.error("octets", format!("{value} is not a valid frame length"), remedy)
        };
        let length = |value: &Value| {
            let length = value.as_integer().and_then(|length| u16::try_from(length).ok());
            let in_range =
                |length: &u16| usize::from(*length) >= Template::MIN_LEN && *length <= most;
            length.filter(in_range).ok_or_else(|| refused(value))
        };
        match value {
            None => Ok(vec![MIN_TAGGED_LEN]),
            Some(Value::String(text)) if text == "imix" => Ok(IMIX.to_vec()),
            Some(Value::Array(list)) if !list.is_empty() => list.iter().map(length).collect(),
            Some(value) => Ok(vec![length(value)?]),
        }
    }

    fn order(&self, order: Option<&str>) -> Result<Order, ProfileError> {
        match order {
            None | Some("incremental") => Ok(Order::Incremental),
            Some("random") => Ok(Order::Random),
            Some("trains") => Ok(Order::Trains),
            Some(other) => {
                let remedy = "write \"incremental\", \"random\" or \"trains\"";
                Err(self.error("order", format!("{other:?} is not a valid order"), remedy))
            }
        }
    }

    fn share(&self, key: &str, share: Option<f64>) -> Result<f64, ProfileError> {
        let share = share.unwrap_or(0.0);
        if (0.0..=1.0).contains(&share) {
            return Ok(share);
        }
        let remedy = "write a fraction of the frames from 0 to 1, such as 0.01";
        Err(self.error(key, format!("{share} is not a valid share"), remedy))
    }

    fn rate(&self, rate: Option<f64>) -> Result<Option<f64>, ProfileError> {
        match rate {
            Some(rate) if !(0.001..=1e9).contains(&rate) => {
                let remedy = "write frames per second, or leave it out for as fast as possible";
                Err(self.error("rate", format!("{rate} is not a valid rate"), remedy))
            }
            rate => Ok(rate),
        }
    }
}

const _: () = assert!(Template::MIN_LEN >= 18 + Probe::LEN);
