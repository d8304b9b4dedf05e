//! Watches the disk of the state folder: its free space, and whether writes finish.

use std::fs::OpenOptions;
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::statvfs::statvfs;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::storage_fault::{FaultKind, StorageFault};

const MIB: u64 = 1024 * 1024;

/// Free space below which changes are refused. Reserved for assignments, elections, snapshots and removals.
const RESERVE_BYTES: u64 = 16 * MIB;
/// The interval between two readings of the free space.
const INTERVAL: Duration = Duration::from_secs(1);
/// Every Nth reading includes a test write, because an idle store would not notice a hung disk.
const WRITE_STRIDE: u64 = 5;
/// A disk operation that takes this long counts as hung.
const HUNG: Duration = Duration::from_secs(5);

/// The size and the free space of a file system, in bytes.
#[derive(Clone, Copy, Debug)]
struct Space {
    size: u64,
    free: u64,
}

impl Space {
    /// Reads the space of the file system at `directory`. Returns `None` if `statvfs` fails; using the directory then
    /// gives a more specific error.
    fn at(directory: &Path) -> Option<Self> {
        let stat = statvfs(directory).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(stat.fragment_size());
        Some(Self { size: bytes(stat.blocks()), free: bytes(stat.blocks_available()) })
    }

    fn is_low(self) -> bool {
        self.free < (self.size / 10).clamp(24 * MIB, 256 * MIB)
    }

    fn describe(self, directory: &Path) -> String {
        format!("{} MiB are free at {}", self.free / MIB, directory.display())
    }
}

/// Returns a description of the shortage if less than the reserve is free at `directory`.
pub(crate) fn shortage(directory: &Path) -> Option<String> {
    let space = Space::at(directory).filter(|space| space.free < RESERVE_BYTES)?;
    Some(format!("{}, and {} MiB are needed", space.describe(directory), RESERVE_BYTES / MIB))
}

/// The latest readings of a disk. Only [`Disk::watch`] touches the disk itself.
#[derive(Debug)]
pub(crate) struct Disk {
    directory: PathBuf,
    readings: Mutex<Readings>,
}

#[derive(Debug, Default)]
struct Readings {
    space: Option<Space>,
    write_error: Option<io::Error>,
    /// The start time of the disk reading in progress.
    pending_since: Option<Instant>,
}

impl Disk {
    pub(crate) fn new(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), readings: Mutex::default() }
    }

    /// Takes readings until the future is dropped.
    pub(crate) async fn watch(&self) {
        for iteration in 1_u64.. {
            self.readings.lock().pending_since = Some(Instant::now());
            let directory = self.directory.clone();
            let reading = tokio::task::spawn_blocking(move || {
                let written = iteration.is_multiple_of(WRITE_STRIDE).then(|| probe(&directory));
                (Space::at(&directory), written)
            });
            let Ok((space, written)) = reading.await else { return };
            {
                let mut readings = self.readings.lock();
                (readings.space, readings.pending_since) = (space, None);
                if let Some(written) = written {
                    // Low space is reported as its own condition, not as a write error.
                    let is_low = |error: &io::Error| {
                        error.kind() == ErrorKind::StorageFull && space.is_some_and(Space::is_low)
                    };
                    readings.write_error = written.err().filter(|error| !is_low(error));
                }
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.readings.lock().space.map(|space| space.free)
    }

    /// Returns the disk's fault, if any. `write_age` is the age of the store's write in progress.
    pub(crate) fn fault(&self, write_age: Duration) -> Option<StorageFault> {
        let (readings, path) = (self.readings.lock(), self.directory.display());
        let probe_age = readings.pending_since.map_or(Duration::ZERO, |since| since.elapsed());
        let (kind, message) = if probe_age.max(write_age) >= HUNG {
            (FaultKind::Failing, format!("the disk of {path} does not answer"))
        } else if let Some(error) = &readings.write_error {
            (FaultKind::Failing, format!("cannot write to {path}: {error}"))
        } else {
            let space = readings.space.filter(|space| space.is_low())?;
            (FaultKind::Low, format!("only {}", space.describe(&self.directory)))
        };
        Some(StorageFault { kind, message })
    }
}

fn probe(directory: &Path) -> io::Result<()> {
    let path = directory.join("disk-probe");
    let mut file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
    file.write_all(b"\n")?;
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_directory_is_not_reported_as_full() {
        assert_eq!(shortage(Path::new("/nonexistent")), None);
    }

    #[test]
    fn file_system_with_zero_blocks_reports_a_space_shortage() {
        // procfs always reports zero total and free blocks.
        let expected = "0 MiB are free at /proc/self, and 16 MiB are needed";
        assert_eq!(shortage(Path::new("/proc/self")).as_deref(), Some(expected));
    }

    #[test]
    fn low_space_threshold_exceeds_the_reserve_for_any_disk_size() {
        for (size, threshold) in [(40, 24), (1000, 100), (1_000_000, 256)] {
            let is_low = |free| Space { size: size * MIB, free }.is_low();
            assert!(is_low(threshold * MIB - 1) && !is_low(threshold * MIB), "{size} MiB");
            assert!(is_low(RESERVE_BYTES));
        }
    }
}
