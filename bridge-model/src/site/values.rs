//! Values of fields: from what is written to what it means.

use std::borrow::Cow;
use std::fmt;
use std::net::IpAddr;
use std::num::NonZeroU16;
use std::str::FromStr;
use std::time::Duration;

use super::error::{COLLECTED_MAX, SiteError};
use super::node::{Node, Value};
use crate::compile::{OverLimit, StormLimits, StormRate};
use crate::lacp::{Mode, Rate};
use crate::text::{
    AllowedVlans, BareNumber, Quoted, is_keyword, parse_bool, parse_duration, parse_number,
};
use crate::topology::{
    AdminState, Ageing, RedundancyMode, ReservedPolicy, StormControl, UNLIMITED, VlanSet,
};
use crate::types::{IndividualMac, MacAddr, Name, Tpid, VlanId, Vni};

use super::object::Object;

/// A value is split at no more commas than this; the rest then fails as one item.
const COMMA_ITEMS_MAX: usize = 65_536;

const NO_STORM_CONTROL: StormControl =
    StormControl { port: StormLimits::NONE, per_vlan: StormLimits::NONE };

/// Errors found so far. Reading goes on after an error, with the value left out.
pub(super) type Errors = Vec<SiteError>;

/// Whether so much is wrong that reading on would only cost time and memory.
pub(super) fn is_full(errors: &[SiteError]) -> bool {
    errors.len() >= COLLECTED_MAX
}

/// Reads a value, or notes why it cannot be read.
pub(super) type Read<T> = fn(&mut Errors, &Node) -> Option<T>;

/// Notes that the value of `node` cannot be read.
pub(super) fn refuse<T>(
    errors: &mut Errors,
    node: &Node,
    message: impl fmt::Display,
    help: &str,
) -> Option<T> {
    errors.push(SiteError::at(&node.place, "value", message.to_string(), help.to_owned()));
    None
}

pub(super) fn scalar<'n>(errors: &mut Errors, node: &'n Node, expected: &str) -> Option<&'n str> {
    match &node.value {
        Value::Scalar(text) => Some(text),
        other => {
            let message = format!("expected {expected}, found {}", other.what());
            refuse(errors, node, message, &format!("write {expected}"))
        }
    }
}

/// A value whose type knows how to read it and whose error says what is expected.
fn parsed<T: FromStr<Err: fmt::Display>>(
    errors: &mut Errors,
    node: &Node,
    (expected, help): (&str, &str),
) -> Option<T> {
    let text = scalar(errors, node, expected)?;
    match text.parse() {
        Ok(value) => Some(value),
        Err(error) => refuse(errors, node, error, help),
    }
}

/// Notes that `text`, the value of `node`, is not what was expected.
pub(super) fn mismatch<T>(
    errors: &mut Errors,
    node: &Node,
    text: &str,
    expected: &str,
) -> Option<T> {
    refuse(
        errors,
        node,
        format!("{} is not {expected}", Quoted(text)),
        &format!("write {expected}"),
    )
}

/// Whether `node` is `keyword`, in any spelling.
pub(super) fn is_word(node: &Node, keyword: &str) -> bool {
    matches!(&node.value, Value::Scalar(text) if is_keyword(text, keyword))
}

pub(super) fn word<T: Copy>(errors: &mut Errors, node: &Node, words: &[(&str, T)]) -> Option<T> {
    if let Some((_, value)) = words.iter().find(|(word, _)| is_word(node, word)) {
        return Some(*value);
    }
    let all: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
    let expected = all.join(" or ");
    let text = scalar(errors, node, &expected)?;
    mismatch(errors, node, text, &expected)
}

pub(super) fn number(errors: &mut Errors, node: &Node, expected: &str) -> Option<u64> {
    let text = scalar(errors, node, expected)?;
    parse_number(text).or_else(|| mismatch(errors, node, text, expected))
}

pub(super) fn name(errors: &mut Errors, node: &Node) -> Option<Name> {
    let error = match scalar(errors, node, "a name")?.parse::<Name>() {
        Ok(name) => return Some(name),
        Err(error) => error,
    };
    let help = match error.suggestion() {
        Some(name) => format!("write {name}; `description` can hold the original name"),
        None => "use ASCII letters, digits, '-', '_' and '.'".to_owned(),
    };
    refuse(errors, node, error, &help)
}

pub(super) fn address(errors: &mut Errors, node: &Node) -> Option<IpAddr> {
    let expected = "an IPv4 or IPv6 address";
    let text = scalar(errors, node, expected)?;
    text.trim().parse().ok().or_else(|| {
        let help = "write an address such as 192.0.2.1 or 2001:db8::1";
        refuse(errors, node, format!("{} is not {expected}", Quoted(text)), help)
    })
}

pub(super) fn mac(errors: &mut Errors, node: &Node) -> Option<MacAddr> {
    parsed(errors, node, ("a MAC address", "write six bytes such as 52:54:00:12:34:56"))
}

pub(super) fn station(errors: &mut Errors, node: &Node) -> Option<IndividualMac> {
    let mac = mac(errors, node)?;
    IndividualMac::try_from(mac).ok().or_else(|| {
        let message = format!("{mac} is not a unicast MAC address");
        refuse(
            errors,
            node,
            message,
            "the first byte of a unicast address is even, and the address is not all zeros",
        )
    })
}

pub(super) fn vid(errors: &mut Errors, node: &Node) -> Option<VlanId> {
    let raw = number(errors, node, "a VLAN id from 1 to 4094")?;
    u32::try_from(raw).ok().and_then(|raw| VlanId::try_from(raw).ok()).or_else(|| {
        refuse(errors, node, format!("{raw} is not a VLAN id"), "a VLAN id is 1 to 4094")
    })
}

pub(super) fn vni(errors: &mut Errors, node: &Node) -> Option<Vni> {
    let raw = number(errors, node, "a VNI from 1 to 16777215")?;
    u32::try_from(raw)
        .ok()
        .and_then(|raw| Vni::new(raw).ok())
        .or_else(|| refuse(errors, node, format!("{raw} is not a VNI"), "a VNI is 1 to 16777215"))
}

pub(super) fn tpid(errors: &mut Errors, node: &Node) -> Option<Tpid> {
    let help = "write 0x8100 (customer tag) or 0x88a8 (service tag)";
    parsed(errors, node, ("0x8100 or 0x88a8", help))
}

/// 1 to 4294967295.
pub(super) fn count(errors: &mut Errors, node: &Node) -> Option<u32> {
    let raw = number(errors, node, "a number from 1 to 4294967295")?;
    u32::try_from(raw)
        .ok()
        .filter(|count| *count > 0)
        .or_else(|| refuse(errors, node, format!("{raw} is out of range"), "write 1 to 4294967295"))
}

/// 1 to 65535.
pub(super) fn positive(errors: &mut Errors, node: &Node) -> Option<NonZeroU16> {
    let raw = number(errors, node, "a number from 1 to 65535")?;
    u16::try_from(raw)
        .ok()
        .and_then(NonZeroU16::new)
        .or_else(|| refuse(errors, node, format!("{raw} is out of range"), "write 1 to 65535"))
}

/// 0 to 65535.
pub(super) fn priority(errors: &mut Errors, node: &Node) -> Option<u16> {
    let raw = number(errors, node, "a priority from 0 to 65535")?;
    u16::try_from(raw)
        .ok()
        .or_else(|| refuse(errors, node, format!("{raw} is out of range"), "write 0 to 65535"))
}

pub(super) fn lacp_mode(errors: &mut Errors, node: &Node) -> Option<Mode> {
    word(errors, node, &[Mode::Active, Mode::Passive].map(|mode| (mode.name(), mode)))
}

pub(super) fn lacp_rate(errors: &mut Errors, node: &Node) -> Option<Rate> {
    word(errors, node, &[Rate::Fast, Rate::Slow].map(|rate| (rate.name(), rate)))
}

pub(super) fn truth(errors: &mut Errors, node: &Node) -> Option<bool> {
    let expected = "true or false";
    let text = scalar(errors, node, expected)?;
    parse_bool(text).or_else(|| mismatch(errors, node, text, expected))
}

pub(super) fn admin(errors: &mut Errors, node: &Node) -> Option<AdminState> {
    word(errors, node, &[("up", AdminState::Up), ("down", AdminState::Down)])
}

pub(super) fn over_limit(errors: &mut Errors, node: &Node) -> Option<OverLimit> {
    word(errors, node, &[("forward", OverLimit::Forward), ("drop", OverLimit::Drop)])
}

pub(super) fn mode(errors: &mut Errors, node: &Node) -> Option<RedundancyMode> {
    let modes = [RedundancyMode::Lease, RedundancyMode::StpTransparent, RedundancyMode::Mlag];
    word(errors, node, &modes.map(|mode| (mode.name(), mode)))
}

pub(super) fn policy(errors: &mut Errors, node: &Node) -> Option<ReservedPolicy> {
    let policies = [ReservedPolicy::Pass, ReservedPolicy::Drop];
    word(errors, node, &policies.map(|policy| (policy.name(), policy)))
}

/// Whole seconds: `300`, `300s`, `5m`.
pub(super) fn ageing(errors: &mut Errors, node: &Node) -> Option<Ageing> {
    let help = "choose whole seconds from 10s to 86400s; the default is 300s";
    let ageing = duration(errors, node, BareNumber::Seconds, help)?;
    if ageing.subsec_nanos() != 0 {
        return refuse(errors, node, format!("{ageing:?} is not a whole number of seconds"), help);
    }
    Ageing::from_secs(ageing.as_secs()).map_or_else(|error| refuse(errors, node, error, help), Some)
}

/// A protocol timer in whole milliseconds: `100ms`, `1.5s`. It needs its unit.
pub(super) fn interval(errors: &mut Errors, node: &Node) -> Option<Duration> {
    let help = "write whole milliseconds or seconds with their unit: 100ms, 1s";
    let interval = duration(errors, node, BareNumber::Refused, help)?;
    if !interval.subsec_nanos().is_multiple_of(1_000_000) {
        let message = format!("{interval:?} is not a whole number of milliseconds");
        return refuse(errors, node, message, help);
    }
    Some(interval)
}

fn duration(errors: &mut Errors, node: &Node, bare: BareNumber, help: &str) -> Option<Duration> {
    let text = scalar(errors, node, "a duration")?;
    parse_duration(text, bare).map_or_else(|error| refuse(errors, node, error, help), Some)
}

/// A list whose items are read one by one.
pub(super) fn list<T>(errors: &mut Errors, node: &Node, read: Read<T>) -> Option<Vec<T>> {
    let Value::List(items) = &node.value else {
        let message = format!("expected a list, found {}", node.value.what());
        return refuse(
            errors,
            node,
            message,
            "write a list: [a, b], or one item per line after '-'",
        );
    };
    each(errors, items, read)
}

/// Reads all items, so that every error is found.
pub(super) fn each<T>(errors: &mut Errors, items: &[Node], read: Read<T>) -> Option<Vec<T>> {
    let mut values = Vec::new();
    for item in items {
        if is_full(errors) {
            return None;
        }
        values.extend(read(errors, item));
    }
    (values.len() == items.len()).then_some(values)
}

/// The items of a list, of one value, or of values between commas as tables print them.
pub(super) fn items(node: &Node) -> Cow<'_, [Node]> {
    match &node.value {
        Value::List(items) => Cow::Borrowed(items),
        Value::Scalar(text) if text.contains(',') => {
            let item = |part: &str| Node {
                place: node.place.clone(),
                value: Value::Scalar(part.trim().to_owned()),
            };
            text.splitn(COMMA_ITEMS_MAX, ',').map(item).collect()
        }
        _ => Cow::Borrowed(std::slice::from_ref(node)),
    }
}

pub(super) fn names(errors: &mut Errors, node: &Node) -> Option<Vec<Name>> {
    each(errors, &items(node), name)
}

/// The VIDs that a trunk allows: `[10, "20-30"]`, `10,20-30`, `none`. `all` reads as no value, like a key
/// that is left out.
pub(super) fn vids(errors: &mut Errors, node: &Node) -> Option<VlanSet> {
    let items = match &node.value {
        Value::List(items) => items.as_slice(),
        _ => std::slice::from_ref(node),
    };
    let help = "write VLAN ids and ranges such as \"10,20-30\", or `all`, or `none`";
    let mut allowed = Some(VlanSet::default());
    for item in items {
        if is_full(errors) {
            return None;
        }
        match (parsed(errors, item, ("VLAN ids", help)), &mut allowed) {
            (Some(AllowedVlans::Only(more)), Some(set)) => set.add(&more),
            (Some(AllowedVlans::Linked), _) if items.len() > 1 => {
                allowed = refuse(errors, item, "`all` cannot be one item among others", help);
            }
            _ => allowed = None,
        }
    }
    allowed
}

/// Limits of storm control; on a trunk also `perVlan`.
pub(super) fn storm_on_trunk(errors: &mut Errors, node: &Node) -> Option<StormControl> {
    if is_unlimited(node) {
        return Some(NO_STORM_CONTROL);
    }
    let mut object = Object::open(errors, node, "stormControl")?;
    let port = limits(&mut object, StormLimits::STANDARD);
    let per_vlan = object.optional("perVlan", |errors, node| {
        if is_unlimited(node) {
            return Some(StormLimits::NONE);
        }
        let mut object = Object::open(errors, node, "perVlan")?;
        let limits = limits(&mut object, StormLimits::NONE);
        object.close();
        Some(limits)
    });
    object.close();
    Some(StormControl { port, per_vlan: per_vlan.unwrap_or_default() })
}

pub(super) fn storm_on_access(errors: &mut Errors, node: &Node) -> Option<StormControl> {
    if is_unlimited(node) {
        return Some(NO_STORM_CONTROL);
    }
    let mut object = Object::open(errors, node, "stormControl")?;
    let port = limits(&mut object, StormLimits::STANDARD);
    object.close();
    Some(StormControl { port, per_vlan: StormLimits::NONE })
}

/// What is not there stays at its standard.
fn limits(object: &mut Object<'_, '_>, standard: StormLimits) -> StormLimits {
    StormLimits {
        broadcast: object.optional("broadcast", limit).unwrap_or(standard.broadcast),
        multicast: object.optional("multicast", limit).unwrap_or(standard.multicast),
        unknown_unicast: object
            .optional("unknownUnicast", limit)
            .unwrap_or(standard.unknown_unicast),
    }
}

/// A rate, or that there is none.
#[expect(clippy::option_option, reason = "the outer one is an error, as everywhere here")]
fn limit(errors: &mut Errors, node: &Node) -> Option<Option<StormRate>> {
    if is_unlimited(node) { Some(None) } else { rate(errors, node).map(Some) }
}

fn is_unlimited(node: &Node) -> bool {
    // YAML 1.1 tools rewrite `off` as `false`.
    [UNLIMITED, "off", "false", "disabled"].iter().any(|keyword| is_word(node, keyword))
}

/// A rate, alone or with its burst.
fn rate(errors: &mut Errors, node: &Node) -> Option<StormRate> {
    if let Value::Map(_) = node.value {
        let mut object = Object::open(errors, node, "rate")?;
        let frames_per_second = object.required("framesPerSecond", count);
        let burst = object.optional("burst", count);
        object.close();
        let rate = StormRate::per_second(frames_per_second?);
        return Some(StormRate { burst: burst.unwrap_or(rate.burst), ..rate });
    }
    count(errors, node).map(StormRate::per_second)
}
