//! Converts the fail-over timers to and from protobuf.

use std::time::Duration;

use bridge_model::topology::{Failover, InvalidFailover};

use crate::failure::BadField;
use crate::field::bad;
use crate::v1;

impl From<&Failover> for v1::Failover {
    fn from(timers: &Failover) -> Self {
        Self {
            heartbeat_interval: Some(timers.heartbeat_interval().into()),
            multiplier: timers.multiplier().into(),
        }
    }
}

/// Converts a fail-over timers message to the model. An unset field takes its default.
pub fn failover(path: &str, timers: &v1::Failover) -> Result<Failover, BadField> {
    let at_interval = format!("{path}.heartbeat_interval");
    let interval = match timers.heartbeat_interval {
        None => Failover::DEFAULT.heartbeat_interval(),
        Some(span) => match (u64::try_from(span.seconds), u64::try_from(span.nanos)) {
            (Ok(seconds), Ok(nanos)) => Duration::from_secs(seconds) + Duration::from_nanos(nanos),
            _ => return Err(bad(&at_interval, &"a heartbeat interval cannot be negative")),
        },
    };
    let multiplier = match timers.multiplier {
        0 => Failover::DEFAULT.multiplier().into(),
        given => given.into(),
    };
    Failover::new(interval, multiplier).map_err(|error| {
        let is_multiplier = matches!(error, InvalidFailover::Multiplier(_));
        let field = if is_multiplier { format!("{path}.multiplier") } else { at_interval };
        bad(&field, &format!("{error}: {}", error.help()))
    })
}
