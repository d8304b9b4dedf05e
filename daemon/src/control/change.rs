//! Applies a site change: compile, publish, then copy to the site file. All fallible steps come before publishing.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::Scope;
use bridge_model::replicated::ClusterId;
use bridge_model::topology::Topology;
use bridge_model::types::Revision;
use failover::Host;
use failover::gateway::Event;
use proto::failure::Failure;
use protocols::loop_detect::entering;

use super::compiler::{Job, Prepared};
use super::{Control, SiteSource, peers};
use crate::drivers::protocols::Facts;
use crate::state::events::{self, Cause, EventType, Publication};
use crate::state::{SiteView, ports};

impl Control {
    /// Checks that this host can run `site`, without applying it. Returns the compiler's notes.
    pub(super) fn check(&mut self, site: &Arc<Topology>) -> Result<Vec<String>, Failure> {
        let running = self.shared.site();
        let entering = entering(&running.topology, site, &self.view.host);
        let mut view = self.view.clone();
        view.assume_new_lags_up(&running.topology, site);
        for (port, vid) in entering {
            let blocked = view.blocked.entry(port).or_default();
            blocked.vids.entry(vid).or_insert(DropReason::VlanEntering);
        }
        self.compiler.check(Job { site, view: &view, epoch: self.publisher.next_epoch() })
    }

    /// Runs `site` as `revision`, and makes the site file a copy of it.
    pub(super) fn install(
        &mut self,
        cluster: ClusterId,
        revision: Revision,
        site: &Arc<Topology>,
        text: Option<&SiteSource>,
    ) -> Result<(), Failure> {
        self.publisher.follow_cluster(cluster);
        let (began, running) = (self.shared.now(), self.shared.site());
        let replaced = self.publisher.newest_revision();
        let differences = running.topology.diff(site).len();
        if differences == 0 && running.revision == revision && self.publisher.is_numbered(&running)
        {
            self.site_file.copy_if_unrecorded(text);
            return Ok(());
        }
        if differences == 0 {
            self.renumber(&running, &running.topology, revision);
        } else {
            let entering = entering(&running.topology, site, &self.view.host);
            if !entering.is_empty() {
                // Find the revision that was running before this change. At startup and after a change of cluster, only
                // the publisher has the valid number.
                let before = match self.protection.held_at() {
                    Some(_) => running.revision,
                    None => self.publisher.newest_revision(),
                };
                self.protection.enter(self.shared.now(), entering, before);
                self.view.blocked = self.protection.blocked();
            }
            match self.compile_what_fits(site, revision)? {
                Some(prepared) => self.publish(prepared, revision, began, Some(Cause::SiteChange)),
                None => self.renumber(&running, site, revision),
            }
            let objects = if differences == 1 { "object" } else { "objects" };
            let message = format!("site changed to revision {revision}: {differences} {objects}");
            self.shared.events.record(events::Event::new(EventType::SiteChanged, "host", message));
        }
        self.record_installed();
        self.site_file.copy(replaced, text);
        Ok(())
    }

    /// Gives the running tables a newer revision number, for a revision that does not change them.
    fn renumber(&mut self, running: &SiteView, site: &Arc<Topology>, revision: Revision) {
        // A revision does not count as running until its new VLANs are unblocked. While they are blocked, leave the
        // revision number to the later tables that unblock them.
        if self.protection.held_at().is_none() {
            self.publisher.set_revision(running.epoch, revision);
        }
        let topology = Arc::clone(site);
        self.shared.set_site(Arc::new(SiteView { topology, revision, ..running.clone() }));
    }

    /// Flushes the MACs learned in `scopes`, with a single new image. Static MACs stay.
    pub(super) fn flush(&mut self, scopes: &[Scope], cause: Cause) -> Result<(), Failure> {
        let (began, site) = (self.shared.now(), self.shared.site());
        let job =
            Job { site: &site.topology, view: &self.view, epoch: self.publisher.next_epoch() };
        if let Some(prepared) = self.compiler.flush(job, scopes)? {
            self.publish(prepared, site.revision, began, Some(cause));
        }
        Ok(())
    }

    /// Recompiles and publishes the running site after a change in the host or the MAC table. Flushes the MACs learned
    /// in `flushes`.
    pub(super) fn republish(&mut self, flushes: &[Scope]) {
        if let Err(error) =
            self.try_republish(flushes).or_else(|why| self.republish_what_fits(flushes, why))
        {
            tracing::error!(%error, "cannot recompile the site");
        }
    }

    pub(super) fn try_republish(&mut self, flushes: &[Scope]) -> Result<(), Failure> {
        let (began, site) = (self.shared.now(), self.shared.site());
        let job =
            Job { site: &site.topology, view: &self.view, epoch: self.publisher.next_epoch() };
        let prepared = self.compiler.recompile(job, flushes)?;
        self.publish(prepared, site.revision, began, None);
        Ok(())
    }

    /// Publishes the tables of a change that started at `began`. `cause` is the reason for any MAC flush that it
    /// implies.
    fn publish(
        &mut self,
        prepared: Prepared,
        revision: Revision,
        began: Duration,
        cause: Option<Cause>,
    ) {
        let Prepared { topology, view, numbering, compilation, image } = prepared;
        let compiled = compilation.compiled().clone();
        let (now, interfaces) = (self.shared.now(), self.shared.interfaces.all());
        self.compiler.commit(numbering, compilation);
        self.take_lost_links();
        // A monitor must get a mirror's copies as they were on the wire.
        for (id, interface) in interfaces.iter() {
            interface.set_exact(compiled.tables.mirrors.iter().any(|mirror| mirror.to == id));
        }
        let mut learning = self.shared.learning.lock();
        self.compiler.release(&mut learning.released);
        let host = Host { topology: &topology, view: &self.view };
        self.failover.keeper.handle(Event::Publishing(image.epoch(), host));
        self.trunks.lock().configure(&topology, &self.view);
        let history = learning.learner.take_history();
        let refused = learning.learner.install(&image, &compiled.static_macs, now);
        self.publisher.publish(&image, began);
        let (bridge_ports, fids) =
            (self.compiler.numbering.retired(), self.compiler.numbering.retired_fids());
        learning.learner.retire(bridge_ports.clone(), fids);
        let flushed = learning.learner.take_flushed();
        drop(learning);
        let withdrawn = self.compiler.record_retired(&bridge_ports);
        let made = (&compiled.tables, self.publisher.published());
        let facts = Facts::new(made, &self.compiler.slots, withdrawn);
        self.suppressing.follow(&topology, &compiled.tables, &self.compiler.numbering);
        self.protocol.set_site(facts.suppressing(&self.suppressing));
        peers::share_addresses(&interfaces, &compiled.tables.underlay);
        if compiled.tables.underlay.peers != self.shared.site().tables.underlay.peers {
            peers::forget_removed(&mut self.view, &compiled.tables.underlay);
        }
        self.protection.configure(now, compiled.watched);
        for ((fid, _, mac), refusal) in refused {
            let bridge =
                self.compiler.numbering.domain_of(fid).map(|(domain, _)| domain.owner().clone());
            let bridge = bridge.as_ref().map(tracing::field::display);
            tracing::error!(bridge, %mac, %refusal, "no room for a static MAC in the MAC table");
        }
        let ports =
            ports::local(&topology, &self.view, &compiled.tables, |id| interfaces.lacks_device(id));
        // A revision counts as running once its VLANs are unblocked, or are known to stay blocked.
        self.publisher.set_revision(image.epoch(), self.protection.held_at().unwrap_or(revision));
        let site = Arc::new(SiteView {
            topology,
            revision,
            epoch: image.epoch(),
            view,
            tables: compiled.tables,
            numbering: self.compiler.numbering.clone(),
            slots: self.compiler.slots.clone(),
            ports,
            notes: compiled.notes,
            published: now,
        });
        let (before, after) = (self.shared.site(), Arc::clone(&site));
        self.notify_moves(&before, &after);
        self.shared.events.record_publication(Publication {
            before,
            after,
            history,
            flushed,
            cause,
        });
        self.shared.set_site(site);
    }
}
