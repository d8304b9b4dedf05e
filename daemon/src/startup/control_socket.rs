//! Creates the control socket for the group that the node file names.

use std::io;
use std::os::unix::net::UnixListener;
use std::path::Path;

use cluster::control_socket::{self, SocketError, SocketFile};
use nix::unistd::Group;

/// Listens at `path`. The socket belongs to `group`, or to the daemon's own group.
pub fn listen(path: &Path, group: Option<&str>) -> Result<(UnixListener, SocketFile), SocketError> {
    let error =
        |source| SocketError::Io { step: "set the group of", path: path.to_owned(), source };
    control_socket::listen(path, group.map(group_id).transpose().map_err(error)?)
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

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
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
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, control_socket::MODE);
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
