//! A flag that survives a restart as an empty file, and that is read and set without depending on the disk.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io, thread};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::{WriteError, durable};

/// How long raising the flag waits for the disk.
const PATIENCE: Duration = Duration::from_millis(250);
/// The pause after a failed write.
const RETRY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Marker {
    path: PathBuf,
    state: Mutex<State>,
    written: Condvar,
}

#[derive(Debug)]
struct State {
    is_set: bool,
    /// A thread is bringing the file in line with `is_set`.
    is_writing: bool,
}

impl Marker {
    pub(super) fn load(path: PathBuf) -> Arc<Self> {
        let state = Mutex::new(State { is_set: path.exists(), is_writing: false });
        Arc::new(Self { path, state, written: Condvar::new() })
    }

    pub(super) fn get(&self) -> bool {
        self.state.lock().is_set
    }

    /// Sets the flag. Another thread writes it, and retries until that succeeds. Only raising it waits, briefly.
    pub(super) fn set(self: &Arc<Self>, is_set: bool) -> Result<(), WriteError> {
        let error = |step, source| WriteError { path: self.path.clone(), step, source };
        let mut state = self.state.lock();
        if !state.is_writing {
            let marker = Arc::clone(self);
            let writer = thread::Builder::new().name("sluice-marker".to_owned());
            writer.spawn(move || marker.write()).map_err(|why| error("start a thread", why))?;
        }
        *state = State { is_set, is_writing: true };
        if is_set
            && self
                .written
                .wait_while_for(&mut state, |state| state.is_writing, PATIENCE)
                .timed_out()
        {
            return Err(error("still trying", io::ErrorKind::TimedOut.into()));
        }
        Ok(())
    }

    fn write(&self) {
        let mut state = self.state.lock();
        while state.is_writing {
            let wanted = state.is_set;
            if MutexGuard::unlocked(&mut state, || store(&self.path, wanted)) {
                state.is_writing = state.is_set != wanted;
            } else {
                MutexGuard::unlocked(&mut state, || thread::sleep(RETRY));
            }
        }
        self.written.notify_all();
    }
}

/// Whether it succeeded.
fn store(path: &Path, is_set: bool) -> bool {
    if is_set {
        return durable::replace(path, b"").is_ok();
    }
    fs::remove_file(path).err().is_none_or(|error| error.kind() == io::ErrorKind::NotFound)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_that_cannot_be_written_counts_at_once_and_reaches_the_disk_later() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("state/leases");
        let marker = Marker::load(path.clone());
        let after_restart = || {
            marker.written.wait_while(&mut marker.state.lock(), |state| state.is_writing);
            Marker::load(path.clone()).get()
        };

        assert!(marker.set(true).is_err() && marker.get());
        fs::create_dir(path.parent().unwrap()).unwrap();
        assert!(after_restart());

        marker.set(false).unwrap();
        assert!(!marker.get() && !after_restart());
    }
}
