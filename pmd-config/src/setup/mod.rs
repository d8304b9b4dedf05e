//! `sluice host setup`: prepares a bare host to forward after every boot, and undoes that.
//!
//! ```text
//!   /sys, /proc, systemd --Survey::take--> Survey --plan, undo--> Plan --apply--> the host
//! ```
//!
//! Planning changes nothing. A plan holds only the steps that the host still lacks, so running the
//! setup again finishes an interrupted one, and does nothing after a complete one.

mod driver;
mod files;
mod hugepages;
mod nics;
mod step;
mod survey;
#[cfg(test)]
mod tests;
mod undo;

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};

use serde::ser::SerializeStruct as _;

use self::files::File;
use self::step::{Step, Unit};
use self::survey::Activity;
use crate::check::{Finding, Findings, Severity};
use crate::nic::Binding;
use crate::node::NodeFile;
use crate::probe::{Host, Record, RecordedFile, RecordedNic};

pub use self::step::StepError;
pub use self::survey::{Programs, Survey, SurveyError, SystemPrograms};
pub use self::undo::undo;

/// The operator's inputs to the setup.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The node file; if `None`, the setup writes an initial one.
    pub node: Option<&'a NodeFile>,
    /// The NICs named with `--nic`: kernel names, PCI addresses or MACs.
    pub nics: &'a [String],
}

impl Request<'_> {
    fn source(&self) -> &str {
        self.node.map_or(NodeFile::DEFAULT_PATH, |node| &node.source)
    }
}

/// The findings and the resulting steps. A plan with a failure has no steps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    findings: Vec<Finding>,
    steps: Vec<Step>,
}

impl Plan {
    fn new(findings: Findings, mut steps: Vec<Step>) -> Self {
        if findings.has_failed() {
            steps.clear();
        }
        Self { findings: findings.into_vec(), steps }
    }

    /// Whether a failure prevents the setup from changing anything.
    pub fn is_refused(&self) -> bool {
        self.findings.iter().any(|finding| finding.severity == Severity::Fail)
    }

    /// A hash of the steps, used to ensure that only the plan that was shown is applied.
    pub fn fingerprint(&self) -> String {
        let mut hasher = DefaultHasher::new();
        self.steps.hash(&mut hasher);
        format!("{:016x}", hasher.finish())
    }

    /// Executes the steps in order, and calls `done` after each.
    ///
    /// # Errors
    /// Returns the first step that failed. Earlier steps stay applied, and the record lists them.
    pub fn apply(
        &self,
        host: &Host,
        programs: &mut impl Programs,
        mut done: impl FnMut(&str),
    ) -> Result<(), StepError> {
        for step in &self.steps {
            step.apply(&host.root, programs)?;
            done(&step.to_string());
        }
        Ok(())
    }
}

impl serde::Serialize for Plan {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let steps: Vec<String> = self.steps.iter().map(ToString::to_string).collect();
        let mut plan = to.serialize_struct("Plan", 3)?;
        plan.serialize_field("findings", &self.findings)?;
        plan.serialize_field("steps", &steps)?;
        plan.serialize_field("fingerprint", &self.fingerprint())?;
        plan.end()
    }
}

/// Plans the setup.
pub fn plan(survey: &Survey, request: &Request<'_>) -> Plan {
    let mut findings = Findings::default();
    let steps = steps(survey, request, &mut findings).unwrap_or_default();
    Plan::new(findings, steps)
}

fn steps(survey: &Survey, request: &Request<'_>, findings: &mut Findings) -> Option<Vec<Step>> {
    let host = &survey.host;
    let mut record = host.setup.clone();
    record.nics = nics::choose(host, request, findings);
    survey.require_tools(&record.nics, findings);
    let first_node_file = request.node.is_none().then(|| files::node_file(host, &record.nics));
    let node = nics::node_for_sizing(host, request, &record.nics, findings)?;
    let pages = hugepages::reserve(survey, &node, &mut record, findings)?;

    let binds = nics::binds(host, &record.nics);
    // Stop the daemon before rebinding a NIC that DPDK uses: the kernel does not release a NIC that is open.
    let must_stop = binds.iter().any(Step::takes_from_dpdk) && survey.may_stop(findings);
    let mut steps = modules(host, &record.nics);
    steps.extend(pages);
    steps.extend(must_stop.then_some(Step::Stop));
    steps.extend(binds);
    steps.extend(writes(host, files::at_boot(&record), &mut record));
    if let Some(text) = first_node_file {
        record_folders(host, Path::new(NodeFile::DEFAULT_PATH), &mut record);
        record.node_file = Some(text.clone());
        steps.push(Step::CreateNodeFile { text });
    }
    let service = service(survey, request, &mut record, findings);
    let is_changed = !steps.is_empty();
    if is_changed || !service.is_empty() {
        steps.push(Step::Reload);
    }
    if !record.hugepages.is_empty() && !survey.hugepages.is_enabled {
        steps.push(Step::Enable(Unit::Hugepages));
    }
    steps.extend(service);
    if must_stop && steps.last() != Some(&Step::Start) {
        steps.push(Step::Start);
    } else if is_changed && survey.service.activity == Activity::Running {
        let text =
            "sluiced is running and is not restarted: it may need a restart to use the changes";
        findings.warn("service", text, "systemctl restart sluiced");
    }
    if record != host.setup {
        record.found_running |= !survey.is_set_up && survey.service.activity == Activity::Running;
        record_folders(host, Path::new(Record::PATH), &mut record);
        steps.insert(0, Step::Record(Box::new(record)));
    }
    Some(steps)
}

/// Returns the steps that load missing kernel modules. The modules of absent NICs are loaded too, because DPDK looks
/// for vfio only at start.
fn modules(host: &Host, nics: &[RecordedNic]) -> Vec<Step> {
    let is_loaded =
        |name: &str| host.root.exists(format!("/sys/module/{}", name.replace('-', "_")));
    let missing = files::modules(nics).into_iter().filter(|name| !is_loaded(name));
    missing.map(|name| Step::LoadModule(name.to_owned())).collect()
}

/// Returns the steps that write the `wanted` files, and that revert files written by an earlier setup but no longer
/// wanted. They also remove driverctl's overrides of the same NICs.
fn writes(host: &Host, wanted: Vec<File>, record: &mut Record) -> Vec<Step> {
    let overrides = files::driverctl_overrides(&record.nics);
    let is_wanted = |old: &&RecordedFile| {
        overrides.contains(&old.path) || wanted.iter().any(|file| file.path == old.path)
    };
    let unwanted = record.files.iter().filter(|old| !is_wanted(old));
    let mut steps: Vec<Step> = unwanted.filter_map(|old| undo::restore(host, old)).collect();
    for File { path, text, purpose } in wanted {
        let before = host.root.contents(&path);
        if before.as_ref() == Some(&text) {
            continue;
        }
        record_file(&path, before, record);
        record_folders(host, &path, record);
        steps.push(Step::Write { path, text, purpose });
    }
    for path in overrides {
        let Some(before) = host.root.contents(&path) else { continue };
        record_file(&path, Some(before), record);
        steps.push(undo::remove(host, &path));
    }
    steps
}

/// Records the content that a file had before any setup.
fn record_file(path: &Path, before: Option<String>, record: &mut Record) {
    if record.files.iter().all(|file| file.path != path) {
        record.files.push(RecordedFile { path: path.to_owned(), before });
    }
}

fn record_folders(host: &Host, file: &Path, record: &mut Record) {
    let missing = file.ancestors().skip(1).take_while(|folder| !host.root.exists(folder));
    record.folders.extend(missing.map(PathBuf::from));
}

fn service(
    survey: &Survey,
    request: &Request<'_>,
    record: &mut Record,
    findings: &mut Findings,
) -> Vec<Step> {
    let mut steps = Vec::new();
    if request.source() != NodeFile::DEFAULT_PATH {
        let text = format!(
            "sluiced.service reads {}, so it is neither enabled nor started",
            NodeFile::DEFAULT_PATH
        );
        findings.warn("service", text, "move the node file there, or start sluiced yourself");
        return steps;
    }
    if !survey.service.is_loaded {
        let fix = "install the sluice package, or unmask its unit";
        findings.fail("service", "sluiced.service is not installed, or is masked", fix);
        return steps;
    }
    if !survey.service.is_enabled {
        record.enabled_service = true;
        steps.push(Step::Enable(Unit::Daemon));
    }
    if let Some(holder) = survey.unmanaged_daemon() {
        let text =
            format!("sluiced ({holder}) runs outside systemd, so the service is not started");
        findings.warn("service", text, "stop that process, then repeat the setup");
    } else if survey.service.activity != Activity::Running {
        record.started_service = !record.found_running;
        steps.push(Step::Start);
    }
    steps
}

/// The bindings of `nics`, which determine the capabilities that the service needs.
fn bindings(nics: &[RecordedNic]) -> impl Iterator<Item = Binding> {
    nics.iter().filter_map(|nic| nic.binding)
}
