//! Decides whether a server of a clustered database may be used, by its `_Server` database (ovsdb-server(5)).

use crate::Error;
use crate::message::{DATABASE, ServerTables, Uuid};

/// The cluster's ID and the highest log index that any of its servers has shown. It persists across connections.
#[derive(Debug, Default)]
pub(crate) struct Cluster(Option<(Uuid, u64)>);

impl Cluster {
    /// Refuses a server that is cut off from its cluster, or whose older data would undo changes.
    pub(crate) fn check(&mut self, tables: ServerTables) -> Result<(), Error> {
        let mut rows = tables.databases.into_values().filter_map(|row| row.new);
        let Some(row) = rows.find(|row| row.name == DATABASE) else { return Ok(()) };
        if !row.connected {
            return Err(Error::CutOff);
        }
        let ([id], [index]) = (row.cid.as_slice(), row.index.as_slice()) else { return Ok(()) };
        if self.0.is_some_and(|(known, highest)| known == id.value && *index < highest) {
            return Err(Error::Behind);
        }
        self.0 = Some((id.value, *index));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::message::Message;

    #[test]
    fn server_is_refused_while_cut_off_or_behind_in_the_same_cluster() {
        let mut cluster = Cluster::default();
        let mut accepts = |id: u128, index: u64, connected: bool| {
            let cid = json!(["uuid", Uuid(id)]);
            let new = json!({"name": DATABASE, "connected": connected, "cid": cid, "index": index});
            let tables = json!({"Database": {"1": {"new": new}}});
            let update = json!({"id": null, "method": "update", "params": ["server", tables]});
            let Ok(Message::Server(tables)) = Message::parse(update.to_string().as_bytes()) else {
                panic!("{update}");
            };
            cluster.check(tables).is_ok()
        };
        assert!(accepts(1, 7, true) && accepts(1, 7, true));
        assert!(!accepts(1, 8, false) && !accepts(1, 6, true));
        assert!(accepts(2, 1, true), "a cluster that was made anew");
    }
}
