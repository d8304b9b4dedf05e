//! Records the responses that clients received, for comparison with the cluster's history.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A write whose success was acknowledged.
#[derive(Clone, Debug)]
pub(crate) struct Acknowledged {
    pub(crate) request: String,
    /// The revision in the response.
    pub(crate) revision: u64,
    /// Time of the acknowledgement, since the load began.
    pub(crate) at: Duration,
    /// Time from the first attempt to the response.
    pub(crate) took: Duration,
    /// Number of times that the request was sent.
    pub(crate) attempts: u32,
}

/// The responses that one writer received. Only this writer changes its VLANs, so it knows their expected state.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    pub(crate) writes: Vec<Acknowledged>,
    /// VIDs that are linked.
    pub(crate) linked: BTreeSet<u16>,
    /// Number of requests that were repeated after they had been acknowledged.
    pub(crate) repeated: u64,
    /// Descriptions of consistency violations.
    pub(crate) violations: Vec<String>,
}

/// The cluster's history of changes.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// The request ID of each revision.
    pub(crate) records: BTreeMap<u64, String>,
}

impl History {
    /// Compares the history with the acknowledged writes. Returns descriptions of the lost and of the duplicated
    /// writes.
    pub(crate) fn compare(&self, ledgers: &[Ledger]) -> (Vec<String>, Vec<String>) {
        let mut by_request: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
        for (revision, request) in &self.records {
            by_request.entry(request).or_default().push(*revision);
        }
        let (mut lost, mut doubled) = (Vec::new(), Vec::new());
        for write in ledgers.iter().flat_map(|ledger| &ledger.writes) {
            match by_request.get(write.request.as_str()).map_or(&[][..], Vec::as_slice) {
                [once] if *once == write.revision => {}
                [] => lost.push(format!("{} at revision {}", write.request, write.revision)),
                [other] => lost.push(format!(
                    "{} was answered with revision {} and is at {other}",
                    write.request, write.revision
                )),
                several => doubled.push(format!("{} is at revisions {several:?}", write.request)),
            }
        }
        (lost, doubled)
    }
}

#[test]
fn compare_detects_lost_and_duplicated_writes() {
    let write = |request: &str, revision| Acknowledged {
        request: request.to_owned(),
        revision,
        at: Duration::ZERO,
        took: Duration::ZERO,
        attempts: 1,
    };
    let writes = vec![write("a", 1), write("b", 2), write("c", 3), write("d", 5)];
    let ledger = Ledger { writes, ..Ledger::default() };
    let records = [(1, "a"), (3, "c"), (4, "c"), (6, "d"), (7, "nobody's")];
    let records = records.map(|(revision, request)| (revision, request.to_owned()));

    let (lost, doubled) = History { records: records.into() }.compare(&[ledger]);

    assert_eq!(lost, ["b at revision 2", "d was answered with revision 5 and is at 6"]);
    assert_eq!(doubled, ["c is at revisions [3, 4]"]);
}
