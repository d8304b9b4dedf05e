//! Adds a checksum (the seal) to the file's header.
//!
//! redb verifies every page through checksums rooted in its header, but the header itself is only
//! partly covered: a flipped bit in the byte that selects the newer commit slot would silently undo
//! a transaction. The seal covers the header and lies in space that redb leaves unused. Both are in
//! the first sector, which disks write atomically.

use std::fmt;
use std::io;
use std::ops::Bound;
use std::sync::Arc;

use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};

/// The unit that disks write atomically, in bytes.
pub(super) const SECTOR: usize = 512;
/// Length of redb's header.
const HEADER: usize = 320;
/// Position of the seal: the header's CRC32C, little-endian.
const SEAL: std::ops::Range<usize> = HEADER..HEADER + 4;
/// Length of redb's magic number.
const MAGIC: usize = 9;
/// Offset of the flag byte that selects the newer commit slot.
const FLAGS: usize = 9;
/// The bit in [`FLAGS`] that selects the second slot.
const NEWEST_IS_SECOND: u8 = 1;
/// Offset of the transaction id in each commit slot.
const TRANSACTIONS: [usize; 2] = [168, 296];
/// Read size when scanning the file.
const STRIDE: usize = 64 * 1024;

/// The result of the first inspection of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Findings {
    /// The reason why the file is unusable, if it is.
    pub(super) damage: Option<String>,
    /// Descriptions of the repairs that were made after a crash.
    pub(super) repairs: Vec<String>,
}

#[derive(Debug, Default)]
struct Inspection {
    done: bool,
    findings: Findings,
}

/// Gives access to the findings while redb owns the backend.
#[derive(Clone, Debug, Default)]
pub(super) struct Report(Arc<Mutex<Inspection>>);

impl Report {
    pub(super) fn findings(&self) -> Findings {
        self.0.lock().findings.clone()
    }
}

/// A storage backend that keeps a checksum of redb's header in the first sector.
pub(super) struct Sealed<B> {
    inner: B,
    report: Report,
}

impl<B> fmt::Debug for Sealed<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sealed").field("report", &self.report).finish_non_exhaustive()
    }
}

impl<B: StorageBackend> Sealed<B> {
    /// Wraps a backend without reading it. The header is checked on redb's first access, when redb holds the file lock.
    pub(super) fn new(inner: B) -> (Self, Report) {
        let report = Report::default();
        (Self { inner, report: report.clone() }, report)
    }

    /// Inspects the file on the first call, and returns the cached result afterwards.
    fn inspect(&self) -> Result<(), BackendError> {
        let mut inspection = self.report.0.lock();
        if !inspection.done {
            let found = self.check_header()?;
            inspection.findings = found;
            inspection.done = true;
        }
        inspection.findings.damage.as_ref().map_or(Ok(()), |why| Err(damaged(why)))
    }

    fn check_header(&self) -> Result<Findings, BackendError> {
        let mut findings = Findings::default();
        let length = self.inner.len()?;
        if length == 0 {
            return Ok(findings);
        }
        let mut sector = [0; SECTOR];
        if length < SECTOR as u64 {
            findings.damage = Some(format!("it ends after {length} bytes, within its header"));
            return Ok(findings);
        }
        self.inner.read(0, &mut sector)?;
        if sector[..MAGIC].iter().all(|&byte| byte == 0) && self.is_blank_from(SECTOR, length)? {
            // The crash preceded the first transaction, so nothing was acknowledged.
            self.inner.set_len(0)?;
            findings
                .repairs
                .push("the creation of the store was interrupted: created it again".to_owned());
            return Ok(findings);
        }
        if sector[SEAL] != compute_seal(&sector) {
            findings.damage = Some("its header does not match its checksum".to_owned());
            return Ok(findings);
        }
        let newest = usize::from(sector[FLAGS] & NEWEST_IS_SECOND != 0);
        let [first, second] = TRANSACTIONS.map(|at| {
            let mut number = [0; 8];
            number.copy_from_slice(&sector[at..at + 8]);
            u64::from_le_bytes(number)
        });
        let (kept, other) = if newest == 0 { (first, second) } else { (second, first) };
        if other > kept {
            findings.repairs.push(format!(
                "transaction {other} was interrupted and never acknowledged: rolled back to {kept}"
            ));
        }
        Ok(findings)
    }

    fn is_blank_from(&self, start: usize, length: u64) -> Result<bool, BackendError> {
        let mut buffer = vec![0; STRIDE];
        let mut at = start as u64;
        while at < length {
            let take = usize::try_from(length - at).unwrap_or(STRIDE).min(STRIDE);
            let piece = &mut buffer[..take];
            self.inner.read(at, piece)?;
            if piece.iter().any(|&byte| byte != 0) {
                return Ok(false);
            }
            at += take as u64;
        }
        Ok(true)
    }
}

fn compute_seal(sector: &[u8; SECTOR]) -> [u8; 4] {
    crc32c::crc32c(&sector[..HEADER]).to_le_bytes()
}

fn damaged(why: &str) -> BackendError {
    io::Error::new(io::ErrorKind::InvalidData, why.to_owned()).into()
}

impl<B: StorageBackend> StorageBackend for Sealed<B> {
    fn len(&self) -> Result<u64, BackendError> {
        self.inspect()?;
        self.inner.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.inspect()?;
        self.inner.read(offset, out)
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.inner.set_len(length)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.inner.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let start = match usize::try_from(offset) {
            Ok(start) if start < SECTOR => start,
            _ => return self.inner.write(offset, data),
        };
        let mut sector = [0; SECTOR];
        let within = data.len().min(SECTOR - start);
        if start > 0 || within < HEADER {
            self.inner.read(0, &mut sector)?;
        }
        sector[start..start + within].copy_from_slice(&data[..within]);
        let seal = compute_seal(&sector);
        sector[SEAL].copy_from_slice(&seal);
        self.inner.write(0, &sector)?;
        if within < data.len() {
            self.inner.write(SECTOR as u64, &data[within..])?;
        }
        Ok(())
    }

    fn close(&self) -> Result<(), BackendError> {
        self.inner.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.inner.try_lock_range(start, end)
    }

    fn try_lock_shared_range(
        &self,
        start: Bound<u64>,
        end: Bound<u64>,
    ) -> Result<bool, BackendError> {
        self.inner.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.inner.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.inner.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.inner.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.inner.query_lock_range(start, end)
    }
}
