//! The value of `sourceGuard`.

use std::collections::BTreeSet;

use ipnet::IpNet;

use super::keys::{Format, Mapping};
use super::node::{Node, Value};
use super::values::{Errors, each, is_unlimited, is_word, items, refuse, scalar};
use crate::topology::{InvalidSources, SourceGuard, Value as Written};

pub(crate) const SOURCE_GUARD: Format<Option<SourceGuard>> = Format {
    holds: "addresses and prefixes, or {addresses: LIST, dhcpServer: true}, or `off`",
    read: |errors, node| {
        if is_unlimited(node) || is_word(node, "none") {
            Some(None)
        } else if matches!(node.value, Value::Map(_)) {
            SourceGuard::read_nested(errors, node, "source guard").map(Some)
        } else {
            (SOURCES.read)(errors, node).map(|addresses| Some(SourceGuard::new(addresses)))
        }
    },
    write: |guard| guard.as_ref().map_or(Written::Absent, Mapping::to_value),
};

pub(crate) const SOURCES: Format<BTreeSet<IpNet>> = Format {
    holds: "an IP address or a prefix, a list of up to 256, or `any`",
    read: |errors, node| {
        let items = each(errors, &items(node), |errors, item| {
            let text = scalar(errors, item, "an IP address or a prefix")?;
            or_refuse(errors, item, SourceGuard::parse_item(text))
        })?;
        or_refuse(errors, node, SourceGuard::join_items(items))
    },
    write: |all| {
        Written::List(all.iter().map(SourceGuard::format_item).map(Written::Text).collect())
    },
};

fn or_refuse<T>(errors: &mut Errors, node: &Node, read: Result<T, InvalidSources>) -> Option<T> {
    read.map_or_else(|error| refuse(errors, node, &error, &error.remedy()), Some)
}
