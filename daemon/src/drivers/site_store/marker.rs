//! A flag persisted as an empty file. Reading and setting it do not depend on the disk.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io, thread};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::{WriteError, durable};

/// Maximum wait for the disk when setting the flag to true.
const WRITE_TIMEOUT: Duration = Duration::from_millis(250);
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
    /// Whether a thread is writing `is_set` to disk.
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

    /// Sets the flag. A background thread writes it, retrying until it succeeds. Waits briefly for the write, and only
    /// if `is_set` is true.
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
                .wait_while_for(&mut state, |state| state.is_writing, WRITE_TIMEOUT)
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

/// Creates or removes the file. Returns whether that succeeded.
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
    fn unwritable_flag_takes_effect_at_once_and_is_stored_later() {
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
