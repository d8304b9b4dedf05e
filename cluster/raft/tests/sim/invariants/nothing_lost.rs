//! Durability: every acknowledged change stays in the site's history, at the revision reported to
//! its client.

use std::sync::Arc;

use bridge_model::replicated::Record;

use crate::history::{History, Response};

/// Compares the clients' acknowledgements with the cluster's final history.
pub(crate) fn check(history: &History, records: &[Arc<Record>]) -> Result<(), String> {
    for op in &history.ops {
        let Some((_, Response::Done(revision))) = op.response else { continue };
        let found = records.iter().find(|record| record.revision.0 == revision);
        let Some(record) = found else {
            return Err(format!("{}: revision {revision} is gone: {:?}", op.name, op.what));
        };
        if record.author.origin != op.name {
            let other = &record.author;
            return Err(format!("{}: revision {revision} is that of {other:?}", op.name));
        }
    }
    Ok(())
}
