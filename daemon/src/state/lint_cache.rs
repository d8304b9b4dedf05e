//! The findings of `sluice check` about the running site, kept up to date from one site to the next.

use std::sync::Arc;

use bridge_model::preflight::lint::Lint;
use bridge_model::topology::Topology;
use parking_lot::Mutex;

/// Caches lint results, and updates them incrementally when the site changes.
#[derive(Debug, Default)]
pub struct LintCache {
    running: Mutex<(Arc<Topology>, Arc<Lint>)>,
    /// Findings of the last proposed site, which usually runs next.
    proposed: Mutex<Option<Arc<Lint>>>,
}

impl LintCache {
    /// The findings of the running site.
    pub fn of(&self, site: &Arc<Topology>) -> Arc<Lint> {
        let mut running = self.running.lock();
        if !Arc::ptr_eq(&running.0, site) {
            let proposed = self.proposed.lock().take().filter(|lint| *lint.site() == **site);
            let lint = proposed.as_ref().unwrap_or(&running.1).follow(site);
            *running = (Arc::clone(site), Arc::new(lint));
        }
        Arc::clone(&running.1)
    }

    /// The findings of the running site, and those of a site that is proposed in its place.
    pub fn of_change(&self, running: &Arc<Topology>, site: &Topology) -> (Arc<Lint>, Arc<Lint>) {
        let before = self.of(running);
        let proposed = self.proposed.lock().take().filter(|lint| lint.site() == site);
        let after = proposed.unwrap_or_else(|| Arc::new(before.follow(site)));
        *self.proposed.lock() = Some(Arc::clone(&after));
        (before, after)
    }
}
