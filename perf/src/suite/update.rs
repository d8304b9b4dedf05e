//! `--update`: decides whether a folder's earlier figures can stand beside those of this run.

use std::path::Path;

use super::Plan;
use super::figure::{ReadError, Row, RunResult};
use crate::manifest::Manifest;
use crate::peers::{Device, PeersError};

/// The reason why a folder cannot be updated.
#[derive(Debug, thiserror::Error)]
pub enum UpdateError {
    /// `result.json` is missing or damaged.
    #[error("{0}; leave out --update, or name another --folder")]
    Unreadable(#[from] ReadError),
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
        /// The program that is not installed.
        program: String,
    },
    /// The new figures would replace those of a device that `--devices` leaves out.
    #[error("its figures of {0} would be lost: add it to --devices, or name another --folder")]
    OmittedDevice(String),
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
    let earlier = RunResult::read(folder)?;
    if !earlier.manifest.is_comparable(manifest) {
        return Err(UpdateError::Incomparable(earlier.manifest.line(earlier.ticks_per_second)));
    }
    let selected = Device::all(&plan.devices, &plan.peers)?;
    for Device { name, missing, .. } in Device::all(&[], &plan.peers)? {
        if !earlier.figures().any(|(row, figure)| plan.includes(&row.id) && figure.series == name) {
            continue;
        }
        if let Some(program) = missing {
            return Err(UpdateError::MissingDevice { name, program });
        }
        if selected.iter().all(|device| device.name != name) {
            return Err(UpdateError::OmittedDevice(name));
        }
    }
    Ok(earlier.rows)
}
