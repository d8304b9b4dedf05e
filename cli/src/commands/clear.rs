//! `sluice clear counters`, and the line that says since when counters count.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use pbjson_types::Timestamp;
use proto::v1::ClearCountersRequest;

use crate::args::Clear;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, Report, moment};

/// How many ports a line names.
const NAMED: usize = 8;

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
    let whose = match answer.names.as_slice() {
        [] => "all counters".to_owned(),
        names => format!("the counters of {}", names.join(", ")),
    };
    let time = answer.clear_time.as_ref().map(moment).unwrap_or_default();
    let text = format!("cleared {whose} on {} at {time} UTC\n", answer.host);
    out.report(&Report { value: &answer, names: answer.names.clone(), text })?;
    Ok(Exit::Ok)
}

/// The lines below a table of counters, from the name and the time of clearing of each row.
pub(super) fn notes<'a>(
    rows: impl IntoIterator<Item = (&'a String, Option<Timestamp>)>,
) -> Vec<String> {
    let mut by_time: BTreeMap<Option<String>, BTreeSet<&str>> = BTreeMap::new();
    for (name, time) in rows {
        by_time.entry(time.as_ref().map(moment)).or_default().insert(name);
    }
    let note = |(time, names): (&Option<String>, &BTreeSet<&str>)| {
        let named = names.iter().take(NAMED).copied().collect::<Vec<_>>().join(", ");
        let whose = match names.len().saturating_sub(NAMED) {
            _ if by_time.len() == 1 => String::new(),
            0 => format!(": {named}"),
            rest => format!(": {named} and {rest} more"),
        };
        Some(format!("counters cleared at {} UTC{whose}", time.as_ref()?))
    };
    by_time.iter().filter_map(note).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_named_only_if_their_times_differ() {
        let (a, b) = ("a".to_owned(), "b".to_owned());
        let at = Some(Timestamp { seconds: 60, nanos: 0 });
        let line = "counters cleared at 1970-01-01 00:01:00 UTC";

        assert!(notes([(&a, None), (&b, None)]).is_empty());
        assert_eq!(notes([(&a, at), (&b, at)]), [line]);
        assert_eq!(notes([(&a, None), (&b, at)]), [format!("{line}: b")]);
    }
}
