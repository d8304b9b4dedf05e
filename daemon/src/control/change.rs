//! The steps of a change, in their order: compile, publish, copy to the site file. Everything that can fail comes
//! before the publication.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::Scope;
use bridge_model::replicated::ClusterId;
use bridge_model::topology::Topology;
use bridge_model::types::Revision;
use failover::gateway::{Event, Host};
use proto::failure::Failure;
use protocols::loop_detect::entering;

use super::compiler::{Job, Prepared};
use super::{Control, peers};
use crate::drivers::protocols::Facts;
use crate::state::events::{self, Cause, EventType, Publication};
use crate::state::{SiteView, ports};

impl Control {
    /// Whether this host can run `site`; changes nothing.
    pub(super) fn check(&mut self, site: &Arc<Topology>) -> Result<Vec<String>, Failure> {
        let entering = entering(&self.shared.site().topology, site, &self.view.host);
        let mut view = self.view.clone();
        for (port, vid) in entering {
            let shut = view.shut.entry(port).or_default();
            shut.vids.entry(vid).or_insert(DropReason::VlanEntering);
        }
        self.compiler.check(Job { site, view: &view, epoch: self.publisher.next_epoch() })
    }

    /// Runs `site` as `revision`, and makes the site file a copy of it.
    pub(super) fn install(
        &mut self,
        (cluster, revision): (ClusterId, Revision),
        site: &Arc<Topology>,
        text: Option<&str>,
    ) -> Result<(), Failure> {
        self.publisher.follow_cluster(cluster);
        let (began, running) = (self.shared.now(), self.shared.site());
        let replaced = self.publisher.newest_revision();
        let differences = running.topology.diff(site).len();
        if differences == 0 && running.revision == revision && self.publisher.is_numbered(&running)
        {
            // At the first start with a site file that is as empty as the site, nothing has made it the
            // copy yet.
            self.site_file.copy_first(text);
            return Ok(());
        }
        if differences == 0 {
            self.renumber(&running, &running.topology, revision);
        } else {
            let entering = entering(&running.topology, site, &self.view.host);
            if !entering.is_empty() {
                // At the start and after a change of cluster, only the publisher's number means anything.
                let before = match self.protection.held_at() {
                    Some(_) => running.revision,
                    None => self.publisher.newest_revision(),
                };
                self.protection.enter(self.shared.now(), entering, before);
                self.view.shut = self.protection.blocked();
            }
            match self.compile_what_fits(site, revision)? {
                Some(prepared) => self.publish(prepared, revision, began, Some(Cause::SiteChange)),
                None => self.renumber(&running, site, revision),
            }
            let objects = if differences == 1 { "object" } else { "objects" };
            let message = format!("site changed to revision {revision}: {differences} {objects}");
            self.shared.events.record(events::Event::new(EventType::SiteChanged, "host", message));
        }
        self.note_installed();
        self.site_file.copy(replaced, text);
        Ok(())
    }

    /// A newer revision has the tables that run already.
    fn renumber(&mut self, running: &SiteView, site: &Arc<Topology>, revision: Revision) {
        // Until its VLANs are open it does not run: the tables that open them are numbered, too.
        if self.protection.held_at().is_none() {
            self.publisher.number(running.epoch, revision);
        }
        let topology = Arc::clone(site);
        self.shared.set_site(Arc::new(SiteView { topology, revision, ..running.clone() }));
    }

    /// Forgets what was learned in `scopes`: one image for all of them. Static MACs stay.
    pub(super) fn flush(&mut self, scopes: &[Scope], cause: Cause) -> Result<(), Failure> {
        let (began, site) = (self.shared.now(), self.shared.site());
        let job =
            Job { site: &site.topology, view: &self.view, epoch: self.publisher.next_epoch() };
        if let Some(prepared) = self.compiler.flush(job, scopes)? {
            self.publish(prepared, site.revision, began, Some(cause));
        }
        Ok(())
    }

    /// Publishes the same site again, because the host or the MAC table has changed. What was learned
    /// in `void` is forgotten.
    pub(super) fn republish(&mut self, void: &[Scope]) {
        if let Err(error) = self.try_republish(void).or_else(|why| self.republish_less(void, why)) {
            tracing::error!(%error, "cannot recompile the site");
        }
    }

    pub(super) fn try_republish(&mut self, void: &[Scope]) -> Result<(), Failure> {
        let (began, site) = (self.shared.now(), self.shared.site());
        let job =
            Job { site: &site.topology, view: &self.view, epoch: self.publisher.next_epoch() };
        let prepared = self.compiler.recompile(job, void)?;
        self.publish(prepared, site.revision, began, None);
        Ok(())
    }

    /// Hands the workers the tables of a change that was taken up at `began`. `cause` is why it flushes MACs, if it does.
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
        let mut learning = self.shared.learning.lock();
        self.compiler.release(&mut learning.released);
        let host = Host { topology: &topology, view: &self.view };
        self.failover.keeper.handle(Event::Publishing(image.epoch(), host));
        self.transit.follow((&topology, &self.view), &interfaces, now);
        let history = learning.learner.take_history();
        let refused = learning.learner.install(&image, &compiled.static_macs, now);
        self.publisher.publish(&image, began);
        let (members, fids) =
            (self.compiler.numbering.retired(), self.compiler.numbering.retired_fids());
        learning.learner.retire(members.clone(), fids);
        let flushed = learning.learner.take_flushed();
        drop(learning);
        let withdrawn = self.compiler.note_retired(&members);
        let made = (&compiled.tables, self.publisher.published());
        let facts = Facts::new(made, &self.compiler.slots, withdrawn);
        self.suppressing.follow(&topology, &compiled.tables, &self.compiler.numbering);
        self.protocol.site(facts.suppressing(&self.suppressing));
        peers::share_addresses(&interfaces, &compiled.tables.underlay);
        if compiled.tables.underlay.peers != self.shared.site().tables.underlay.peers {
            peers::forget_removed(&mut self.view, &compiled.tables.underlay);
        }
        self.protection.configure(now, compiled.watched);
        self.trunk_probes.configure(now, Host { topology: &topology, view: &self.view });
        for ((fid, _, mac), refusal) in refused {
            let bridge =
                self.compiler.numbering.domain_of(fid).map(|(domain, _)| domain.owner().clone());
            let bridge = bridge.as_ref().map(tracing::field::display);
            tracing::error!(bridge, %mac, %refusal, "no room for a static MAC in the MAC table");
        }
        let ports =
            ports::local(&topology, &self.view, &compiled.tables, |id| interfaces.lacks_device(id));
        // A revision runs when its VLANs are open, or are known to stay blocked.
        self.publisher.number(image.epoch(), self.protection.held_at().unwrap_or(revision));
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
        self.shared.events.note_publication(Publication { before, after, history, flushed, cause });
        self.shared.set_site(site);
    }
}
