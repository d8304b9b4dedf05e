//! Tells the newest replicated state from one that a restarted host is still catching up from.

use bridge_model::replicated::Replicated;
use cluster::host::Cluster;

/// Whether `state` has the revision of the whole local log, and that log is committed.
pub(super) async fn is_newest(cluster: &Cluster, state: &Replicated) -> bool {
    let status = cluster.status();
    // The followed copy of the state trails the Raft node's.
    status.leader.is_some()
        && status.applied_index >= status.last_index
        && !cluster.read().await.is_ok_and(|newest| newest.revision > state.revision)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use bridge_model::replicated::{
        Action, Author, Change, Edit, MemberRole, Preconditions, WallTime,
    };
    use cluster::host::Options;
    use cluster::node::Timing;

    use super::*;

    /// Waits until the newest state passes. Returns it, and whether `other` passes on the same log.
    async fn settled(cluster: &Cluster, other: &Replicated) -> (Arc<Replicated>, bool) {
        for _ in 0..6000 {
            let last_index = cluster.status().last_index;
            if let Ok(state) = cluster.read().await
                && state.members.iter().next().is_some()
                && is_newest(cluster, &state).await
            {
                let passes = is_newest(cluster, other).await;
                if cluster.status().last_index == last_index {
                    return (state, passes);
                }
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        panic!("the log is never applied");
    }

    #[tokio::test]
    async fn state_that_trails_an_applied_log_is_not_the_newest() {
        let site = |text| bridge_model::site::parse("site.yaml", text).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let options = Options {
            name: "gw-a".parse().unwrap(),
            role: MemberRole::Gateway,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            directory: folder.path().join("cluster"),
            listen: Vec::new(),
            advertise: Vec::new(),
            first_site: Arc::new(site("hosts: [{name: gw-a}]")),
            wall: Arc::new(|| WallTime(1_800_000_000_000)),
            seed: 1,
            timing: Timing::default(),
        };
        let cluster = Cluster::start(options).await.unwrap();
        let (old, _) = settled(&cluster, &cluster.state()).await;
        let changed = site("hosts: [{name: gw-a}]\nbridges: [{name: web, vni: 5001}]");
        let edits = vec![Edit::Replace(Box::new(changed))];
        let change =
            Change { edits, preconditions: Preconditions::default(), confirm_timeout: None };
        cluster.propose(Action::Change(change), Author::new("test", "gw-a"), None).await.unwrap();

        let (new, old_passes) = settled(&cluster, &old).await;

        assert!(new.revision > old.revision);
        assert!(!old_passes);
    }
}
