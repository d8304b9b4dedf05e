//! `sluice host setup --undo`: plans the reverting steps from the record and the host's current state.

use std::path::Path;

use super::Plan;
use super::step::{Step, Unit};
use super::survey::{Activity, Survey};
use crate::check::{Findings, advice};
use crate::node::NodeFile;
use crate::probe::{Host, Record, RecordedFile, RecordedNic, RecordedPages};

/// Plans to revert exactly the setup's changes.
pub fn undo(survey: &Survey) -> Plan {
    let mut findings = Findings::default();
    let mut steps = Vec::new();
    if !survey.is_set_up {
        return Plan::new(findings, steps);
    }
    let (host, record) = (&survey.host, &survey.host.setup);
    let releases: Vec<Step> = record.nics.iter().filter_map(|nic| release(host, nic)).collect();
    let mut stops = record.started_service && survey.service.activity != Activity::Stopped;
    if !releases.is_empty() {
        survey.require_tools(&record.nics, &mut findings);
        stops |= survey.may_stop(&mut findings);
    }
    steps.extend(stops.then_some(Step::Stop));
    if record.enabled_service && survey.service.is_enabled {
        steps.push(Step::Disable(Unit::Daemon));
    }
    if survey.hugepages.is_enabled {
        steps.push(Step::Disable(Unit::Hugepages));
    }
    steps.extend(node_file(host, &mut findings));
    steps.extend(record.files.iter().rev().filter_map(|file| restore(host, file)));
    steps.push(Step::Reload);
    steps.extend(releases);
    steps.extend(record.hugepages.iter().filter_map(|pages| shrink(host, pages, &mut findings)));
    // A setup or an undo that failed half-way may have left the service stopped.
    let was_left_stopped = record.found_running && survey.service.activity == Activity::Stopped;
    steps.extend((was_left_stopped || (stops && !record.started_service)).then_some(Step::Start));
    // Remove the record last, so that a failed undo can be repeated.
    steps.push(remove(host, Path::new(Record::PATH)));
    Plan::new(findings, steps)
}

/// Returns the step that restores a file to its state before the setup, unless it is in that state.
pub(super) fn restore(host: &Host, file: &RecordedFile) -> Option<Step> {
    if host.root.contents(&file.path) == file.before {
        return None;
    }
    Some(match file.before.clone() {
        Some(text) => Step::Write { path: file.path.clone(), text, purpose: "as it was before" },
        None => remove(host, &file.path),
    })
}

pub(super) fn remove(host: &Host, path: &Path) -> Step {
    let made = path.ancestors().filter(|folder| host.setup.folders.contains(*folder));
    Step::Remove { path: path.to_owned(), folders: made.map(Path::to_owned).collect() }
}

fn node_file(host: &Host, findings: &mut Findings) -> Option<Step> {
    let path = NodeFile::DEFAULT_PATH;
    let (written, present) = (host.setup.node_file.as_ref()?, host.root.contents(path)?);
    if *written != present {
        let text = format!("{path} was edited after the setup wrote it, and stays");
        findings.warn("node file", text, format!("rm {}", advice::quoted(path)));
        return None;
    }
    Some(remove(host, Path::new(path)))
}

fn release(host: &Host, nic: &RecordedNic) -> Option<Step> {
    let (device, ours) = (host.pci_device(nic.address)?, nic.binding?.driver());
    // Also release a NIC that has no driver, which is the state after an interrupted bind.
    let is_ours = device.driver.as_deref().is_none_or(|driver| driver == ours);
    (is_ours && device.is_network && device.driver != nic.driver_before)
        .then(|| Step::Release { address: nic.address, to: nic.driver_before.clone() })
}

fn shrink(host: &Host, recorded: &RecordedPages, findings: &mut Findings) -> Option<Step> {
    let RecordedPages { numa, file, before, count } = recorded.clone();
    let pages = host.memory.smallest_pages(numa)?;
    if pages.total > count {
        let text = format!(
            "NUMA {numa} has {} hugepages, more than the setup's {count}: they stay",
            pages.total
        );
        findings.ok("hugepages", text);
        return None;
    }
    let (page, from) = (pages.page, pages.total);
    (from > before).then_some(Step::Hugepages { numa, page, file, from, to: before })
}
