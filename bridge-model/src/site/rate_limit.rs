//! The value of `rateLimit`.

use super::keys::{Format, Mapping};
use super::node::{Node, Value};
use super::values::{Errors, is_unlimited, is_word, refuse, scalar};
use crate::text::BitRate;
use crate::topology::{RateLimit, Value as Written};

pub(crate) const RATE_LIMIT: Format<RateLimit> = Format {
    holds: "a bit rate for each direction, or {ingress: RATE, egress: RATE}",
    read: read_limit,
    write: |limit| if *limit == RateLimit::NONE { Written::Absent } else { limit.to_value() },
};

pub(crate) const RATE: Format<Option<BitRate>> = Format {
    holds: "a bit rate such as 100M or 2.5Gbit/s, or `unlimited`",
    read: |errors, node| {
        if is_unlimited(node) || is_word(node, "none") {
            return Some(None);
        }
        match scalar(errors, node, "a bit rate")?.parse::<BitRate>() {
            Ok(rate) => Some(Some(rate)),
            Err(error) => refuse(errors, node, error, "write a rate such as 100M, or `unlimited`"),
        }
    },
    write: |rate| rate.map_or(Written::Absent, Written::text),
};

fn read_limit(errors: &mut Errors, node: &Node) -> Option<RateLimit> {
    if matches!(node.value, Value::Map(_)) {
        return RateLimit::read_nested(errors, node, "rate limit");
    }
    (RATE.read)(errors, node).map(|rate| RateLimit { ingress: rate, egress: rate })
}
