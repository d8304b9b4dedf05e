//! Readers and writers for the value types of the site file.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU16;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use super::error::{COLLECTED_MAX, SiteError};
use super::keys::{Format, Key, Mapping, site_keys};
use super::node::{Node, Value};
use crate::lacp::{Mode, Rate};
use crate::text::{BareNumber, Quoted, is_keyword, parse_bool, parse_duration, parse_number};
use crate::topology::{
    AdminState, Ageing, AllowedVlans, Binding, Direction, NativeEgress, OverLimit, RedundancyMode,
    ReservedPolicy, Value as Written, VlanSet,
};
use crate::types::{IndividualMac, MacAddr, Name, Tpid, VlanId, Vni};

/// Maximum number of items in a comma-separated value. Any text beyond that stays in the last item, which then fails to
/// parse.
const COMMA_ITEMS_MAX: usize = 65_536;

/// Errors found so far. Reading goes on after an error, with the value left out.
pub(super) type Errors = Vec<SiteError>;

/// Whether the error limit is reached, so parsing should stop.
pub(super) fn is_full(errors: &[SiteError]) -> bool {
    errors.len() >= COLLECTED_MAX
}

/// Reads a value, or records an error.
pub(super) type Read<T> = fn(&mut Errors, &Node) -> Option<T>;

/// Records an error for the value of `node`, and returns `None`.
pub(super) fn refuse<T>(
    errors: &mut Errors,
    node: &Node,
    message: impl fmt::Display,
    help: &str,
) -> Option<T> {
    errors.push(SiteError::at(&node.location, "value", message.to_string(), help.to_owned()));
    None
}

pub(super) fn scalar<'n>(errors: &mut Errors, node: &'n Node, expected: &str) -> Option<&'n str> {
    match &node.value {
        Value::Scalar(text) => Some(text),
        other => {
            let message = format!("expected {expected}, found {}", other.type_name());
            refuse(errors, node, message, &format!("write {expected}"))
        }
    }
}

/// Reads a value through `FromStr`, using its error as the message.
pub(super) fn parsed<T: FromStr<Err: fmt::Display>>(
    errors: &mut Errors,
    node: &Node,
    expected: &str,
    help: &str,
) -> Option<T> {
    let text = scalar(errors, node, expected)?;
    match text.parse() {
        Ok(value) => Some(value),
        Err(error) => refuse(errors, node, error, help),
    }
}

/// Records that `text`, the value of `node`, is not what was expected.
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

/// The keyword that lifts a limit.
pub(super) const UNLIMITED: &str = "unlimited";

pub(super) fn is_unlimited(node: &Node) -> bool {
    // YAML 1.1 tools rewrite `off` as `false`.
    [UNLIMITED, "off", "false", "disabled"].iter().any(|keyword| is_word(node, keyword))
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

/// Reads a number within `range`. Error messages refer to the value as `noun`.
pub(super) fn between<T: TryFrom<u64>>(
    errors: &mut Errors,
    node: &Node,
    noun: &str,
    range: RangeInclusive<u64>,
) -> Option<T> {
    let span = format!("{} to {}", range.start(), range.end());
    let raw = number(errors, node, &format!("{noun} from {span}"))?;
    let value = T::try_from(raw).ok().filter(|_| range.contains(&raw));
    value.or_else(|| {
        refuse(errors, node, format!("{raw} is out of range"), &format!("write {span}"))
    })
}

pub(crate) const NAME: Format<Name> = Format {
    holds: "a name: letters, digits, `-`, `_` and `.`",
    read: |errors, node| {
        let error = match scalar(errors, node, "a name")?.parse::<Name>() {
            Ok(name) => return Some(name),
            Err(error) => error,
        };
        let help = match error.suggestion() {
            Some(name) => format!("write {name}; `description` can hold the original name"),
            None => format!("use up to {} ASCII letters, digits, '-', '_' and '.'", Name::MAX_LEN),
        };
        refuse(errors, node, error, &help)
    },
    write: |it| Written::text(it),
};

fn mac(errors: &mut Errors, node: &Node) -> Option<MacAddr> {
    parsed(errors, node, "a MAC address", "write six bytes such as 52:54:00:12:34:56")
}

pub(crate) const UNICAST_MAC: Format<IndividualMac> = Format {
    holds: "an individual MAC address",
    read: |errors, node| {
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
    },
    write: |it| Written::text(it),
};

pub(crate) const VID: Format<VlanId> = Format {
    holds: "1 to 4094",
    read: |errors, node| {
        let raw = number(errors, node, "a VLAN id from 1 to 4094")?;
        u32::try_from(raw).ok().and_then(|raw| VlanId::try_from(raw).ok()).or_else(|| {
            refuse(errors, node, format!("{raw} is not a VLAN id"), "a VLAN id is 1 to 4094")
        })
    },
    write: |it| Written::number(it.get()),
};

pub(crate) const VNI: Format<Vni> = Format {
    holds: "1 to 16777215",
    read: |errors, node| {
        let raw = number(errors, node, "a VNI from 1 to 16777215")?;
        u32::try_from(raw).ok().and_then(|raw| Vni::new(raw).ok()).or_else(|| {
            refuse(errors, node, format!("{raw} is not a VNI"), "a VNI is 1 to 16777215")
        })
    },
    write: |it| Written::number(it.get()),
};

pub(crate) const TPID: Format<Tpid> = Format {
    holds: "0x8100 or 0x88a8",
    read: |errors, node| {
        let help = "write 0x8100 (customer tag) or 0x88a8 (service tag)";
        parsed(errors, node, "0x8100 or 0x88a8", help)
    },
    write: |it| Written::Hex(it.ether_type()),
};

pub(super) const COUNT: Format<u32> = Format {
    holds: "a whole number from 1",
    read: |errors, node| between(errors, node, "a number", 1..=u32::MAX.into()),
    write: |it| Written::number(*it),
};

pub(crate) const POSITIVE: Format<NonZeroU16> = Format {
    holds: "1 to 65535",
    read: |errors, node| between(errors, node, "a number", 1..=65_535).and_then(NonZeroU16::new),
    write: |it| Written::number(it.get()),
};

pub(crate) const PRIORITY: Format<u16> = Format {
    holds: "0 to 65535",
    read: |errors, node| between(errors, node, "a priority", 0..=65_535),
    write: |it| Written::number(*it),
};

/// The format of an enum whose `name` gives its keyword.
macro_rules! keywords {
    ($holds:literal, $values:expr) => {
        Format {
            holds: $holds,
            read: |errors, node| word(errors, node, &$values.map(|it| (it.name(), it))),
            write: |it| Written::text(it.name()),
        }
    };
}
pub(super) use keywords;

pub(crate) const LACP_MODE: Format<Mode> =
    keywords!("active, passive or static", [Mode::Active, Mode::Passive, Mode::Static]);

pub(crate) const LACP_RATE: Format<Rate> = keywords!("fast or slow", [Rate::Fast, Rate::Slow]);

pub(crate) const ADMIN: Format<AdminState> =
    keywords!("`up` or `down`", [AdminState::Up, AdminState::Down]);

pub(crate) const MODE: Format<RedundancyMode> = keywords!(
    "`lease`, `stp-transparent` or `mlag`",
    [RedundancyMode::Lease, RedundancyMode::StpTransparent, RedundancyMode::Mlag]
);

pub(crate) const NATIVE_EGRESS: Format<NativeEgress> =
    keywords!("`tagged` or `untagged`", [NativeEgress::Tagged, NativeEgress::Untagged]);

pub(crate) const DIRECTION: Format<Direction> =
    keywords!("`rx`, `tx` or `both`", [Direction::Rx, Direction::Tx, Direction::Both]);

const POLICY: Format<ReservedPolicy> =
    keywords!("`pass` or `drop`", [ReservedPolicy::Pass, ReservedPolicy::Drop]);

pub(super) const OVER_LIMIT: Format<OverLimit> = Format {
    holds: "`forward` or `drop`",
    read: |errors, node| {
        word(errors, node, &[("forward", OverLimit::Forward), ("drop", OverLimit::Drop)])
    },
    write: |it| Written::text(if *it == OverLimit::Drop { "drop" } else { "forward" }),
};

pub(crate) const BOOL: Format<bool> = Format {
    holds: "true or false",
    read: |errors, node| {
        let text = scalar(errors, node, "true or false")?;
        parse_bool(text).or_else(|| mismatch(errors, node, text, "true or false"))
    },
    write: |it| Written::Bool(*it),
};

/// The format of an ageing time, in whole seconds: `300`, `300s`, `5m`.
pub(crate) const AGEING: Format<Ageing> = Format {
    holds: "10s to 24h, such as 300s or 5m",
    read: |errors, node| {
        let help = "choose whole seconds from 10s to 86400s; the default is 300s";
        let ageing = duration(errors, node, BareNumber::Seconds, help)?;
        if ageing.subsec_nanos() != 0 {
            return refuse(
                errors,
                node,
                format!("{ageing:?} is not a whole number of seconds"),
                help,
            );
        }
        Ageing::from_secs(ageing.as_secs())
            .map_or_else(|error| refuse(errors, node, error, help), Some)
    },
    write: |it| write_interval(&it.get()),
};

/// Reads a protocol timer in whole milliseconds: `100ms`, `1.5s`. The unit is required.
pub(super) fn interval(errors: &mut Errors, node: &Node) -> Option<Duration> {
    let help = "write whole milliseconds or seconds with their unit: 100ms, 1s";
    let interval = duration(errors, node, BareNumber::Refused, help)?;
    if !interval.subsec_nanos().is_multiple_of(1_000_000) {
        let message = format!("{interval:?} is not a whole number of milliseconds");
        return refuse(errors, node, message, help);
    }
    Some(interval)
}

pub(super) fn write_interval(interval: &Duration) -> Written {
    Written::Text(match interval.subsec_millis() {
        0 => format!("{}s", interval.as_secs()),
        _ => format!("{}ms", interval.as_millis()),
    })
}

fn duration(errors: &mut Errors, node: &Node, bare: BareNumber, help: &str) -> Option<Duration> {
    let text = scalar(errors, node, "a duration")?;
    parse_duration(text, bare).map_or_else(|error| refuse(errors, node, error, help), Some)
}

/// A list whose items are read one by one.
pub(super) fn list<T>(errors: &mut Errors, node: &Node, read: Read<T>) -> Option<Vec<T>> {
    let Value::List(items) = &node.value else {
        let message = format!("expected a list, found {}", node.value.type_name());
        return refuse(
            errors,
            node,
            message,
            "write a list: [a, b], or one item per line after '-'",
        );
    };
    each(errors, items, read)
}

pub(super) fn write_mappings(mappings: &[impl Mapping]) -> Written {
    Written::List(mappings.iter().map(Mapping::to_value).collect())
}

/// Reads every item, even after a failure, so that all errors are reported. Returns `None` if any item failed.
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

/// The items of a list, a single value, or comma-separated values as tables print them.
pub(super) fn items(node: &Node) -> Cow<'_, [Node]> {
    match &node.value {
        Value::List(items) => Cow::Borrowed(items),
        Value::Scalar(text) if text.contains(',') => {
            let item = |part: &str| Node {
                location: node.location.clone(),
                value: Value::Scalar(part.trim().to_owned()),
            };
            text.splitn(COMMA_ITEMS_MAX, ',').map(item).collect()
        }
        _ => Cow::Borrowed(std::slice::from_ref(node)),
    }
}

pub(crate) const NAMES: Format<Vec<Name>> = Format {
    holds: "a list of names",
    read: |errors, node| each(errors, &items(node), NAME.read),
    write: |it| Written::texts(it),
};

pub(crate) const LAG_MEMBERS: Format<Vec<Binding>> = Format {
    holds: "a list of {host, interface}",
    read: |errors, node| list(errors, node, |e, item| Binding::read_nested(e, item, "lag member")),
    write: |it| write_mappings(it),
};

site_keys! {
    pub(crate) struct ReservedKeys {
        /// The reserved address.
        address: MacAddr => Key::new("address", RESERVED_MAC);
        /// Whether frames to it pass from trunk to trunk.
        action: ReservedPolicy => Key::new("action", POLICY);
    }
}

const RESERVED_MAC: Format<MacAddr> =
    Format { holds: "01:80:c2:00:00:0X or :2X", read: mac, write: |it| Written::text(it) };

pub(crate) const RESERVED: Format<BTreeMap<MacAddr, ReservedPolicy>> = Format {
    holds: "a list",
    read: |errors, node| {
        let all =
            list(errors, node, |e, item| ReservedKeys::read_nested(e, item, "reserved address"));
        Some(all?.into_iter().map(|it| (it.address, it.action)).collect())
    },
    write: |all| {
        let all = all.iter().map(|(&address, &action)| ReservedKeys { address, action }.to_value());
        Written::List(all.collect())
    },
};

/// The VIDs that a trunk allows: `[10, "20-30"]`, `10,20-30`, `none`. `all` reads as no value, like a key
/// that is left out.
pub(crate) const VIDS: Format<VlanSet> = Format {
    holds: r#"VIDs and ranges, such as [10, "20-30"] or "10,20-30"; all; none"#,
    read: |errors, node| {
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
            match (parsed(errors, item, "VLAN ids", help), &mut allowed) {
                (Some(AllowedVlans::Only(more)), Some(set)) => set.add(&more),
                (Some(AllowedVlans::Linked), _) if items.len() > 1 => {
                    allowed = refuse(errors, item, "`all` cannot be one item among others", help);
                }
                _ => allowed = None,
            }
        }
        allowed
    },
    write: |set| {
        let range = |(first, last): (VlanId, VlanId)| {
            if first == last {
                (VID.write)(&first)
            } else {
                Written::Text(format!("{first}-{last}"))
            }
        };
        Written::List(set.ranges().into_iter().map(range).collect())
    },
};

/// The VIDs that a trunk is preferred for. They are written like [`VIDS`], but `all` is the set of all VIDs.
pub(crate) const PREFERRED_VIDS: Format<VlanSet> = Format {
    read: |errors, node| Some((VIDS.read)(errors, node).unwrap_or_else(VlanSet::all)),
    ..VIDS
};
