//! Prepares the path of a vhost-user socket, and sets the socket's owner and mode.

use super::VhostError;
use crate::errno::Errno;
use nix::sys::stat::{Mode, umask};
use nix::unistd::{Group, User};
use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileTypeExt as _, OpenOptionsExt as _, PermissionsExt as _, chown};
use std::os::unix::net::UnixDatagram;
use std::path::Path;

/// Ownership and permissions of a socket. If all fields are `None`, the process's umask applies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SocketAccess {
    /// A user's name or number.
    pub owner: Option<String>,
    /// A group's name or number.
    pub group: Option<String>,
    /// Permission bits. By default the owner, and the group if one is given, may connect.
    pub mode: Option<u32>,
}

/// The numeric owner and group of a [`SocketAccess`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SocketIds {
    owner: Option<u32>,
    group: Option<u32>,
}

impl SocketAccess {
    /// Resolves the owner and group names on this host.
    pub fn ids(&self) -> Result<SocketIds, VhostError> {
        let user = |name: &str| Some(User::from_name(name).ok()??.uid.as_raw());
        let group = |name: &str| Some(Group::from_name(name).ok()??.gid.as_raw());
        Ok(SocketIds {
            owner: self.owner.as_deref().map(|name| id("user", name, user)).transpose()?,
            group: self.group.as_deref().map(|name| id("group", name, group)).transpose()?,
        })
    }

    /// The mode to set, or `None` to keep the kernel's default.
    pub(super) fn wanted_mode(&self) -> Option<u32> {
        let for_group = self.group.as_ref().map(|_| 0o660);
        self.mode.or(for_group).or(self.owner.as_ref().map(|_| 0o600))
    }
}

fn id(
    what: &'static str,
    name: &str,
    look_up: impl FnOnce(&str) -> Option<u32>,
) -> Result<u32, VhostError> {
    // chown(2) treats `u32::MAX` as "unchanged".
    let number = || name.parse().ok().filter(|id| *id != u32::MAX);
    look_up(name)
        .or_else(number)
        .ok_or_else(|| VhostError::UnknownName { what, name: name.to_owned() })
}

fn file_error(
    step: &'static str,
    socket: &Path,
    remedy: &'static str,
) -> impl FnOnce(io::Error) -> VhostError {
    let socket = socket.to_owned();
    move |error| VhostError::File { step, socket, errno: Errno::from_io(&error), remedy }
}

/// Removes a stale socket, and checks that a new one can be created.
///
/// The check cannot be left to the library, which after a failure removes whatever is at the path.
pub(super) fn prepare_path(socket: &Path) -> Result<(), VhostError> {
    const REMEDY: &str =
        "make its folder, and let sluiced write there (ReadWritePaths= of the service)";
    if let Ok(found) = fs::symlink_metadata(socket) {
        // Probe with a datagram socket: a listener never sees it, but the error code shows whether one exists.
        let answer = || UnixDatagram::unbound().and_then(|probe| probe.connect(socket));
        let is_dead = || answer().is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused);
        if !(found.file_type().is_socket() && is_dead()) {
            return Err(VhostError::InUse { socket: socket.to_owned() });
        }
        fs::remove_file(socket).map_err(file_error("replace", socket, REMEDY))?;
    }
    let test_bind = UnixDatagram::bind(socket).and_then(|_| fs::remove_file(socket));
    test_bind.map_err(file_error("make", socket, REMEDY))
}

/// Runs `bind` with a umask that lets only this process's user connect to the new socket.
///
/// Connecting needs write permission, so the usual umask 022 suffices, and other threads are not affected.
pub(super) fn with_private_umask<T>(bind: impl FnOnce() -> T) -> T {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let now = status.lines().find_map(|line| line.strip_prefix("Umask:"));
    let now = now.and_then(|digits| u32::from_str_radix(digits.trim(), 8).ok());
    let before = umask(Mode::from_bits_truncate(now.unwrap_or(0o077) | 0o022));
    let bound = bind();
    umask(before);
    bound
}

/// Sets the owner, group and mode of a private socket, without granting anyone else access in between.
pub(super) fn set_access(socket: &Path, ids: SocketIds, mode: u32) -> Result<(), VhostError> {
    const REMEDY: &str = "give sluiced CAP_CHOWN";
    // Other users may write to the directory, so open the socket file once without following symlinks, and change it
    // through that descriptor.
    let file =
        OpenOptions::new().read(true).custom_flags(libc::O_PATH | libc::O_NOFOLLOW).open(socket);
    let file = file.ok().filter(|file| file.metadata().is_ok_and(|is| is.file_type().is_socket()));
    let file = file.ok_or_else(|| VhostError::InUse { socket: socket.to_owned() })?;
    let held = format!("/proc/self/fd/{}", file.as_raw_fd());
    // Set the group first, then the mode that grants the group access. Set the owner last, because only the owner can
    // change the mode.
    if ids.group.is_some() {
        chown(&held, None, ids.group).map_err(file_error("set the group of", socket, REMEDY))?;
    }
    fs::set_permissions(&held, Permissions::from_mode(mode)).map_err(file_error(
        "set the mode of",
        socket,
        "let sluiced see /proc",
    ))?;
    if ids.owner.is_some() {
        chown(&held, ids.owner, None).map_err(file_error("set the owner of", socket, REMEDY))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener;

    fn mode_of(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn new_socket_is_private_regardless_of_umask() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("vm.sock");
        let before = umask(Mode::empty());
        with_private_umask(|| UnixListener::bind(&socket)).unwrap();
        assert_eq!(umask(before), Mode::empty(), "the umask is put back");
        assert_eq!(mode_of(&socket) & 0o022, 0);
    }

    #[test]
    fn symlink_at_socket_path_is_not_followed() {
        let folder = tempfile::tempdir().unwrap();
        let (target, socket) = (folder.path().join("other.sock"), folder.path().join("vm.sock"));
        drop(UnixListener::bind(&target).unwrap());
        std::os::unix::fs::symlink(&target, &socket).unwrap();
        let (before, in_use) =
            (mode_of(&target), Err(VhostError::InUse { socket: socket.clone() }));
        assert_eq!(set_access(&socket, SocketIds { owner: None, group: None }, 0o666), in_use);
        assert_eq!(prepare_path(&socket), in_use);
        assert_eq!(mode_of(&target), before);
    }
}
