//! The arguments of `sluice events`.

use std::time::SystemTime;

use bridge_model::catalog::event::{EventKind, EventType};
use bridge_model::nearest::nearest;
use bridge_model::text::{BareNumber, is_keyword, parse_duration};
use bridge_model::types::{MacAddr, VlanId};
use clap::{Args, ValueEnum};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::{Hosts, vid};

/// Arguments of `events`.
#[derive(Debug, Args)]
pub(crate) struct Events {
    /// Only events of this object, such as trunk0, interfaces/eth1, bridges/web, gw-b or a MAC address
    pub(crate) object: Option<String>,
    /// Keep running, and show events as they happen
    #[arg(short, long, visible_short_alias = 'w', visible_alias = "watch")]
    pub(crate) follow: bool,
    /// Only these kinds: host, site, link, lag, tunnel, takeover, forwarding, condition, flush, mac
    #[arg(short, long, value_delimiter = ',', value_parser = kind)]
    pub(crate) kind: Vec<EventKind>,
    /// Only these actions, such as down, failover, raised or moved
    #[arg(long, value_delimiter = ',', value_parser = action)]
    pub(crate) action: Vec<String>,
    /// Only events that are at least this bad
    #[arg(long, value_enum)]
    pub(crate) severity: Option<Severity>,
    /// Only events of this MAC address
    #[arg(long)]
    pub(crate) mac: Option<MacAddr>,
    /// Only takeovers, forwarding and MACs of this VLAN
    #[arg(long, visible_alias = "vlan", value_parser = vid)]
    pub(crate) vid: Option<VlanId>,
    /// Only events from this time on: 10m (ago), 03:12 or 2026-11-21T03:12, in UTC
    #[arg(long, value_parser = parse_time, value_name = "TIME", allow_hyphen_values = true)]
    pub(crate) since: Option<OffsetDateTime>,
    /// Only events before this time
    #[arg(long, value_parser = parse_time, value_name = "TIME", allow_hyphen_values = true, conflicts_with = "follow")]
    pub(crate) until: Option<OffsetDateTime>,
    /// Show the newest N events [default: 100, of which 20 about MACs; 10 with --follow; all with --since]
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u16).range(..=10_000))]
    pub(crate) limit: Option<u16>,
    #[command(flatten)]
    pub(crate) hosts: Hosts,
}

/// Severity of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Severity {
    Info,
    #[value(alias = "warn")]
    Warning,
    Error,
}

fn kind(text: &str) -> Result<EventKind, String> {
    let singular = text.strip_suffix(['s', 'S']).unwrap_or(text);
    let mut kinds = EventKind::ALL.iter().copied();
    let names: Vec<_> = kinds.clone().map(EventKind::name).collect();
    kinds.find(|kind| is_keyword(singular, kind.name())).ok_or_else(|| expected(text, &names))
}

fn action(text: &str) -> Result<String, String> {
    let actions = EventType::actions();
    let found = actions.iter().find(|action| is_keyword(text, action));
    found.map(ToString::to_string).ok_or_else(|| expected(text, &actions))
}

fn expected(text: &str, names: &[&str]) -> String {
    let hint = nearest(text, names.iter().copied()).map(|name| format!("did you mean `{name}`? "));
    format!("{}expected one of {}", hint.unwrap_or_default(), names.join(", "))
}

#[expect(clippy::disallowed_methods, reason = "\"ten minutes ago\" is by the wall clock")]
fn parse_time(text: &str) -> Result<OffsetDateTime, String> {
    parse_time_at(text, SystemTime::now().into()).ok_or_else(|| {
        "expected a time ago such as 10m or 2h, or a time in UTC such as 03:12, 2026-11-21 or 2026-11-21T03:12:30".to_owned()
    })
}

/// Parses a relative or absolute time. A bare time of day means its latest occurrence before `now`.
fn parse_time_at(text: &str, now: OffsetDateTime) -> Option<OffsetDateTime> {
    let text = text.trim().to_uppercase();
    let ago = text.strip_suffix("AGO").or(text.strip_prefix('-')).unwrap_or(&text);
    if let Ok(ago) = parse_duration(ago, BareNumber::Seconds) {
        return now.checked_sub(ago.try_into().ok()?);
    }
    let complete = |text: &str| {
        let mut endings = ["", "Z", ":00Z", "T00:00:00Z"].iter();
        endings.find_map(|ending| OffsetDateTime::parse(&format!("{text}{ending}"), &Rfc3339).ok())
    };
    let text = text.trim_end_matches("UTC").trim_end().replacen(' ', "T", 1);
    complete(&text).or_else(|| {
        let zero = if text.find(':') == Some(1) { "0" } else { "" };
        let today = complete(&format!("{}T{zero}{text}", now.date()))?;
        if today > now { today.checked_sub(time::Duration::DAY) } else { Some(today) }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_accepts_relative_and_absolute_forms() {
        let at = |text: &str| OffsetDateTime::parse(text, &Rfc3339).unwrap();
        let now = at("2026-11-21T04:12:00Z");
        for text in [
            "1h",
            "-1h",
            "60 min ago",
            "3600",
            "03:12",
            "3:12:00",
            "2026-11-21 03:12",
            "2026-11-21 03:12:00.000 UTC",
            "2026-11-21t03:12:00z",
            "2026-11-21T04:12:00+01:00",
        ] {
            assert_eq!(parse_time_at(text, now), Some(at("2026-11-21T03:12:00Z")), "{text}");
        }
        assert_eq!(parse_time_at("23:00", now), Some(at("2026-11-20T23:00:00Z")));
        assert_eq!(parse_time_at("2026-11-01", now), Some(at("2026-11-01T00:00:00Z")));
        for text in ["", "ago", "soon", "25:00", "2026-13-01", "99999999999w", "é:"] {
            assert_eq!(parse_time_at(text, now), None, "{text}");
        }
    }

    #[test]
    fn event_kinds_accept_plurals_and_appear_in_help() {
        let command = Events::augment_args(clap::Command::new("events"));
        let argument = command.get_arguments().find(|argument| argument.get_id() == "kind");
        let help = argument.unwrap().get_help().unwrap().to_string();
        for one in EventKind::ALL {
            assert_eq!(kind(&format!("{}s", one.name().to_uppercase())), Ok(*one));
            assert!(help.contains(one.name()), "{help}");
        }
        assert!(kind("lnik").unwrap_err().starts_with("did you mean `link`?"));
    }
}
