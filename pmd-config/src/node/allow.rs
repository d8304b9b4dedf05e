//! The section `[allow]`: restricts the sockets and devices of interfaces added through the API.
//!
//! The daemon is privileged, but an API caller may not have write access to the node file. So the node file limits the
//! resources that such an interface may use.

use std::path::{Component, Path, PathBuf};

use bridge_model::text::Quoted;

use super::reader::Fields;
use super::{Interface, Kind};

/// The resources that an interface added through the API may use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Allow {
    /// Directories that may hold the interface's socket. Subdirectories are not included.
    pub socket_folders: Vec<PathBuf>,
    /// Allowed NICs and kernel interfaces. A trailing `*` matches any suffix.
    pub devices: Vec<String>,
}

/// The caller that adds an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requester {
    /// Root on this host, who has access to every device anyway.
    Root,
    /// Any other administrator of Sluice.
    Administrator,
}

/// Reasons why an interface may not be added through the API.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAllowed {
    /// The socket is outside the allowed directories.
    #[error(
        "the socket {} is not directly in a folder of `allow.socket_folders` ({folders}): put it \
         there, or add its folder to that key of the node file and reload",
        .socket.display()
    )]
    Socket {
        socket: PathBuf,
        /// The allowed directories.
        folders: String,
    },
    /// The path is that of the control socket or one of its companion files.
    #[error("the path {} belongs to the control socket: choose another name", .0.display())]
    ControlSocket(PathBuf),
    /// The device is not in `allow.devices`.
    #[error(
        "the device {0} is not in `allow.devices`: run the command as root on this host, or add \
         the device to that key of the node file and reload"
    )]
    Device(String),
    /// The setting is too dangerous for the API, whatever `[allow]` lists.
    #[error("only the node file may name {0}: put the interface there and reload")]
    NodeFileOnly(&'static str),
}

impl Default for Allow {
    fn default() -> Self {
        let socket_folders = vec!["/run/sluice".into(), "/run/sluice-vm".into()];
        Self { socket_folders, devices: Vec::new() }
    }
}

impl Allow {
    /// Checks that `requester` may add `interface` to the daemon that listens at `control_socket`.
    ///
    /// # Errors
    /// Returns the resource that the interface may not use.
    pub fn check(
        &self,
        interface: &Interface,
        requester: Requester,
        control_socket: &Path,
    ) -> Result<(), NotAllowed> {
        if !interface.nic.driver_args.is_empty() {
            // Reject `driver_args`, because a driver may interpret its arguments as file paths.
            return Err(NotAllowed::NodeFileOnly("`driver_args`"));
        }
        match &interface.kind {
            Kind::Pci(selector) => self.device(&selector.to_string(), requester),
            Kind::AfPacket { interface }
            | Kind::AfXdp { interface, .. }
            | Kind::Tap { interface } => self.device(interface, requester),
            // Reject zero copy, because a zero-copy peer can access the frames of every interface.
            Kind::Memif { zero_copy: true, .. } => Err(NotAllowed::NodeFileOnly("`zero_copy`")),
            Kind::Memif { socket, .. }
            | Kind::VhostUser { socket, .. }
            | Kind::VirtioUser { socket } => self.socket(socket, control_socket),
            Kind::Pcap { .. } => Err(NotAllowed::NodeFileOnly("capture files")),
            // Even without arguments, a driver may open a default socket or create a kernel interface.
            Kind::Vdev { .. } => Err(NotAllowed::NodeFileOnly("the kind `vdev`")),
            Kind::Ring | Kind::Null => Ok(()),
        }
    }

    fn device(&self, device: &str, requester: Requester) -> Result<(), NotAllowed> {
        let matches = |pattern: &String| match pattern.strip_suffix('*') {
            Some(beginning) => device.starts_with(beginning),
            None => device == pattern,
        };
        if requester == Requester::Root || self.devices.iter().any(matches) {
            return Ok(());
        }
        Err(NotAllowed::Device(device.to_owned()))
    }

    fn socket(&self, socket: &Path, control_socket: &Path) -> Result<(), NotAllowed> {
        // Compare the paths byte by byte, so that each socket has one spelling and `name/.` cannot follow a symlink.
        let is_inside = |folder: &PathBuf| {
            socket
                .file_name()
                .is_some_and(|name| folder.join(name).as_os_str() == socket.as_os_str())
        };
        if !self.socket_folders.iter().any(is_inside) {
            let folders: Vec<_> = self.socket_folders.iter().map(|f| f.to_string_lossy()).collect();
            let folders = if folders.is_empty() { "none".to_owned() } else { folders.join(", ") };
            return Err(NotAllowed::Socket { socket: socket.to_owned(), folders });
        }
        // Reject the control socket's name, and that name with a suffix (its lock file and temporary socket). Compare
        // file names only, because a directory can have several paths.
        let ours = control_socket.file_name();
        if socket.file_name() == ours || socket.file_stem() == ours {
            return Err(NotAllowed::ControlSocket(socket.to_owned()));
        }
        Ok(())
    }
}

pub(super) fn read(top: &Fields<'_, '_>) -> Allow {
    let default = Allow::default();
    let Some(section) = top.table("allow") else { return default };
    let help = "write a list of absolute paths, such as [\"/run/sluice-vm\"]";
    let socket_folders = list(&section, "socket_folders", help, |text| {
        let path = Path::new(text);
        let is_plain = path.is_absolute() && path.components().all(|c| c != Component::ParentDir);
        is_plain.then(|| path.components().collect())
    });
    let help = "write a list of names or PCI addresses, such as [\"veth*\", \"0000:3b:00.1\"]; \
                `*` may only stand at the end";
    let devices = list(&section, "devices", help, |text| {
        let is_plain = !text.is_empty() && !text.strip_suffix('*').unwrap_or(text).contains('*');
        is_plain.then(|| text.to_owned())
    });
    section.reject_unknown_keys();
    Allow {
        socket_folders: socket_folders.unwrap_or(default.socket_folders),
        devices: devices.unwrap_or(default.devices),
    }
}

/// Parses each string of the list `key` with `parse`. A single string needs no brackets.
fn list<T>(
    section: &Fields<'_, '_>,
    key: &'static str,
    help: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Option<Vec<T>> {
    section
        .list(key, help, |text| parse(text).ok_or_else(|| format!("{} is invalid", Quoted(text))))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::node::NodeFile;

    const ALLOW: &str = "[allow]\nsocket_folders = [\"/run/sluice/\", \"/srv//vm\"]\n\
                         devices = [\"veth*\", \"0000:3b:00.1\"]\n";

    fn check(requester: Requester, keys: &str) -> Result<(), NotAllowed> {
        let node = NodeFile::parse("n", &format!("interfaces.x = {{ {keys} }}\n{ALLOW}")).unwrap();
        node.allow.check(&node.interfaces[0], requester, &node.control_socket)
    }

    #[test]
    fn socket_outside_allowed_folders_is_rejected_even_for_root() {
        for kind in ["vhost-user", "virtio-user", "memif"] {
            let at = |path| check(Requester::Root, &format!("kind = '{kind}', socket = '{path}'"));
            for path in ["/run/sluice/vm1.sock", "/srv/vm/1"] {
                assert_eq!(at(path), Ok(()), "{kind} {path}");
            }
            for path in [
                "/srv/other.sock",
                "/srv/vm",
                "/srv/vm2/1",
                "/srv/vm/..",
                "/srv/vm/../1",
                "/srv/vm/sub/1",
                "/srv/vm//1",
                "/srv/vm/1/",
                "/srv/vm/1/.",
            ] {
                assert_matches!(at(path), Err(NotAllowed::Socket { .. }), "{kind} {path}");
            }
            for path in ["/run/sluice/sluiced.sock", "/run/sluice/sluiced.sock.new"] {
                assert_eq!(at(path), Err(NotAllowed::ControlSocket(path.into())), "{kind}");
            }
        }
    }

    #[test]
    fn only_root_may_add_unlisted_devices() {
        for (keys, is_listed) in [
            ("kind = 'af_packet', interface = 'veth7'", true),
            ("kind = 'tap', interface = 'veth'", true),
            ("kind = 'pci', address = '3b:00.1'", true),
            ("kind = 'af_packet', interface = 'eth0'", false),
            ("kind = 'tap'", false),
            ("kind = 'pci', address = '3b:00.0'", false),
        ] {
            assert_eq!(check(Requester::Root, keys), Ok(()), "{keys}");
            assert_eq!(check(Requester::Administrator, keys).is_ok(), is_listed, "{keys}");
        }
    }

    #[test]
    fn zero_copy_is_not_allowed_through_api() {
        let keys = "kind = 'memif', socket = '/srv/vm/m', role = 'client', zero_copy = true";
        assert_eq!(check(Requester::Root, keys), Err(NotAllowed::NodeFileOnly("`zero_copy`")));
    }

    #[test]
    fn capture_files_and_driver_args_are_not_allowed_through_api() {
        let refused = check(Requester::Root, "kind = 'pcap', tx = '/srv/vm/out.pcap'");

        assert_eq!(refused, Err(NotAllowed::NodeFileOnly("capture files")));
        let refused =
            check(Requester::Root, "kind = 'pci', address = '3b:00.1', driver_args = 'a=1'");
        assert_eq!(refused, Err(NotAllowed::NodeFileOnly("`driver_args`")));
    }

    #[test]
    fn vdev_is_not_allowed_through_api_even_for_root() {
        let refused = check(Requester::Root, "kind = 'vdev', driver = 'net_null'");
        assert_eq!(refused, Err(NotAllowed::NodeFileOnly("the kind `vdev`")));
    }

    #[test]
    fn invalid_allow_list_is_rejected() {
        for (line, expected) in [
            ("socket_folders = ['run']", "allow.socket_folders: \"run\" is invalid"),
            ("socket_folders = '/run/../etc'", "is invalid"),
            ("devices = ['*eth']", "`*` may only stand at the end"),
            ("devices = [1]", "expected text"),
            ("device = []", "did you mean \"devices\"?"),
        ] {
            let errors = NodeFile::parse("n", &format!("[allow]\n{line}\n")).unwrap_err();
            assert!(errors.to_string().contains(expected), "{errors}");
        }
    }
}
