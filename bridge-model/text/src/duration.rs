//! Parses and formats human-readable durations.

use std::fmt;
use std::time::Duration;

use super::{Decimal, Quoted};

const SECOND: u64 = 1_000_000_000;

/// The names of each unit, and its length in nanoseconds.
const UNITS: [(&[&str], u64); 7] = [
    (&["us", "µs", "μs", "usec", "microsecond", "microseconds"], 1000),
    (&["ms", "msec", "msecs", "millisecond", "milliseconds"], 1_000_000),
    (&["s", "sec", "secs", "second", "seconds"], SECOND),
    (&["m", "min", "mins", "minute", "minutes"], 60 * SECOND),
    (&["h", "hr", "hrs", "hour", "hours"], 3600 * SECOND),
    (&["d", "day", "days"], 86_400 * SECOND),
    (&["w", "week", "weeks"], 7 * 86_400 * SECOND),
];

/// Maximum length of the text in bytes, more than any valid duration needs.
const BYTES_MAX: usize = 100;

/// How to interpret a duration that is written as a number without a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BareNumber {
    /// Interpret a number without a unit as seconds.
    Seconds,
    /// Reject a number without a unit. Used for timers that other products give in milliseconds.
    Refused,
}

/// The text is not a duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidDuration {
    /// A number alone, where [`BareNumber::Refused`] applies.
    #[error("{number} has no unit: write {number}ms or {number}s")]
    NoUnit {
        /// The number as written.
        number: String,
    },
    /// Any other invalid text.
    #[error("{} is not a duration such as 100ms, 30s, 5m or 1h30m", Quoted(.text))]
    Malformed {
        /// The text as written.
        text: String,
    },
}

/// Reads `300s`, `5 min`, `1.5h`, `1h30m` or ISO 8601's `PT5M`, in any letter case.
pub fn parse_duration(text: &str, bare: BareNumber) -> Result<Duration, InvalidDuration> {
    let malformed = || InvalidDuration::Malformed { text: text.to_owned() };
    if text.len() > BYTES_MAX {
        return Err(malformed());
    }
    let lower = text.trim().to_lowercase();
    let nanos = match (Decimal::parse(&lower), bare) {
        (Some(seconds), BareNumber::Seconds) => seconds.times(SECOND),
        (Some(_), BareNumber::Refused) => return Err(InvalidDuration::NoUnit { number: lower }),
        (None, _) => sum(lower.strip_prefix("pt").unwrap_or(&lower)),
    };
    nanos.and_then(|nanos| nanos.try_into().ok()).map(Duration::from_nanos).ok_or_else(malformed)
}

/// Parses one or more numbers with units, larger units first, and returns their sum in nanoseconds.
fn sum(mut rest: &str) -> Option<u128> {
    let (mut total, mut previous_unit) = (0_u128, u64::MAX);
    loop {
        let (number, after) = rest.split_at(rest.find(char::is_alphabetic)?);
        let (name, after) =
            after.split_at(after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len()));
        let &(_, unit) =
            UNITS.iter().find(|(names, unit)| names.contains(&name) && *unit < previous_unit)?;
        total = total.checked_add(Decimal::parse(number.trim())?.times(unit)?)?;
        if after.is_empty() {
            return Some(total);
        }
        (rest, previous_unit) = (after, unit);
    }
}

/// Displays a measured time for a log or a message: up to a minute in three digits (`250us`, `20.1ms`, `1.25s`), then
/// in two units (`12m5s`, `3d4h`).
#[derive(Clone, Copy, Debug)]
pub struct Readable(pub Duration);

impl fmt::Display for Readable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let micros = self.0.as_micros();
        let step = 10_u128.pow(micros.checked_ilog10().unwrap_or(0).saturating_sub(2));
        let micros = (micros + step / 2) / step * step;
        let seconds = self.0.as_secs().max(60);
        let (minutes, hours) = (seconds / 60, seconds / 3600);
        match micros {
            0 => f.write_str("0s"),
            1..1000 => write!(f, "{micros}us"),
            1000..1_000_000 => thousandths(f, micros, "ms"),
            1_000_000..60_000_000 => thousandths(f, micros / 1000, "s"),
            _ if hours == 0 => two_units(f, (minutes, 'm'), (seconds % 60, 's')),
            _ if hours < 24 => two_units(f, (hours, 'h'), (minutes % 60, 'm')),
            _ => two_units(f, (hours / 24, 'd'), (hours % 24, 'h')),
        }
    }
}

fn thousandths(f: &mut fmt::Formatter<'_>, count: u128, unit: &str) -> fmt::Result {
    let number = format!("{}.{:03}", count / 1000, count % 1000);
    write!(f, "{}{unit}", number.trim_end_matches('0').trim_end_matches('.'))
}

fn two_units(f: &mut fmt::Formatter<'_>, large: (u64, char), small: (u64, char)) -> fmt::Result {
    write!(f, "{}{}", large.0, large.1)?;
    if small.0 > 0 { write!(f, "{}{}", small.0, small.1) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_usual_spelling_gives_the_same_duration() {
        for text in [
            "5400",
            "5400s",
            "5400.000s",
            "5400 Seconds",
            "90m",
            "90M",
            "90 min",
            "1.5h",
            "1h30m",
            "1h 30m 0s",
            "PT1H30M",
            "5400000ms",
            ".0625d",
        ] {
            assert_eq!(
                parse_duration(text, BareNumber::Seconds),
                Ok(Duration::from_secs(5400)),
                "{text}"
            );
        }
    }

    #[test]
    fn duration_is_shown_with_three_significant_digits_or_two_units() {
        for (nanos, shown) in [
            (0, "0s"),
            (250_400, "250us"),
            (1_004_000, "1ms"),
            (20_098_613, "20.1ms"),
            (100_000_000, "100ms"),
            (999_600_000, "1s"),
            (1_254_000_000, "1.25s"),
            (59_990_000_000, "1m"),
            (725 * SECOND, "12m5s"),
            (3600 * SECOND, "1h"),
            (76 * 3600 * SECOND, "3d4h"),
        ] {
            assert_eq!(Readable(Duration::from_nanos(nanos)).to_string(), shown);
        }
    }

    #[test]
    fn ambiguous_or_malformed_durations_are_rejected() {
        for text in
            ["", "s", "-1s", "1h30", "1s1s", "1,5h", "1y", "P1M", "1.2.3s", "99999999999999d"]
        {
            let error = InvalidDuration::Malformed { text: text.to_owned() };
            assert_eq!(parse_duration(text, BareNumber::Seconds), Err(error));
        }
        let error = parse_duration("100", BareNumber::Refused).unwrap_err();
        assert_eq!(error.to_string(), "100 has no unit: write 100ms or 100s");
    }
}
