//! The Unix socket on which `sluiced` and `sluice-witness` serve the API.
//!
//! The path comes from the user, so only sockets are ever replaced or removed.

use std::fs::{self, FileType, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::path::{Path, PathBuf};

/// Socket mode: the owner and the group may connect.
pub const MODE: u32 = 0o660;

/// The control socket could not be created.
#[derive(Debug, thiserror::Error)]
pub enum SocketError {
    /// Another kind of file has the socket's name, or its temporary name.
    #[error(
        "{path} is {found}, not a socket: move it away, or choose another path for the control socket",
        path = path.display()
    )]
    NotASocket { path: PathBuf, found: &'static str },
    /// An I/O operation failed while setting up the socket.
    #[error("cannot {step} the control socket {path}: {source}", path = path.display())]
    Io { step: &'static str, path: PathBuf, source: io::Error },
}

/// Removes the socket file when dropped, unless another file has taken its place.
#[derive(Debug)]
pub struct SocketFile {
    path: PathBuf,
    /// The socket's device and inode numbers.
    id: (u64, u64),
}

/// Listens at `path`, replacing a stale socket. The socket belongs to the group with ID `group`, or to the process's
/// own. It is bound at `PATH.new` and renamed, so clients never see it without its permissions.
pub fn listen(path: &Path, group: Option<u32>) -> Result<(UnixListener, SocketFile), SocketError> {
    let error = |step| move |source| SocketError::Io { step, path: path.to_owned(), source };
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory).map_err(error("make the directory of"))?;
    }
    let temporary = temporary_path(path);
    for name in [path, &temporary] {
        // If the path's metadata cannot be read, either no such file exists or `bind` will report the error.
        let Ok(found) = fs::symlink_metadata(name) else { continue };
        if !found.file_type().is_socket() {
            let found = describe_file_type(found.file_type());
            return Err(SocketError::NotASocket { path: name.to_owned(), found });
        }
        if UnixStream::connect(name).is_ok() {
            let why = "another process is listening there";
            return Err(error("make")(io::Error::new(io::ErrorKind::AddrInUse, why)));
        }
        if name == temporary {
            fs::remove_file(name).map_err(error("remove the stale temporary file of"))?;
        }
    }
    let listener = UnixListener::bind(&temporary).map_err(error("make"))?;
    let id = file_id(&fs::symlink_metadata(&temporary).map_err(error("make"))?);
    let mut file = SocketFile { path: temporary, id };
    if group.is_some() {
        chown(&file.path, None, group).map_err(error("set the group of"))?;
    }
    fs::set_permissions(&file.path, Permissions::from_mode(MODE))
        .map_err(error("set the permissions of"))?;
    fs::rename(&file.path, path).map_err(error("put in place"))?;
    path.clone_into(&mut file.path);
    Ok((listener, file))
}

/// Returns `PATH.new`, or `path` itself if the longer name does not fit into a socket address.
fn temporary_path(path: &Path) -> PathBuf {
    let temporary = path.with_added_extension("new");
    if SocketAddr::from_pathname(&temporary).is_ok() { temporary } else { path.to_owned() }
}

fn file_id(metadata: &Metadata) -> (u64, u64) {
    (metadata.dev(), metadata.ino())
}

fn describe_file_type(file_type: FileType) -> &'static str {
    if file_type.is_file() {
        "a regular file"
    } else if file_type.is_dir() {
        "a directory"
    } else if file_type.is_symlink() {
        "a symbolic link"
    } else if file_type.is_fifo() {
        "a named pipe"
    } else if file_type.is_socket() {
        "another socket"
    } else {
        "a device"
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        let Ok(found) = fs::symlink_metadata(&self.path) else { return };
        if found.file_type().is_socket() && file_id(&found) == self.id {
            // If this fails, the next start replaces the stale socket.
            _ = fs::remove_file(&self.path);
        } else {
            let (path, found) = (self.path.display(), describe_file_type(found.file_type()));
            tracing::warn!(
                "{path} is {found}, not this process's control socket, and is not removed: move it away before the next start"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stale_socket_is_replaced_when_its_path_has_the_maximum_length() {
        const LONGEST: usize = 107;
        let directory = tempfile::tempdir().unwrap();
        let name = "s".repeat(LONGEST - directory.path().as_os_str().len() - 1);
        let path = directory.path().join(name);
        drop(UnixListener::bind(&path).unwrap());

        let _socket = listen(&path, None).unwrap();

        UnixStream::connect(&path).unwrap();
    }

    #[test]
    fn socket_with_a_listener_is_not_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("sluice.sock");
        let _first = listen(&path, None).unwrap();

        let error = listen(&path, None).unwrap_err().to_string();

        assert!(error.contains("another process is listening there"), "{error}");
        UnixStream::connect(&path).unwrap();
    }
}
