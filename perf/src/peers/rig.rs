//! The processes of one measurement: a generator and its device. Several such pairs can take turns on the same CPUs.

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{io, thread};

use nix::sys::signal::{Signal, killpg};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;
use tempfile::TempDir;

use super::device::Link;
use super::profile::ENDS;

/// Interval and maximum number of checks for the sockets.
const SOCKET_POLL_INTERVAL: Duration = Duration::from_millis(10);
const SOCKET_POLLS_MAX: u32 = 2000;
/// Interval for checking that the device still runs. It is long because each check takes CPU time from the measurement.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(50);
/// One device's turn: shorter than the machine's changes of speed, and much longer than a refill of the caches.
const SLICE: Duration = Duration::from_millis(50);

/// A process group. If this program dies, its stdin closes, and the kernel hangs it up if it is stopped.
#[derive(Debug)]
struct Group(Child);

impl Group {
    fn start(mut command: Command) -> io::Result<Self> {
        command.process_group(0).stdin(Stdio::piped()).spawn().map(Self)
    }

    fn pid(&self) -> Pid {
        Pid::from_raw(self.0.id().cast_signed())
    }

    fn has_exited(&mut self) -> bool {
        !matches!(self.0.try_wait(), Ok(None))
    }

    fn is_stopped(&self) -> bool {
        let flags = WaitPidFlag::WSTOPPED | WaitPidFlag::WNOHANG;
        matches!(waitid(Id::Pid(self.pid()), flags), Ok(WaitStatus::Stopped(..)))
    }

    fn signal(&mut self, signal: Signal) {
        // The number of a group that has ended may be another's by now.
        if !self.has_exited() {
            let _ = killpg(self.pid(), signal);
        }
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.signal(Signal::SIGCONT);
        // `wait` closes stdin, which ends a device. The exit status is ignored, because the generator verifies the result.
        let _ = self.0.wait();
    }
}

/// A generator and its device, with the folder of their files.
#[derive(Debug)]
pub(super) struct Rig {
    generator: Group,
    /// `None` if the device's program runs the generator, or has ended.
    device: Option<Group>,
    folder: TempDir,
}

impl Rig {
    pub(super) fn start(
        link: Link,
        generator: Command,
        mut device: Command,
        folder: TempDir,
    ) -> io::Result<Self> {
        let (generator, device) = match link {
            Link::Memif => (serve(generator, folder.path())?, Some(Group::start(device)?)),
            Link::Vhost => {
                let device = serve(device, folder.path())?;
                (Group::start(generator)?, Some(device))
            }
            Link::Veth => {
                device.arg(generator.get_program()).args(generator.get_args());
                (Group::start(device)?, None)
            }
        };
        Ok(Self { generator, device, folder })
    }

    /// Waits until the generator exits or stops itself. It is interrupted if the device exits.
    pub(super) fn wait(&mut self) {
        while !self.generator.has_exited() && !self.generator.is_stopped() {
            if self.device.take_if(Group::has_exited).is_some() {
                self.generator.signal(Signal::SIGTERM);
            }
            thread::sleep(LIVENESS_INTERVAL);
        }
    }

    pub(super) fn pause(&mut self) {
        self.signal(Signal::SIGSTOP);
    }

    fn signal(&mut self, signal: Signal) {
        self.device.iter_mut().chain([&mut self.generator]).for_each(|group| group.signal(signal));
    }

    /// Ends the device, and returns the folder.
    pub(super) fn end(&mut self) -> &Path {
        self.device = None;
        self.folder.path()
    }
}

/// Lets one rig run at a time, until all generators have exited.
pub(super) fn alternate(rigs: &mut [Rig]) {
    rigs.iter_mut().for_each(Rig::pause);
    while !rigs.iter_mut().all(|rig| rig.generator.has_exited()) {
        for rig in &mut *rigs {
            rig.signal(Signal::SIGCONT);
            thread::sleep(SLICE);
            rig.pause();
        }
    }
}

pub(super) fn socket(folder: &Path, end: &str) -> PathBuf {
    folder.join(format!("{end}.sock"))
}

/// Starts a server and waits for its sockets, because a client exits if it finds none. If they never appear, the
/// client reports the error. The generator creates its sockets in the order of their names, so `near` is the last.
fn serve(command: Command, folder: &Path) -> io::Result<Group> {
    let mut server = Group::start(command)?;
    for _ in 0..SOCKET_POLLS_MAX {
        if ENDS[..2].iter().all(|end| socket(folder, end).exists()) || server.has_exited() {
            break;
        }
        thread::sleep(SOCKET_POLL_INTERVAL);
    }
    Ok(server)
}
