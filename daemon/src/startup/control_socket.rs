//! Creates the control socket, replacing a stale one, and removes it on shutdown.
//!
//! The caller must hold the instance lock, which ensures that no other daemon uses the socket.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use nix::unistd::Group;

/// Socket mode: the owner and the group may connect.
const MODE: u32 = 0o660;

/// The control socket could not be created.
#[derive(Debug, thiserror::Error)]
#[error("cannot {step} the control socket {path}: {source}", path = path.display())]
pub struct SocketError {
    /// The step that failed.
    pub step: &'static str,
    pub path: PathBuf,
    pub source: io::Error,
}

/// Removes the socket file when dropped.
#[derive(Debug)]
pub struct SocketFile(PathBuf);

/// Listens at `path`, replacing any existing file. The socket belongs to `group`, or to the daemon's own group. It is
/// renamed into place, so clients never see it without its permissions.
pub fn listen(path: &Path, group: Option<&str>) -> Result<(UnixListener, SocketFile), SocketError> {
    let error = |step| move |source| SocketError { step, path: path.to_owned(), source };
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory).map_err(error("make the directory of"))?;
    }
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    let temporary = PathBuf::from(temporary);
    match fs::remove_file(&temporary) {
        Err(refused) if refused.kind() != io::ErrorKind::NotFound => {
            return Err(error("remove the stale temporary file of")(refused));
        }
        _ => {}
    }
    let listener = UnixListener::bind(&temporary).map_err(error("make"))?;
    if let Some(group) = group {
        let give = |id| chown(&temporary, None, Some(id));
        group_id(group).and_then(give).map_err(error("set the group of"))?;
    }
    fs::set_permissions(&temporary, Permissions::from_mode(MODE))
        .map_err(error("set the permissions of"))?;
    fs::rename(&temporary, path).map_err(error("put in place"))?;
    Ok((listener, SocketFile(path.to_owned())))
}

fn group_id(name: &str) -> io::Result<u32> {
    let missing = || {
        io::Error::other(format!(
            "this host has no group {name}: make it (groupadd --system {name}), or correct \
             `control.group` in the node file"
        ))
    };
    Group::from_name(name)?.map(|group| group.gid.as_raw()).ok_or_else(missing)
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // The file may already be gone.
        let _ = fs::remove_file(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn stale_control_socket_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("run/sluiced.sock");
        fs::create_dir(directory.path().join("run")).unwrap();
        drop(UnixListener::bind(&path).unwrap());
        drop(UnixListener::bind(directory.path().join("run/sluiced.sock.new")).unwrap());
        assert!(UnixStream::connect(&path).is_err());

        let _socket = listen(&path, None).unwrap();

        UnixStream::connect(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, MODE);
    }

    #[test]
    fn control_socket_gets_the_configured_group() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("sluiced.sock");
        // A non-root user can assign only one of their own groups.
        let own = Group::from_gid(nix::unistd::getegid()).unwrap().unwrap();
        let is_root = nix::unistd::geteuid().is_root();
        let group = if is_root { "daemon".to_owned() } else { own.name };

        let _socket = listen(&path, Some(&group)).unwrap();

        let expected = Group::from_name(&group).unwrap().unwrap().gid.as_raw();
        assert_eq!(fs::metadata(&path).unwrap().gid(), expected);
        let error = listen(&path, Some("no-such-group")).unwrap_err().to_string();
        assert!(error.contains("groupadd --system no-such-group"), "{error}");
    }

    #[test]
    fn control_socket_is_removed_on_drop() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("run/sluiced.sock");
        let socket = listen(&path, None).unwrap();
        assert!(path.exists());

        drop(socket);

        assert!(!path.exists());
    }

    #[test]
    fn unusable_socket_path_error_names_the_failed_step() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        fs::write(&file, "").unwrap();

        let error = listen(&file.join("sluiced.sock"), None).unwrap_err().to_string();

        assert!(error.contains("cannot make the directory"), "{error}");
    }
}
