//! A disk that can be crashed, filled and damaged, for tests and the simulation.
//!
//! The disk tracks written and synced data separately. In a crash, each unsynced write is kept,
//! lost or torn, as on a disk with a write cache. Sectors of 512 bytes are atomic.
//!
//! ```text
//!   SimDisk (the drive) --attach()--> SimBackend (as one run of the program has it open)
//!      |  crash(): backends that were attached before answer with errors from here on
//! ```

use std::fmt;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::{Rng, RngExt as _};
use redb::{BackendError, StorageBackend};

const SECTOR: u64 = super::sealed::SECTOR as u64;

/// A simulated drive with one file. Clones refer to the same drive.
#[derive(Clone, Default)]
pub struct SimDisk {
    drive: Arc<Mutex<Drive>>,
}

/// One process's handle to the file; see [`SimDisk::attach`].
pub struct SimBackend {
    drive: Arc<Mutex<Drive>>,
    run: u64,
}

#[derive(Default)]
struct Drive {
    /// The contents that reads return.
    current: Vec<u8>,
    /// The contents that survive any crash.
    synced: Vec<u8>,
    /// Changes since the last sync, oldest first.
    pending: Vec<Pending>,
    /// Number of crashes and kills so far. A backend attached before the last one fails.
    run: u64,
    full: bool,
    fails_sync: bool,
    holds_sync: bool,
    writes_left: Option<u64>,
    counts: Counts,
}

enum Pending {
    Write { offset: u64, data: Vec<u8> },
    Resize(u64),
}

/// Counters of a drive's operations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub writes: u64,
    pub syncs: u64,
}

impl SimDisk {
    /// A drive with an empty file.
    pub fn new() -> Self {
        Self::default()
    }

    /// A drive whose file holds `image`, fully synced.
    pub fn from_image(image: Vec<u8>) -> Self {
        let drive = Drive { current: image.clone(), synced: image, ..Drive::default() };
        Self { drive: Arc::new(Mutex::new(drive)) }
    }

    /// Opens the file, for [`Store::open_on`](super::Store::open_on).
    pub fn attach(&self) -> SimBackend {
        let run = self.drive.lock().run;
        SimBackend { drive: Arc::clone(&self.drive), run }
    }

    /// Simulates a power failure: a random part of the unsynced writes survives. Backends attached
    /// earlier fail from now on.
    pub fn crash(&self, rng: &mut impl Rng) {
        let drive = &mut *self.drive.lock();
        drive.run += 1;
        let pending = std::mem::take(&mut drive.pending);
        // Draw the probabilities from a few fixed values, so that some crashes keep all writes and others lose all.
        let keep_share = f64::from(rng.random_range(0..=4_u8)) / 4.0;
        let tear_share = f64::from(rng.random_range(0..=2_u8)) / 4.0;
        for change in pending {
            if rng.random_bool(tear_share) {
                drive.tear(change, rng);
            } else if rng.random_bool(keep_share) {
                change.apply(&mut drive.synced);
            }
        }
        drive.current.clone_from(&drive.synced);
    }

    /// Simulates a killed process: all writes are kept, and backends attached earlier fail.
    pub fn kill(&self) {
        self.drive.lock().run += 1;
    }

    /// Makes writes fail for lack of space.
    pub fn set_full(&self, full: bool) {
        self.drive.lock().full = full;
    }

    /// Makes syncs fail. A failed sync drops the pending writes, as some operating systems do.
    pub fn fail_syncs(&self, fails: bool) {
        self.drive.lock().fails_sync = fails;
    }

    /// Makes syncs block. Only for a store with its own thread.
    pub fn hold_syncs(&self, holds: bool) {
        self.drive.lock().holds_sync = holds;
    }

    /// Makes every write fail after this many more. `None` removes the limit.
    pub fn fail_after(&self, writes: Option<u64>) {
        self.drive.lock().writes_left = writes;
    }

    /// Flips one bit. `bit` is an offset from the start of the file, modulo its length.
    pub fn flip_bit(&self, bit: u64) {
        let mut drive = self.drive.lock();
        let bits = drive.current.len() as u64 * 8;
        if bits == 0 {
            return;
        }
        let at = usize::try_from(bit % bits / 8).unwrap_or(0);
        let mask = 1 << (bit % 8);
        drive.current[at] ^= mask;
        if let Some(byte) = drive.synced.get_mut(at) {
            *byte ^= mask;
        }
    }

    /// Truncates the file.
    pub fn cut(&self, length: u64) {
        let drive = &mut *self.drive.lock();
        drive.pending.clear();
        Pending::Resize(length).apply(&mut drive.current);
        drive.synced.clone_from(&drive.current);
    }

    /// The file's length in bytes.
    pub fn len(&self) -> u64 {
        self.drive.lock().current.len() as u64
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// A copy of the file as reads see it.
    pub fn image(&self) -> Vec<u8> {
        self.drive.lock().current.clone()
    }

    pub fn counts(&self) -> Counts {
        self.drive.lock().counts
    }
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let drive = self.drive.lock();
        f.debug_struct("SimDisk")
            .field("bytes", &drive.current.len())
            .field("pending", &drive.pending.len())
            .field("run", &drive.run)
            .finish_non_exhaustive()
    }
}

impl Drive {
    /// Applies a random subset of a write's sectors.
    fn tear(&mut self, change: Pending, rng: &mut impl Rng) {
        let Pending::Write { offset, data } = change else { return };
        let mut at = 0;
        while at < data.len() {
            let position = offset + at as u64;
            let rest = usize::try_from(SECTOR - position % SECTOR).unwrap_or(usize::MAX);
            let end = data.len().min(at.saturating_add(rest));
            if rng.random_bool(0.5) {
                let data = data[at..end].to_vec();
                Pending::Write { offset: position, data }.apply(&mut self.synced);
            }
            at = end;
        }
    }

    fn change(&mut self, change: Pending) {
        change.apply(&mut self.current);
        self.pending.push(change);
    }
}

impl Pending {
    /// Applies the write or resize to `file`. Data beyond the end of the file is dropped, as happens when a crash loses
    /// the preceding resize.
    fn apply(&self, file: &mut Vec<u8>) {
        match self {
            Self::Resize(length) => file.resize(usize::try_from(*length).unwrap_or(0), 0),
            Self::Write { offset, data } => {
                let start = usize::try_from(*offset).unwrap_or(usize::MAX).min(file.len());
                let end = start.saturating_add(data.len()).min(file.len());
                file[start..end].copy_from_slice(&data[..end - start]);
            }
        }
    }
}

impl SimBackend {
    fn with<T>(&self, work: impl FnOnce(&mut Drive) -> io::Result<T>) -> Result<T, BackendError> {
        let mut drive = self.drive.lock();
        if drive.run == self.run {
            Ok(work(&mut drive)?)
        } else {
            Err(io::Error::other("the machine has crashed").into())
        }
    }
}

impl fmt::Debug for SimBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimBackend").field("run", &self.run).finish_non_exhaustive()
    }
}

impl StorageBackend for SimBackend {
    fn len(&self) -> Result<u64, BackendError> {
        self.with(|drive| Ok(drive.current.len() as u64))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.with(|drive| {
            let start = usize::try_from(offset).unwrap_or(usize::MAX);
            let piece = drive.current.get(start..start.saturating_add(out.len()));
            out.copy_from_slice(piece.ok_or(io::ErrorKind::UnexpectedEof)?);
            Ok(())
        })
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.with(|drive| {
            if drive.full && length > drive.current.len() as u64 {
                return Err(io::ErrorKind::StorageFull.into());
            }
            drive.change(Pending::Resize(length));
            Ok(())
        })
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        while self.drive.lock().holds_sync {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        self.with(|drive| {
            drive.counts.syncs += 1;
            let pending = std::mem::take(&mut drive.pending);
            if drive.fails_sync {
                drive.current.clone_from(&drive.synced);
                return Err(io::Error::other("the disk does not answer"));
            }
            for change in pending {
                change.apply(&mut drive.synced);
            }
            Ok(())
        })
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.with(|drive| {
            drive.counts.writes += 1;
            if drive.full {
                return Err(io::ErrorKind::StorageFull.into());
            }
            if let Some(left) = &mut drive.writes_left {
                let Some(fewer) = left.checked_sub(1) else {
                    return Err(io::Error::other("the disk does not answer"));
                };
                *left = fewer;
            }
            drive.change(Pending::Write { offset, data: data.to_vec() });
            Ok(())
        })
    }
}
