//! Ensures one daemon per node file with a lock, and cleans up after a dead daemon.
//!
//! The kernel releases the lock when its holder exits, however it exits. So the process that gets the lock may remove
//! all of this instance's files, and a process that does not get it touches nothing.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

use bridge_model::fnv;

use crate::node::{Kind, NodeFile, Role};
use crate::probe::Environment;

/// Proof that no other daemon uses the same control socket or state directory. Dropping it lets the next daemon start.
#[derive(Debug)]
pub struct InstanceLock {
    /// The locked files, kept open to hold the locks.
    _files: Vec<File>,
}

/// Errors from taking the instance lock.
#[derive(Debug, thiserror::Error)]
pub enum InstanceError {
    /// Another daemon holds the lock.
    #[error(
        "{} is held by a running daemon ({holder}): stop that one, or give this one its own \
         `state` and `control.socket`",
        path.display()
    )]
    Running {
        /// The lock file.
        path: PathBuf,
        /// The process that holds the lock.
        holder: Holder,
    },
    /// The lock file cannot be created or opened.
    #[error(
        "cannot open the lock file {}: {source}; make its folder writable for this user, or choose \
         another one in the node file",
        path.display()
    )]
    Open {
        /// The lock file.
        path: PathBuf,
        source: io::Error,
    },
}

/// The holder of the lock, according to the lock file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The process ID; `None` if a full or read-only disk prevented writing it.
    pub pid: Option<u32>,
}

impl std::fmt::Display for Holder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.pid {
            Some(pid) => write!(f, "pid {pid}"),
            None => f.write_str("pid unknown"),
        }
    }
}

/// The lock files of a node: one next to the control socket, one in the state directory.
fn lock_files(node: &NodeFile) -> [PathBuf; 2] {
    let mut beside = node.control_socket.clone().into_os_string();
    beside.push(".pid");
    [beside.into(), node.state.join("lock")]
}

impl InstanceLock {
    /// Takes the lock, creating the run and state directories if they are missing.
    ///
    /// # Errors
    /// Fails if another daemon holds the lock, or a lock file cannot be created.
    pub fn take(node: &NodeFile) -> Result<Self, InstanceError> {
        let lock = |path: PathBuf| {
            let failed = |source| InstanceError::Open { path: path.clone(), source };
            if let Some(folder) = path.parent() {
                fs::create_dir_all(folder).map_err(failed)?;
            }
            let mut file = open(&path).map_err(failed)?;
            match file.try_lock() {
                Ok(()) => {
                    write_pid(&mut file);
                    Ok(file)
                }
                Err(TryLockError::WouldBlock) => Err(InstanceError::Running {
                    path: path.clone(),
                    holder: read_holder(&mut file),
                }),
                Err(TryLockError::Error(source)) => Err(failed(source)),
            }
        };
        let files: Result<Vec<File>, InstanceError> =
            lock_files(node).into_iter().map(lock).collect();
        Ok(Self { _files: files? })
    }

    /// Removes what a killed daemon left behind: stale sockets, and DPDK's files under `prefix`. Restores the kernel
    /// interfaces that are no longer needed. Returns the removed paths.
    ///
    /// # Errors
    /// Returns the first path that could not be removed.
    pub fn clean_up(
        &self,
        node: &NodeFile,
        prefix: &str,
        environment: &Environment,
    ) -> Result<Vec<PathBuf>, CleanUpError> {
        let mut removed = crate::saved_interface::restore_after_crash(node);
        for socket in own_sockets(node) {
            if socket_state(&socket) == SocketState::Stale {
                remove(&socket, fs::remove_file(&socket), &mut removed)?;
            }
        }
        for folder in runtime_folders(prefix, environment) {
            if folder.is_dir() {
                remove(&folder, fs::remove_dir_all(&folder), &mut removed)?;
            }
        }
        for file in hugepage_files(prefix) {
            remove(&file, fs::remove_file(&file), &mut removed)?;
        }
        Ok(removed)
    }
}

/// A file left by a dead daemon cannot be removed.
#[derive(Debug, thiserror::Error)]
#[error("cannot remove {}, which an earlier run left: {source}; remove it by hand", path.display())]
pub struct CleanUpError {
    /// The path that could not be removed.
    pub path: PathBuf,
    pub source: io::Error,
}

/// Records the outcome of a removal. A path that is already gone is not an error.
fn remove(
    path: &Path,
    outcome: io::Result<()>,
    removed: &mut Vec<PathBuf>,
) -> Result<(), CleanUpError> {
    match outcome {
        Ok(()) => removed.push(path.to_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(source) => return Err(CleanUpError { path: path.to_owned(), source }),
    }
    Ok(())
}

/// Returns the other process, if any, that holds this node file's control socket or state directory, whichever node
/// file it was started with.
pub(crate) fn other_holder(node: &NodeFile) -> Option<Holder> {
    lock_files(node).iter().find_map(|path| {
        let mut file = File::open(path).ok()?;
        match file.try_lock_shared() {
            Err(TryLockError::WouldBlock) => {
                let holder = read_holder(&mut file);
                (holder.pid != Some(std::process::id())).then_some(holder)
            }
            Ok(()) | Err(TryLockError::Error(_)) => None,
        }
    })
}

fn open(path: &Path) -> io::Result<File> {
    // Do not truncate the lock file: until we hold the lock, the PID in it belongs to the current holder.
    let opened = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path);
    match opened {
        // A read-only disk must not prevent forwarding; the lock also works on a read-only file.
        Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => File::open(path),
        opened => opened,
    }
}

/// Writes the process ID to the lock file, ignoring errors. A full or read-only disk must not keep a gateway from
/// starting, and the lock works without the ID.
fn write_pid(file: &mut File) {
    let _ = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
}

fn read_holder(file: &mut File) -> Holder {
    let mut text = String::new();
    let read = file.rewind().and_then(|()| file.take(32).read_to_string(&mut text));
    Holder { pid: read.ok().and_then(|_| text.trim().parse().ok()) }
}

/// The state of a socket path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SocketState {
    /// Nothing exists at the path.
    Absent,
    /// A socket without a listener.
    Stale,
    /// A socket with a listener.
    Live,
    /// A file that is not a socket.
    NotASocket,
}

/// Probes a socket path without disturbing its listener.
pub fn socket_state(path: &Path) -> SocketState {
    let Ok(metadata) = fs::symlink_metadata(path) else { return SocketState::Absent };
    if !metadata.file_type().is_socket() {
        return SocketState::NotASocket;
    }
    // Probe with a datagram socket. It cannot connect to a listener of another type, so the listener never sees the
    // probe, but only a stale socket gives `ECONNREFUSED`.
    match UnixDatagram::unbound().and_then(|socket| socket.connect(path)) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => SocketState::Stale,
        Ok(()) | Err(_) => SocketState::Live,
    }
}

/// The sockets that this node's daemon creates.
fn own_sockets(node: &NodeFile) -> Vec<PathBuf> {
    let mut sockets = vec![node.control_socket.clone()];
    for interface in &node.interfaces {
        match &interface.kind {
            Kind::Memif { role: Role::Server, socket, .. }
            | Kind::VhostUser { role: Role::Server, socket, .. } => {
                if !sockets.contains(socket) {
                    sockets.push(socket.clone());
                }
            }
            Kind::Memif { role: Role::Client, .. }
            | Kind::VhostUser { role: Role::Client, .. }
            | Kind::Pci(_)
            | Kind::AfPacket { .. }
            | Kind::AfXdp { .. }
            | Kind::Tap { .. }
            | Kind::VirtioUser { .. }
            | Kind::Ring
            | Kind::Pcap { .. }
            | Kind::Null
            | Kind::Vdev { .. } => {}
        }
    }
    sockets
}

/// Returns the prefix of this instance's DPDK files: the node's name and a hash of the control socket path, because two
/// daemons with the same name may use different sockets.
pub fn file_prefix(node: &NodeFile, name: &str) -> String {
    let hash = fnv::hash32(node.control_socket.as_os_str().as_encoded_bytes().iter().copied());
    format!("sluice-{name}-{hash:08x}")
}

/// The candidates for DPDK's runtime directory, which depends on the environment and the user.
fn runtime_folders(prefix: &str, environment: &Environment) -> Vec<PathBuf> {
    let named = [&environment.runtime_directory, &environment.xdg_runtime_dir];
    named
        .into_iter()
        .flatten()
        .map(String::as_str)
        .chain(["/var/run", "/tmp"])
        .map(|base| Path::new(base).join("dpdk").join(prefix))
        .collect()
}

/// Finds DPDK's files with this prefix in every hugetlbfs. The daemon creates none, but an older version or a debugging
/// session may have left some.
fn hugepage_files(prefix: &str) -> Vec<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let folders = mounts.lines().filter_map(|line| {
        let mut words = line.split(' ');
        let (folder, kind) = (words.nth(1)?, words.next()?);
        (kind == "hugetlbfs").then(|| folder.to_owned())
    });
    let ours = format!("{prefix}map_");
    folders
        .flat_map(fs::read_dir)
        .flatten()
        .flatten()
        .filter(|entry| entry.file_name().to_str().is_some_and(|name| name.starts_with(&ours)))
        .map(|entry| entry.path())
        .collect()
}
