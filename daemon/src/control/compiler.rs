//! Compiles the site for this host, and owns the IDs (fids, bridge port IDs, counter slots) that stay stable from one
//! image to the next.
//!
//! Compiling has no effect on workers or readers, so a failed compile is harmless.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{Compilation, HostView, LeftOut, Numbering, Scope, fit};
use bridge_model::topology::Topology;
use bridge_model::types::{BridgePortId, Epoch, Fid};
use fwd::counters::CounterSlots;
use fwd::{Image, Released};
use proto::failure::Failure;

use super::errors;
use crate::state::Shared;

/// A compiled site with its image, ready to publish. Publishing it cannot fail.
pub(super) struct Prepared {
    pub(super) topology: Arc<Topology>,
    pub(super) view: HostView,
    pub(super) numbering: Numbering,
    pub(super) compilation: Compilation,
    pub(super) image: Arc<Image>,
}

impl Prepared {
    pub(super) fn epoch(&self) -> Epoch {
        self.image.epoch()
    }
}

/// A compiled site that has no image yet.
struct Draft {
    compilation: Compilation,
    numbering: Numbering,
    began: Duration,
}

/// Inputs of a compile.
#[derive(Clone, Copy)]
pub(super) struct Job<'a> {
    pub(super) site: &'a Arc<Topology>,
    pub(super) view: &'a HostView,
    /// The epoch of the resulting image.
    pub(super) epoch: Epoch,
}

pub(super) struct Compiler {
    shared: Arc<Shared>,
    pub(super) numbering: Numbering,
    pub(super) slots: CounterSlots,
    pub(super) ticks_per_second: u64,
    /// Compilation of the running site, the base for the next incremental compile.
    running: Option<Compilation>,
    /// Cached result of the last check. Dropped when an image is published or an ID is released.
    checked: Option<Prepared>,
    /// The bridge ports that were retired when the newest image was published.
    retired: BTreeSet<(Fid, BridgePortId)>,
}

impl Compiler {
    pub(super) fn new(
        shared: Arc<Shared>,
        numbering: Numbering,
        slots: CounterSlots,
        ticks_per_second: u64,
    ) -> Self {
        let retired = BTreeSet::new();
        Self { shared, numbering, slots, ticks_per_second, running: None, checked: None, retired }
    }

    /// Returns the compiler's notes, if this host can run the site.
    pub(super) fn check(&mut self, job: Job<'_>) -> Result<Vec<String>, Failure> {
        let draft = self.compile(job, self.numbering.clone())?;
        let notes = draft.compilation.compiled().notes.iter().map(ToString::to_string).collect();
        if !draft.compilation.is_unaffected() {
            self.checked = Some(self.build(job, draft)?);
        }
        Ok(notes)
    }

    /// Compiles a new revision, reusing the last check's result if it matches. Returns `None` if the change does not
    /// affect this host, which keeps its image.
    pub(super) fn compile_revision(&mut self, job: Job<'_>) -> Result<Option<Prepared>, Failure> {
        let checked = self.checked.take().filter(|checked| {
            checked.epoch() == job.epoch
                && checked.view == *job.view
                && *checked.topology == **job.site
        });
        if checked.is_some() {
            return Ok(checked);
        }
        let draft = self.compile(job, self.numbering.clone())?;
        if draft.compilation.is_unaffected() {
            self.commit(draft.numbering, draft.compilation);
            return Ok(None);
        }
        self.build(job, draft).map(Some)
    }

    /// Finds the objects to leave out so that the site fits this host's limits. Returns `None` if no choice fits.
    pub(super) fn fit(&mut self, job: Job<'_>) -> Option<LeftOut> {
        fit(job.site, job.view, &self.numbering, |tables| {
            let learning = self.shared.learning.lock();
            let parts =
                learning.learner.image_parts(job.epoch, &mut self.slots, self.ticks_per_second);
            drop(learning);
            Image::build(tables, parts).is_ok()
        })
    }

    /// Recompiles the running site, flushing the MACs learned in `flushes`.
    pub(super) fn recompile(
        &mut self,
        job: Job<'_>,
        flushes: &[Scope],
    ) -> Result<Prepared, Failure> {
        let mut numbering = self.numbering.clone();
        for scope in flushes {
            numbering.retire(job.site, scope);
        }
        self.prepare(job, numbering)
    }

    /// Like [`recompile`](Self::recompile), but returns `None` without compiling if `scopes` match no bridge port.
    pub(super) fn flush(
        &mut self,
        job: Job<'_>,
        scopes: &[Scope],
    ) -> Result<Option<Prepared>, Failure> {
        let mut numbering = self.numbering.clone();
        let retired: usize =
            scopes.iter().map(|scope| numbering.retire(job.site, scope).len()).sum();
        (retired > 0).then(|| self.prepare(job, numbering)).transpose()
    }

    fn prepare(&mut self, job: Job<'_>, numbering: Numbering) -> Result<Prepared, Failure> {
        let draft = self.compile(job, numbering)?;
        self.build(job, draft)
    }

    fn compile(&self, job: Job<'_>, mut numbering: Numbering) -> Result<Draft, Failure> {
        let began = self.shared.now();
        let compilation = match &self.running {
            Some(running) => running.next(job.site, job.view, &mut numbering),
            None => Compilation::new(job.site, job.view, &mut numbering),
        };
        let compilation = compilation.map_err(|error| errors::compile(&error))?;
        tracing::debug!(bridges = compilation.bridge_count(), "site compiled");
        Ok(Draft { compilation, numbering, began })
    }

    fn build(&mut self, job: Job<'_>, draft: Draft) -> Result<Prepared, Failure> {
        let Draft { compilation, numbering, began } = draft;
        let learning = self.shared.learning.lock();
        let parts = learning.learner.image_parts(job.epoch, &mut self.slots, self.ticks_per_second);
        drop(learning);
        let image = Image::build(&compilation.compiled().tables, parts);
        let image = Arc::new(image.map_err(|error| errors::image(&error))?);
        let took = self.shared.now().saturating_sub(began);
        self.shared.timings.compile.observe(took.as_secs_f64());
        let (topology, view) = (Arc::clone(job.site), job.view.clone());
        Ok(Prepared { topology, view, numbering, compilation, image })
    }

    /// Adopts the ID assignment and the compilation of the new running site.
    pub(super) fn commit(&mut self, numbering: Numbering, compilation: Compilation) {
        self.running = Some(compilation);
        self.checked = None;
        self.numbering = numbering;
    }

    /// Drops the cached check result, whose counter slots may have been released.
    pub(super) fn forget_checked(&mut self) {
        self.checked = None;
    }

    /// Frees the bridge port IDs and fids that no MAC entry uses any more.
    pub(super) fn release(&mut self, released: &mut Vec<Released>) {
        for released in released.drain(..) {
            self.checked = None;
            self.numbering.release(&released.bridge_ports, &released.fids);
        }
    }

    /// Records the retired bridge ports. Returns the learning domains in which one was retired since the last call.
    pub(super) fn record_retired(&mut self, retired: &[(Fid, BridgePortId)]) -> BTreeSet<Fid> {
        let before = std::mem::replace(&mut self.retired, retired.iter().copied().collect());
        self.retired.difference(&before).map(|(fid, _)| *fid).collect()
    }
}
