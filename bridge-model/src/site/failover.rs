//! The `failover` key of a site document.

use std::time::Duration;

use super::keys::{Field, Format, Key, Mapping, site_keys};
use super::metadata;
use super::node::Node;
use super::object::Object;
use super::values::{self, Errors};
use crate::topology::{Failover, InvalidFailover, Kind, Metadata, Value};

const INTERVAL: &str = "heartbeatInterval";
const MULTIPLIER: &str = "multiplier";

site_keys! {
    /// The timers before [`Failover::new`] has checked them.
    pub(super) struct TimerKeys {
        /// How often gateways and witnesses send each other heartbeats.
        interval: Duration = Failover::DEFAULT.heartbeat_interval()
            => Key::new(INTERVAL, INTERVAL_FORMAT);
        /// How many heartbeat intervals a forwarder may go on without an answer from a majority of
        /// the arbiters.
        multiplier: u64 = Failover::DEFAULT.multiplier().into()
            => Key::new(MULTIPLIER, MULTIPLIER_FORMAT);
    }
}

const INTERVAL_FORMAT: Format<Duration> =
    Format { holds: "5ms to 10s", read: values::interval, write: values::write_interval };

const MULTIPLIER_FORMAT: Format<u64> = Format {
    holds: "3 to 255",
    read: |errors, node| values::number(errors, node, "a number from 3 to 255"),
    write: |multiplier| Value::Number(*multiplier),
};

/// The site-file fields of the fail-over timers. Both are always written, even at their defaults, because the lease is
/// their product.
pub(crate) fn fields(timers: Failover) -> Vec<Field> {
    let keys =
        TimerKeys { interval: timers.heartbeat_interval(), multiplier: timers.multiplier().into() };
    keys.fields().into_iter().map(|field| Field { is_default: false, ..field }).collect()
}

/// Reads the timers; a key that is left out has its default.
pub(super) fn read(errors: &mut Errors, node: &Node) -> Option<(Failover, Metadata)> {
    let mut object = Object::open(errors, node, Kind::Failover.noun())?;
    let keys = TimerKeys::read(&mut object)?;
    let timers = Failover::new(keys.interval, keys.multiplier);
    if let Err(error) = timers {
        let is_multiplier = matches!(error, InvalidFailover::Multiplier(_));
        let key = if is_multiplier { MULTIPLIER } else { INTERVAL };
        object.refuse(key, &error.to_string(), error.help());
    }
    let metadata = metadata::read(&mut object);
    object.close();
    Some((timers.ok()?, metadata))
}

#[cfg(test)]
mod tests {
    use crate::site::{parse, parse_over, to_yaml};
    use crate::topology::{Failover, Prune, Topology};

    const SLOW: &str = "failover: {heartbeatInterval: 100ms, multiplier: 10}\n";

    #[test]
    fn failover_timers_round_trip() {
        let site = parse("site", SLOW).unwrap();
        assert_eq!(site.failover_timers().lease().as_millis(), 1000);
        assert_eq!(to_yaml(&site), SLOW);
    }

    #[test]
    fn explicit_default_failover_timers_equal_omitted_timers() {
        let site = parse("site", "failover: {heartbeatInterval: 5ms, multiplier: 4}").unwrap();
        assert_eq!(site, Topology::default());
    }

    #[test]
    fn merge_keeps_failover_timers_unless_set_or_pruned() {
        let slow = parse("site", SLOW).unwrap();
        let after = |text, prune| {
            slow.merge(&parse_over("document", text, &slow).unwrap(), prune).failover_timers()
        };
        assert_eq!(after("bridges: [{name: web}]", Prune::Keep), slow.failover_timers());
        assert_eq!(after("bridges: [{name: web}]", Prune::Remove), Failover::DEFAULT);
        assert_eq!(after("failover: {}", Prune::Keep), Failover::DEFAULT);
    }

    #[test]
    fn out_of_range_timer_error_states_the_valid_range() {
        for (timers, expected) in [
            ("{heartbeatInterval: 4ms}", "5ms to 10s"),
            ("{heartbeatInterval: 11s}", "5ms to 10s"),
            ("{multiplier: 2}", "3 to 255"),
            ("{multiplier: 256}", "3 to 255"),
            ("{heartbeatInterval: 1s, multiplier: 31}", "30s at most"),
            ("{heartbeat: 1s}", "no key `heartbeat`"),
        ] {
            let errors = parse("site", &format!("failover: {timers}")).unwrap_err().to_string();
            assert!(errors.contains(expected), "{timers}: {errors}");
        }
        for timers in ["{multiplier: 3}", "{heartbeatInterval: 10s, multiplier: 3}"] {
            assert!(parse("site", &format!("failover: {timers}")).is_ok(), "{timers}");
        }
    }
}
