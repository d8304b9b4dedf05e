//! Human-readable formatting of counts, rates, sizes and times.

use std::fmt::Write as _;
use std::time::Duration;

use proto::v1::{Takeover, VidRange};

/// Formats a count in groups of three digits: `1 204 331`.
pub(crate) fn grouped(count: u64) -> String {
    let digits = count.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(' ');
        }
        text.push(digit);
    }
    text
}

/// A rate in events per second: `20/s`, `3.1k/s`, `14.2M/s`; `-` when it is not a number.
pub(crate) fn rate(per_second: f64) -> String {
    if !per_second.is_finite() || per_second < 0.0 {
        return "-".to_owned();
    }
    match per_second {
        0.0 => "0/s".to_owned(),
        below if below < 10.0 => format!("{below:.1}/s"),
        below if below < 1e3 => format!("{below:.0}/s"),
        below if below < 1e6 => format!("{:.1}k/s", below / 1e3),
        _ => format!("{:.1}M/s", per_second / 1e6),
    }
}

/// Formats a byte count in binary units: `512 B`, `1.5 MiB`.
pub(crate) fn byte_size(count: u64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    if count < 1024 {
        return format!("{count} B");
    }
    let mut unit = 0;
    let mut scaled = count;
    while scaled >= 1024 * 1024 && unit + 1 < UNITS.len() {
        scaled /= 1024;
        unit += 1;
    }
    let tenths = scaled % 1024 * 10 / 1024;
    format!("{}.{tenths} {}", scaled / 1024, UNITS.get(unit).unwrap_or(&""))
}

/// A time span in its two largest units: `3d4h`, `12m5s`, `41s`, `1.9ms`.
pub(crate) fn duration(span: Duration) -> String {
    let seconds = span.as_secs();
    let (days, hours, minutes) = (seconds / 86_400, seconds / 3600 % 24, seconds / 60 % 60);
    match seconds {
        0 if span.as_millis() >= 10 => format!("{}ms", span.as_millis()),
        0 if span.as_micros() >= 1000 => {
            format!("{}.{}ms", span.as_micros() / 1000, span.as_micros() / 100 % 10)
        }
        0 if span.is_zero() => "0s".to_owned(),
        0 => format!("{}us", span.as_micros()),
        1..60 => format!("{seconds}s"),
        60..3600 => two_units((minutes, 'm'), (seconds % 60, 's')),
        3600..86_400 => two_units((hours, 'h'), (minutes, 'm')),
        _ => two_units((days, 'd'), (hours, 'h')),
    }
}

/// Formats an outage like `duration`, but with milliseconds up to a minute: `1.25s`.
pub(crate) fn outage(span: Duration) -> String {
    if !(1..60).contains(&span.as_secs()) {
        return duration(span);
    }
    let seconds = format!("{}.{:03}", span.as_secs(), span.subsec_millis());
    format!("{}s", seconds.trim_end_matches('0').trim_end_matches('.'))
}

/// Formats two units, omitting the smaller one if it is zero.
fn two_units((large, its_unit): (u64, char), (small, unit): (u64, char)) -> String {
    if small == 0 {
        return format!("{large}{its_unit}");
    }
    format!("{large}{its_unit}{small}{unit}")
}

/// VIDs as a list: `10,20-30`.
pub(crate) fn vid_ranges(ranges: &[VidRange]) -> String {
    let mut text = String::new();
    for range in ranges {
        if !text.is_empty() {
            text.push(',');
        }
        _ = write!(text, "{}", range.first);
        if range.last > range.first {
            _ = write!(text, "-{}", range.last);
        }
    }
    text
}

/// A time span of the API as text; `-` if there is none.
pub(crate) fn span(given: Option<&pbjson_types::Duration>) -> String {
    to_std_duration(given).map_or_else(|| "-".to_owned(), duration)
}

/// Formats a configured duration without rounding, in site file syntax: `5m`, `3661s`, `1500ms`.
pub(crate) fn exact_span(given: Option<&pbjson_types::Duration>) -> String {
    let Some(millis) = to_std_duration(given).map(|span| span.as_millis()) else {
        return "-".to_owned();
    };
    let units = [(3_600_000, "h"), (60_000, "m"), (1000, "s")];
    let whole = units.into_iter().find(|(unit, _)| millis > 0 && millis.is_multiple_of(*unit));
    let (unit, name) = whole.unwrap_or((1, "ms"));
    format!("{}{name}", millis / unit)
}

/// Returns a takeover's maximum forwarding gap, rounded up to a millisecond so that the displayed and compared values
/// agree.
pub(crate) fn gap(takeover: &Takeover) -> Duration {
    let gap = to_std_duration(takeover.gap.as_ref()).unwrap_or_default();
    Duration::from_micros(u64::try_from(gap.as_micros().div_ceil(1000) * 1000).unwrap_or(u64::MAX))
}

/// The headings of [`outcome`].
pub(crate) const OUTCOME: [&str; 2] = ["DUPLICATES", "ANNOUNCED MACS REACHED"];

/// Formats a takeover's outcome as two cells: duplicate frames, and announced MACs reached.
pub(crate) fn outcome(takeover: &Takeover) -> [String; 2] {
    let Some(outcome) = &takeover.outcome else { return ["watching"; 2].map(str::to_owned) };
    let duplicates = match outcome.duplicates {
        0 => "0".to_owned(),
        frames => format!("{frames} in VLAN {}", vid_ranges(&outcome.doubled_vids)),
    };
    [duplicates, format!("{} of {}", outcome.reached, outcome.announced)]
}

fn to_std_duration(given: Option<&pbjson_types::Duration>) -> Option<Duration> {
    let given = given?;
    let seconds = u64::try_from(given.seconds).ok()?;
    let nanos = u32::try_from(given.nanos).ok().filter(|nanos| *nanos < 1_000_000_000)?;
    Some(Duration::new(seconds, nanos))
}

/// Formats an API timestamp in UTC, to the second: `2026-11-21 20:48:12`; `-` if it is out of range.
pub(crate) fn utc_time(given: &pbjson_types::Timestamp) -> String {
    let Ok(moment) = time::OffsetDateTime::from_unix_timestamp(given.seconds) else {
        return "-".to_owned();
    };
    let (hour, minute, second) = moment.to_hms();
    format!("{} {hour:02}:{minute:02}:{second:02}", moment.date())
}

/// Formats a boolean as `yes` or `no`.
pub(crate) const fn yes_no(holds: bool) -> &'static str {
    if holds { "yes" } else { "no" }
}

/// Formats a protobuf enum value without its prefix: `STATE_LINK_DOWN` becomes `link-down`.
pub(crate) fn enum_word(name: &str, prefix: &str) -> String {
    name.strip_prefix(prefix).unwrap_or(name).to_ascii_lowercase().replace('_', "-")
}
