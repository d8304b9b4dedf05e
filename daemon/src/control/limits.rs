//! Runs the part of a site that fits this host's limits, and reports the rest.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{LeftOut, Scope};
use bridge_model::topology::Topology;
use bridge_model::types::Revision;
use proto::failure::Failure;
use proto::v1::ErrorReason;

use super::Control;
use super::compiler::{Job, Prepared};
use super::housekeeping::Periodic;

/// Time between attempts to run the whole site. Capacity can free up without a new revision, for example when an
/// interface is removed.
const RETRY: Duration = Duration::from_secs(5);

/// The reasons why this host runs less than the cluster's site.
#[derive(Debug, Default)]
pub(super) struct Shortfall {
    /// The exceeded limit, if parts of the running site are left out.
    limit: Option<String>,
    /// A newer revision that was refused entirely, and the reason.
    refused: Option<(Revision, String)>,
    retry: Periodic,
}

impl Control {
    /// Compiles a new revision, or as much of it as fits. Returns `None` if the running image stays.
    pub(super) fn compile_what_fits(
        &mut self,
        site: &Arc<Topology>,
        revision: Revision,
    ) -> Result<Option<Prepared>, Failure> {
        let (before, epoch) = (mem::take(&mut self.view.left_out), self.publisher.next_epoch());
        let compiled =
            self.compiler.compile_revision(Job { site, view: &self.view, epoch }).or_else(|why| {
                self.leave_out(site, why)?;
                self.compiler.compile_revision(Job { site, view: &self.view, epoch })
            });
        if let Err(why) = &compiled {
            self.view.left_out = before;
            self.view.left_out.add_refused(site, &self.shared.site().topology, &self.view.host);
            self.shortfall.refused = Some((revision, why.message.clone()));
            self.report_shortfall();
        }
        compiled
    }

    /// Records that the cluster's newest revision runs, in full or in part.
    pub(super) fn record_installed(&mut self) {
        // A rollback to the running site triggers no compile, so clear the left-out objects of the refused revision
        // here.
        if self.shortfall.refused.take().is_some() && self.shortfall.limit.is_none() {
            self.view.left_out = LeftOut::default();
        }
        self.report_shortfall();
    }

    /// Publishes as much as still fits after a host change, such as a takeover, has exceeded a limit.
    pub(super) fn republish_what_fits(
        &mut self,
        void: &[Scope],
        why: Failure,
    ) -> Result<(), Failure> {
        let before = self.view.left_out.clone();
        self.leave_out(&self.shared.site().topology, why)?;
        self.try_republish(void).inspect_err(|_| self.view.left_out = before)?;
        self.report_shortfall();
        Ok(())
    }

    pub(super) fn retry_whole_site(&mut self, now: Duration) {
        let is_partial = !self.view.left_out.is_empty() && self.shortfall.refused.is_none();
        if is_partial && self.shortfall.retry.is_due(now, RETRY) {
            let before = mem::take(&mut self.view.left_out);
            match self.try_republish(&[]) {
                Ok(()) => self.report_shortfall(),
                Err(_) => self.view.left_out = before,
            }
        }
    }

    /// Chooses what the next compile leaves out. Returns the original error `why` if no choice fits.
    fn leave_out(&mut self, site: &Arc<Topology>, why: Failure) -> Result<(), Failure> {
        let job = Job { site, view: &self.view, epoch: self.publisher.next_epoch() };
        if why.reason == ErrorReason::LimitExceeded
            && let Some(left_out) = self.compiler.fit(job)
        {
            (self.view.left_out, self.shortfall.limit) = (left_out, Some(why.message));
            return Ok(());
        }
        Err(why)
    }

    /// Reports what this host does not run to the operator, the cluster and the fail-over state machine.
    fn report_shortfall(&mut self) {
        let (site, left_out) = (self.shared.site(), &self.view.left_out);
        self.shortfall.limit.take_if(|_| left_out.is_empty());
        let (refused, lacks_vlans) = match (&self.shortfall.refused, &self.shortfall.limit) {
            (Some((revision, why)), _) => {
                let state = if *site.topology == Topology::default() {
                    "forwards nothing".to_owned()
                } else {
                    format!("runs revision {}", site.revision)
                };
                (Some((*revision, format!("{why}; until then the host {state}"))), true)
            }
            (None, Some(limit)) => (
                Some((site.revision, format!("the host runs all but {left_out} ({limit})"))),
                left_out.has_linked_bridge(&site.topology, &self.view.host),
            ),
            (None, None) => (None, false),
        };
        self.failover.keeper.set_lacks_vlans(lacks_vlans);
        let mut observed = self.shared.observed.lock();
        observed.runs_all_vlans =
            refused.is_some() && !lacks_vlans && left_out.gateway_bridges.is_empty();
        let before = mem::replace(&mut observed.refused, refused.clone());
        drop(observed);
        if before != refused {
            self.notify_links();
            if let Some((revision, why)) = refused {
                tracing::error!(%revision, why, "the revision cannot run in full on this host");
            }
        }
    }
}
