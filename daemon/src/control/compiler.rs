//! Compiles the site for this host, and owns the numbers that stay stable from one image to the next.
//!
//! Compiling changes nothing that a worker or a reader sees, so it may fail.

use std::collections::BTreeSet;
use std::sync::Arc;

use bridge_model::compile::{Compiled, HostView, Numbering, Scope};
use bridge_model::topology::Topology;
use bridge_model::types::{Epoch, Fid, MemberId};
use fwd::counters::CounterSlots;
use fwd::{Image, ImageParts, Released};
use proto::failure::Failure;

use super::errors;
use crate::state::Shared;

/// A site that can be published: nothing is left that could fail.
pub(super) struct Prepared {
    pub(super) topology: Arc<Topology>,
    pub(super) view: HostView,
    pub(super) numbering: Numbering,
    pub(super) compiled: Compiled,
    pub(super) image: Arc<Image>,
}

impl Prepared {
    pub(super) fn epoch(&self) -> Epoch {
        self.image.epoch()
    }
}

/// Compiles `topology` and builds its image.
fn prepare(
    topology: &Arc<Topology>,
    view: HostView,
    mut numbering: Numbering,
    parts: ImageParts<'_>,
) -> Result<Prepared, Failure> {
    let compiled = bridge_model::compile::compile(topology, &view, &mut numbering)
        .map_err(|error| errors::compile(&error))?;
    let image = Image::build(&compiled.tables, parts).map_err(|error| errors::image(&error))?;
    let (topology, image) = (Arc::clone(topology), Arc::new(image));
    Ok(Prepared { topology, view, numbering, compiled, image })
}

/// What to compile.
#[derive(Clone, Copy)]
pub(super) struct Job<'a> {
    pub(super) site: &'a Arc<Topology>,
    pub(super) view: &'a HostView,
    /// The number that the image gets.
    pub(super) epoch: Epoch,
}

pub(super) struct Compiler {
    shared: Arc<Shared>,
    pub(super) numbering: Numbering,
    pub(super) slots: CounterSlots,
    ticks_per_second: u64,
    /// The site that was checked last, until something is published or a number is free again.
    checked: Option<Prepared>,
    /// The bridge ports that were retired when the newest image was published.
    retired: BTreeSet<(Fid, MemberId)>,
}

impl Compiler {
    pub(super) fn new(
        shared: Arc<Shared>,
        numbering: Numbering,
        slots: CounterSlots,
        ticks_per_second: u64,
    ) -> Self {
        let retired = BTreeSet::new();
        Self { shared, numbering, slots, ticks_per_second, checked: None, retired }
    }

    /// Returns the compiler's notes, if this host can run the site.
    pub(super) fn check(&mut self, job: Job<'_>) -> Result<Vec<String>, Failure> {
        let prepared = self.prepare(job, self.numbering.clone())?;
        let notes = prepared.compiled.notes.iter().map(ToString::to_string).collect();
        self.checked = Some(prepared);
        Ok(notes)
    }

    /// Compiles a new revision. That is usually the site that was just checked, which is not compiled twice.
    pub(super) fn revision(&mut self, job: Job<'_>) -> Result<Prepared, Failure> {
        let checked = self.checked.take().filter(|checked| {
            checked.epoch() == job.epoch
                && checked.view == *job.view
                && *checked.topology == **job.site
        });
        checked.map_or_else(|| self.prepare(job, self.numbering.clone()), Ok)
    }

    /// Compiles the running site again, so that the MACs learned in `void` are forgotten.
    pub(super) fn recompile(&mut self, job: Job<'_>, void: &[Scope]) -> Result<Prepared, Failure> {
        let mut numbering = self.numbering.clone();
        for scope in void {
            numbering.retire(job.site, scope);
        }
        self.prepare(job, numbering)
    }

    /// As [`recompile`](Self::recompile), but only if `scopes` contain a bridge port.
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
        let view = job.view.clone();
        let learning = self.shared.learning.lock();
        let parts = learning.learner.image_parts(job.epoch, &mut self.slots, self.ticks_per_second);
        drop(learning);
        let begin = self.shared.now();
        let prepared = prepare(job.site, view, numbering, parts);
        let took = self.shared.now().saturating_sub(begin);
        self.shared.timings.compile.observe(took.as_secs_f64());
        prepared
    }

    /// Takes over the numbers of an image that is being published.
    pub(super) fn commit(&mut self, numbering: Numbering) {
        self.checked = None;
        self.numbering = numbering;
    }

    /// The site that was checked last has to be compiled again, because its counter slots may have been released.
    pub(super) fn forget_checked(&mut self) {
        self.checked = None;
    }

    /// Frees the numbers that no MAC entry uses any more.
    pub(super) fn release(&mut self, released: &mut Vec<Released>) {
        for released in released.drain(..) {
            self.checked = None;
            self.numbering.release(&released.members, &released.fids);
        }
    }

    /// Notes which bridge ports are retired now. Returns the learning domains in which one was retired since the last call.
    pub(super) fn note_retired(&mut self, retired: &[(Fid, MemberId)]) -> BTreeSet<Fid> {
        let before = std::mem::replace(&mut self.retired, retired.iter().copied().collect());
        self.retired.difference(&before).map(|(fid, _)| *fid).collect()
    }
}
