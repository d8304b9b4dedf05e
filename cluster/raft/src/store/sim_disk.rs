//! A disk that can be crashed, filled and damaged, for tests and the simulation.
//!
//! It keeps what was written apart from what was synced. At a crash each write that was not synced is
//! kept, lost, or torn into sectors of which some are kept, as a disk with a cache may do. Sectors of
//! 512 octets are written as a whole or not at all.
//!
//! ```text
//!   SimDisk (the drive) --attach()--> SimBackend (as one run of the program has it open)
//!      |  crash(): backends that were attached before answer with errors from here on
//! ```

use std::fmt;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::Rng;
use redb::StorageBackend;

const SECTOR: u64 = super::sealed::SECTOR as u64;

/// A simulated drive with one file. A clone is another handle to the same one.
#[derive(Clone, Default)]
pub struct SimDisk {
    drive: Arc<Mutex<Drive>>,
}

/// The file as one run of the program has it open; see [`SimDisk::attach`].
pub struct SimBackend {
    drive: Arc<Mutex<Drive>>,
    run: u64,
}

#[derive(Default)]
struct Drive {
    /// What reads see.
    current: Vec<u8>,
    /// What a crash cannot take away.
    synced: Vec<u8>,
    /// What happened since, oldest first.
    pending: Vec<Pending>,
    /// Counts crashes: who attached before one is dead.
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

/// What was done to a drive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Writes.
    pub writes: u64,
    /// Syncs.
    pub syncs: u64,
}

impl SimDisk {
    /// A drive with an empty file.
    pub fn new() -> Self {
        Self::default()
    }

    /// A drive with a file of these octets, all synced.
    pub fn from_image(image: Vec<u8>) -> Self {
        let drive = Drive { current: image.clone(), synced: image, ..Drive::default() };
        Self { drive: Arc::new(Mutex::new(drive)) }
    }

    /// The file, for [`Store::open_on`](super::Store::open_on).
    pub fn attach(&self) -> SimBackend {
        let run = self.drive.lock().run;
        SimBackend { drive: Arc::clone(&self.drive), run }
    }

    /// The power fails: of what was not synced, any part survives, as `rng` has it. Backends that
    /// were attached answer with errors from here on, and change nothing.
    pub fn crash(&self, rng: &mut impl Rng) {
        let drive = &mut *self.drive.lock();
        drive.run += 1;
        let pending = std::mem::take(&mut drive.pending);
        // Each of the extremes has a chance of its own: all kept, all lost.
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

    /// The program is killed and the machine lives on: everything that was written is kept.
    pub fn kill(&self) {
        self.drive.lock().run += 1;
    }

    /// Whether writes fail because no space is left.
    pub fn full(&self, full: bool) {
        self.drive.lock().full = full;
    }

    /// Whether syncs fail. What was pending then is lost, as on systems that forget it.
    pub fn fail_syncs(&self, fails: bool) {
        self.drive.lock().fails_sync = fails;
    }

    /// Whether syncs hang. Only for a store that has a thread.
    pub fn hold_syncs(&self, holds: bool) {
        self.drive.lock().holds_sync = holds;
    }

    /// After so many more writes each one fails; `None`: never.
    pub fn fail_after(&self, writes: Option<u64>) {
        self.drive.lock().writes_left = writes;
    }

    /// Turns over one bit of the file; `bit` counts from its beginning, and from its end on begins
    /// again.
    pub fn flip_bit(&self, bit: u64) {
        let mut drive = self.drive.lock();
        let bits = drive.current.len() as u64 * 8;
        if bits == 0 {
            return;
        }
        let at = usize::try_from(bit % bits / 8).unwrap_or(0);
        let mask = 1 << (bit % 8);
        drive.current[at] ^= mask;
        if let Some(octet) = drive.synced.get_mut(at) {
            *octet ^= mask;
        }
    }

    /// Cuts the file off.
    pub fn cut(&self, length: u64) {
        let drive = &mut *self.drive.lock();
        drive.pending.clear();
        Pending::Resize(length).apply(&mut drive.current);
        drive.synced.clone_from(&drive.current);
    }

    /// Octets of the file.
    pub fn len(&self) -> u64 {
        self.drive.lock().current.len() as u64
    }

    /// Whether the file has no octets.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The file, as reads see it.
    pub fn image(&self) -> Vec<u8> {
        self.drive.lock().current.clone()
    }

    /// What was done to it.
    pub fn counts(&self) -> Counts {
        self.drive.lock().counts
    }
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let drive = self.drive.lock();
        f.debug_struct("SimDisk")
            .field("octets", &drive.current.len())
            .field("pending", &drive.pending.len())
            .field("run", &drive.run)
            .finish_non_exhaustive()
    }
}

impl Drive {
    /// Some sectors of a write survive.
    fn tear(&mut self, change: Pending, rng: &mut impl Rng) {
        let Pending::Write { offset, data } = change else { return };
        let mut at = 0;
        while at < data.len() {
            let place = offset + at as u64;
            let rest = usize::try_from(SECTOR - place % SECTOR).unwrap_or(usize::MAX);
            let end = data.len().min(at.saturating_add(rest));
            if rng.random_bool(0.5) {
                let data = data[at..end].to_vec();
                Pending::Write { offset: place, data }.apply(&mut self.synced);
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
    /// What is beyond the end is not seen again: the file system did not get to know of it.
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
    fn with<T>(&self, work: impl FnOnce(&mut Drive) -> io::Result<T>) -> io::Result<T> {
        let mut drive = self.drive.lock();
        if drive.run == self.run {
            work(&mut drive)
        } else {
            Err(io::Error::other("the machine has crashed"))
        }
    }
}

impl fmt::Debug for SimBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimBackend").field("run", &self.run).finish_non_exhaustive()
    }
}

impl StorageBackend for SimBackend {
    fn len(&self) -> io::Result<u64> {
        self.with(|drive| Ok(drive.current.len() as u64))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.with(|drive| {
            let start = usize::try_from(offset).unwrap_or(usize::MAX);
            let piece = drive.current.get(start..start.saturating_add(out.len()));
            out.copy_from_slice(piece.ok_or(io::ErrorKind::UnexpectedEof)?);
            Ok(())
        })
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.with(|drive| {
            if drive.full && length > drive.current.len() as u64 {
                return Err(io::ErrorKind::StorageFull.into());
            }
            drive.change(Pending::Resize(length));
            Ok(())
        })
    }

    fn sync_data(&self) -> io::Result<()> {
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

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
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
