//! `sluice clear counters`, and the "counters cleared at" note below tables.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use bridge_model::text::abridge;
use pbjson_types::Timestamp;
use proto::v1::ClearCountersRequest;

use crate::args::Clear;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, Report, utc_time};

/// Maximum number of ports listed in one note.
const LISTED_MAX: usize = 8;

/// Clears the counters of the host that answers.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: Clear,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let Clear::Counters { names } = given;
    let mut counters = client.counters();
    let answer = counters.clear_counters(ClearCountersRequest { names });
    let answer = client.call("clear the counters", answer).await?;
    let scope = match answer.names.as_slice() {
        [] => "all counters".to_owned(),
        names => format!("the counters of {}", names.join(", ")),
    };
    let time = answer.clear_time.as_ref().map_or_default(utc_time);
    let text = format!("cleared {scope} on {} at {time} UTC\n", answer.host);
    out.report(&Report { value: &answer, names: answer.names.clone(), text })?;
    Ok(Exit::Ok)
}

/// Builds the "counters cleared at" notes from each row's name and clear time.
pub(super) fn notes<'a>(
    rows: impl IntoIterator<Item = (&'a String, Option<Timestamp>)>,
) -> Vec<String> {
    let mut by_time: BTreeMap<Option<String>, BTreeSet<&str>> = BTreeMap::new();
    for (name, time) in rows {
        by_time.entry(time.as_ref().map(utc_time)).or_default().insert(name);
    }
    let note = |(time, names): (&Option<String>, &BTreeSet<&str>)| {
        let scope = match by_time.len() {
            1 => String::new(),
            _ => format!(": {}", abridge(names, LISTED_MAX)),
        };
        Some(format!("counters cleared at {} UTC{scope}", time.as_ref()?))
    };
    by_time.iter().filter_map(note).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_cleared_note_names_ports_only_if_their_clear_times_differ() {
        let (a, b) = ("a".to_owned(), "b".to_owned());
        let at = Some(Timestamp { seconds: 60, nanos: 0 });
        let line = "counters cleared at 1970-01-01 00:01:00 UTC";

        assert!(notes([(&a, None), (&b, None)]).is_empty());
        assert_eq!(notes([(&a, at), (&b, at)]), [line]);
        assert_eq!(notes([(&a, None), (&b, at)]), [format!("{line}: b")]);
    }
}
