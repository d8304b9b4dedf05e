//! Truncates or corrupts the store of a stopped member. The damage must be harmless, or be refused with a remedy that
//! the test then follows.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use proto::failure::Failure;
use proto::v1::{self, ErrorReason};
use rand::RngExt as _;

use crate::figures;
use crate::trio::{Trio, join, until};

/// A bridge name that is easy to find in the store file, so that the test can corrupt its log entry.
const MARKER: &str = "marker-of-the-damage-test";

/// The index of the member to damage. Not member 0, which issues the tokens.
const VICTIM: usize = 2;

fn bridge(name: &str) -> String {
    format!("bridges: [{{name: {name}}}]\n")
}

/// Every place of [`MARKER`] in a store file, in order.
fn marker_offsets(store: &Path) -> Vec<u64> {
    let bytes = fs::read(store).unwrap();
    let windows = (0..).zip(bytes.windows(MARKER.len()));
    let found: Vec<u64> =
        windows.filter_map(|(at, window)| (window == MARKER.as_bytes()).then_some(at)).collect();
    assert!(!found.is_empty(), "the entry is not in the file");
    found
}

/// The outcome for a member with a damaged store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// The member reported the damage and stayed out until it had rejoined.
    Refused,
    /// The damaged part was unused or was repaired, and the member continues.
    Harmless,
}

/// Stops a member, damages its store, restarts it, and follows any remedy that it reports. Returns when it is a full
/// member again.
async fn damage_and_recover(trio: &mut Trio, what: &str, damage: impl FnOnce(&Path)) -> Outcome {
    let name = trio.members[VICTIM].name.clone();
    trio.members[VICTIM].kill();
    damage(&trio.members[VICTIM].store());
    trio.members[VICTIM].start().await;
    let mut notes = String::new();
    until("the member to take part, or to say why not", async || {
        let Some(status) = trio.members[VICTIM].status().await else { return false };
        notes = status.notes.join("\n");
        notes.contains("store") || (!status.leader.is_empty() && status.applied_index > 0)
    })
    .await;
    let mut outcome = Outcome::Harmless;
    if notes.contains("store") {
        outcome = Outcome::Refused;
        for needed in ["cluster.redb", "damaged", "sluice cluster remove", "sluice cluster join"] {
            assert!(notes.contains(needed), "{what}: {needed:?} is missing in {notes:?}");
        }
        let log = trio.members[VICTIM].log();
        assert!(log.contains("damaged"), "{what}: the log does not say it:\n{log}");
        let write = v1::ApplyRequest { document: bridge("never"), ..Default::default() };
        let refused = trio.members[VICTIM].config().apply(write).await.unwrap_err();
        let refused = Failure::from_status(&refused).unwrap();
        assert_eq!(refused.reason, ErrorReason::StoreUnavailable, "{what}: {refused}");
        let remove = v1::RemoveMemberRequest { name: name.clone() };
        trio.members[0].cluster().remove_member(remove).await.unwrap();
        join(&trio.members[0], &trio.members[VICTIM]).await;
    }
    trio.members[VICTIM].must_run();
    trio.settled().await;
    trio.assert_same_state().await;
    outcome
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_or_truncated_store_is_refused_with_a_working_remedy() {
    let mut trio = Trio::of_witnesses().await;
    trio.apply(&bridge(MARKER)).await;
    trio.settled().await;

    let flipped = damage_and_recover(&mut trio, "a flipped bit in an entry", |store| {
        let file = OpenOptions::new().write(true).open(store).unwrap();
        for at in marker_offsets(store) {
            file.write_all_at(&[MARKER.as_bytes()[0] ^ 4], at).unwrap();
        }
    })
    .await;
    // Not at a fixed share of the file, whose end may be unused.
    let torn = damage_and_recover(&mut trio, "a file cut before an entry", |store| {
        let file = OpenOptions::new().write(true).open(store).unwrap();
        file.set_len(marker_offsets(store)[0]).unwrap();
    })
    .await;

    assert_eq!((flipped, torn), (Outcome::Refused, Outcome::Refused));
    trio.apply(&bridge("afterwards")).await;
    trio.settled().await;
    trio.assert_same_state().await;
}

/// Flips random bits and truncates at random offsets. Run with `./scripts/soak cluster [MINUTES]`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes; ./scripts/soak cluster"]
async fn soak_damage() {
    println!("{}", figures::machine());
    let mut trio = Trio::of_witnesses().await;
    let mut counts = [[0_u32; 2]; 2];
    for round in 0..20 {
        let site: Vec<_> = (0..20).map(|at| format!("{{name: d{round}-{at}}}")).collect();
        trio.apply(&format!("bridges: [{}]\n", site.join(", "))).await;
        trio.settled().await;
        let is_torn = round % 2 == 1;
        let outcome = damage_and_recover(&mut trio, "random damage", |store| {
            let file = OpenOptions::new().read(true).write(true).open(store).unwrap();
            let length = file.metadata().unwrap().len();
            let at = rand::rng().random_range(0..length);
            if is_torn {
                file.set_len(at).unwrap();
            } else {
                let mut byte = [0];
                file.read_exact_at(&mut byte, at).unwrap();
                byte[0] ^= 1 << rand::rng().random_range(0..8);
                file.write_all_at(&byte, at).unwrap();
            }
        })
        .await;
        counts[usize::from(is_torn)][usize::from(outcome == Outcome::Refused)] += 1;
    }
    let [[unused, flipped], [spare, torn]] = counts;
    println!(
        "bits flipped at random: {flipped} refused, {unused} harmless; tails torn at random: {torn} refused, \
         {spare} harmless; after each, the member is whole again and all states are equal"
    );
}
