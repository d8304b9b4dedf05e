//! `--update`: decides whether a folder's earlier figures can stand beside those of this run.

use std::path::Path;

use super::Plan;
use super::figure::{Row, RunResult};
use crate::manifest::Manifest;
use crate::peers::{Device, PeersError};

/// The reason why a folder cannot be updated.
#[derive(Debug, thiserror::Error)]
pub enum UpdateError {
    /// `result.json` is missing or damaged.
    #[error("its result.json cannot be read: {0}; leave out --update, or name another --folder")]
    Unreadable(String),
    /// The earlier run measured other code, or on another kind of processor.
    #[error(
        "its figures are of another revision, build or processor ({0}): leave out --update, or name another --folder"
    )]
    Incomparable(String),
    /// The new figures would replace those of a device that cannot run now.
    #[error("its figures of {name} would be lost: install {program} to measure them again")]
    MissingDevice {
        /// The device's name in reports.
        name: String,
        /// What the device needs.
        program: String,
    },
    /// A device does not describe itself.
    #[error(transparent)]
    Peers(#[from] PeersError),
}

/// Returns the rows of the result in `folder`, if a run of `plan` on the machine and build of `manifest` may update them.
pub(super) fn earlier_rows(
    plan: &Plan,
    folder: &Path,
    manifest: &Manifest,
) -> Result<Vec<Row>, UpdateError> {
    let earlier = read(folder).map_err(|error| UpdateError::Unreadable(error.to_string()))?;
    if !earlier.manifest.is_comparable(manifest) {
        return Err(UpdateError::Incomparable(earlier.manifest.line(earlier.ticks_per_second)));
    }
    for Device { name, missing, .. } in Device::all(&plan.devices, &plan.peers)? {
        let mut replaced = earlier.figures().filter(|(row, _)| plan.includes(&row.id));
        if let Some(program) = missing
            && replaced.any(|(_, figure)| figure.series == name)
        {
            return Err(UpdateError::MissingDevice { name, program });
        }
    }
    Ok(earlier.rows)
}

fn read(folder: &Path) -> std::io::Result<RunResult> {
    Ok(serde_json::from_slice(&std::fs::read(folder.join("result.json"))?)?)
}
