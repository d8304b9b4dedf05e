//! The value of `stormControl`.

use super::keys::{Format, Key, KeyInfo, Mapping, site_keys};
use super::node::{Node, Value};
use super::object::Object;
use super::values::{COUNT, Errors, UNLIMITED, is_unlimited};
use crate::topology::{StormControl, StormLimits, StormRate, Value as Written};

const PER_VLAN: &str = "perVlan";

/// The text of [`StormLimits::STANDARD`], as shown in the site-file reference.
pub(crate) const STORM_DEFAULT: &str =
    "{broadcast: 10000, multicast: 100000, unknownUnicast: 1000000}";

type Slot = fn(&mut StormLimits) -> &mut Option<StormRate>;

/// The key, field and description of each rate. Their defaults depend on context, so `site_keys!` cannot declare them.
const RATES: [(&str, Slot, &str); 3] = [
    ("broadcast", |it| &mut it.broadcast, "Limit on frames to ff:ff:ff:ff:ff:ff."),
    ("multicast", |it| &mut it.multicast, "Limit on frames to other group addresses."),
    (
        "unknownUnicast",
        |it| &mut it.unknown_unicast,
        "Limit on frames to MACs that are not in the MAC table.",
    ),
];

pub(crate) const TRUNK_STORM: Format<StormControl> = Format {
    holds: "a mapping",
    read: |errors, node| {
        mapping(errors, node, "stormControl", StormControl::OFF, |object| {
            let port = read_limits(object, StormLimits::STANDARD);
            let per_vlan = object.optional(PER_VLAN, |errors, node| {
                let none = StormLimits::NONE;
                mapping(errors, node, PER_VLAN, none, |object| read_limits(object, none))
            });
            StormControl { port, per_vlan: per_vlan.unwrap_or_default() }
        })
    },
    write,
};

pub(crate) const ACCESS_STORM: Format<StormControl> = Format {
    holds: "a mapping with broadcast, multicast, unknownUnicast",
    read: |errors, node| {
        mapping(errors, node, "stormControl", StormControl::OFF, |object| StormControl {
            port: read_limits(object, StormLimits::STANDARD),
            ..StormControl::OFF
        })
    },
    write: |storm| write(&StormControl { port: storm.port, ..StormControl::OFF }),
};

/// The keys inside [`TRUNK_STORM`].
pub(crate) fn trunk_storm_keys() -> Vec<KeyInfo> {
    let mut standard = StormLimits::STANDARD;
    let rates = RATES.map(|(name, slot, meaning)| KeyInfo {
        name,
        holds: "frames per second, or {framesPerSecond: N, burst: N}",
        default: slot(&mut standard).map(|rate| rate.frames_per_second.to_string()),
        meaning,
        ..KeyInfo::default()
    });
    let per_vlan = KeyInfo {
        name: PER_VLAN,
        holds: "a mapping with the same three keys",
        default: Some("no limit".to_owned()),
        meaning: "The same limits for each VID on its own.",
        ..KeyInfo::default()
    };
    rates.into_iter().chain([per_vlan]).collect()
}

/// Reads a mapping, or a keyword that means no limit.
fn mapping<T>(
    errors: &mut Errors,
    node: &Node,
    noun: &'static str,
    unlimited: T,
    read: impl FnOnce(&mut Object<'_, '_>) -> T,
) -> Option<T> {
    if is_unlimited(node) {
        return Some(unlimited);
    }
    let mut object = Object::open(errors, node, noun)?;
    let value = read(&mut object);
    object.close();
    Some(value)
}

/// Reads the rates. An omitted rate keeps its value from `limits`.
fn read_limits(object: &mut Object<'_, '_>, mut limits: StormLimits) -> StormLimits {
    for (key, slot, _) in RATES {
        let rate = object.optional(key, |errors, node| {
            if is_unlimited(node) { Some(None) } else { read_rate(errors, node).map(Some) }
        });
        if let Some(rate) = rate {
            *slot(&mut limits) = rate;
        }
    }
    limits
}

site_keys! {
    struct RateKeys {
        /// The rate.
        frames_per_second: u32 => Key::new("framesPerSecond", COUNT);
        /// The depth of the token bucket, in frames.
        burst: Option<u32> = None => Key::optional("burst", COUNT);
    }
}

/// Reads a storm control rate: a plain number, or a mapping with an optional burst.
fn read_rate(errors: &mut Errors, node: &Node) -> Option<StormRate> {
    if !matches!(node.value, Value::Map(_)) {
        return (COUNT.read)(errors, node).map(StormRate::per_second);
    }
    let keys = RateKeys::read_nested(errors, node, "rate")?;
    let rate = StormRate::per_second(keys.frames_per_second);
    Some(StormRate { burst: keys.burst.unwrap_or(rate.burst), ..rate })
}

fn write(storm: &StormControl) -> Written {
    let mut entries = write_limits(storm.port, StormLimits::STANDARD);
    if storm.per_vlan != StormLimits::NONE {
        entries.push((PER_VLAN, Written::Map(write_limits(storm.per_vlan, StormLimits::NONE))));
    }
    if entries.is_empty() { Written::Absent } else { Written::Map(entries) }
}

/// The rates that differ from `default`.
fn write_limits(mut limits: StormLimits, mut default: StormLimits) -> Vec<(&'static str, Written)> {
    let value = |rate: Option<StormRate>| match rate {
        Some(StormRate { frames_per_second, burst }) => {
            RateKeys { frames_per_second, burst: Some(burst) }.to_value()
        }
        None => Written::text(UNLIMITED),
    };
    let changed = RATES.into_iter().filter_map(|(key, slot, _)| {
        let rate = *slot(&mut limits);
        (rate != *slot(&mut default)).then(|| (key, value(rate)))
    });
    changed.collect()
}
