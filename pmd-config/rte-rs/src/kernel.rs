//! The kernel interface behind a device: a packet socket's interface, or a tap.
//!
//! `net_tap` always reports "up", so the state is read from the kernel. Interfaces are identified by index, which
//! survives a rename.

mod ethtool;

use crate::errno::Errno;
use std::ffi::{CString, c_char, c_int, c_short};
use std::mem::{MaybeUninit, size_of};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

/// Link state of a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// The link can carry frames.
    Up,
    /// No carrier, no peer, or administratively down.
    Down,
    /// The device or its kernel interface no longer exists. It does not come back: plug a new one.
    Removed,
}

/// The network namespace has no kernel interface of this name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no kernel interface \"{}\" in this network namespace ({errno}): see `ip link`", .name.escape_debug())]
pub struct UnknownInterface {
    pub name: String,
    pub errno: Errno,
}

/// A kernel interface, in the network namespace of the thread that opened it.
#[derive(Debug)]
pub(crate) struct KernelInterface {
    socket: OwnedFd,
    index: c_int,
}

fn empty_request() -> libc::ifreq {
    let request = MaybeUninit::<libc::ifreq>::zeroed();
    // SAFETY: zeroes are a valid `ifreq`: an empty name and integers.
    unsafe { request.assume_init() }
}

impl KernelInterface {
    /// Opens the interface with this index, as returned by `if_nametoindex`. Index 0 matches no interface.
    pub(crate) fn open(index: u32) -> Result<Self, Errno> {
        // SAFETY: `socket` takes only integers, no pointers.
        let socket =
            unsafe { libc::socket(libc::AF_INET, libc::SOCK_DGRAM | libc::SOCK_CLOEXEC, 0) };
        if socket < 0 {
            return Err(Errno::last_os_error());
        }
        // SAFETY: the descriptor was just opened and has no other owner.
        let socket = unsafe { OwnedFd::from_raw_fd(socket) };
        Ok(Self { socket, index: c_int::try_from(index).map_err(|_| Errno::NO_DEVICE)? })
    }

    /// The interface of this name in the calling thread's network namespace.
    pub(crate) fn named(name: &str) -> Result<Self, UnknownInterface> {
        let unknown = |errno| UnknownInterface { name: name.to_owned(), errno };
        let c_name = CString::new(name).map_err(|_| unknown(Errno::NO_DEVICE))?;
        // SAFETY: `c_name` is a C string.
        let index = unsafe { libc::if_nametoindex(c_name.as_ptr()) };
        if index == 0 {
            return Err(unknown(Errno::last_os_error()));
        }
        Self::open(index).map_err(unknown)
    }

    /// Returns an `ifreq` with the interface's current name.
    pub(crate) fn request(&self) -> Result<libc::ifreq, Errno> {
        let mut request = empty_request();
        request.ifr_ifru.ifru_ifindex = self.index;
        self.ioctl(libc::SIOCGIFNAME, &mut request)?;
        Ok(request)
    }

    fn ioctl(&self, what: libc::c_ulong, request: &mut libc::ifreq) -> Result<(), Errno> {
        // SAFETY: the socket is open, and every request used here reads and writes one `ifreq`.
        let code =
            unsafe { libc::ioctl(self.socket.as_raw_fd(), what, std::ptr::from_mut(request)) };
        if code < 0 { Err(Errno::last_os_error()) } else { Ok(()) }
    }

    fn flags(&self) -> Result<(libc::ifreq, c_int), Errno> {
        let mut request = self.request()?;
        self.ioctl(libc::SIOCGIFFLAGS, &mut request)?;
        // SAFETY: SIOCGIFFLAGS initializes this union field.
        let flags = unsafe { request.ifr_ifru.ifru_flags };
        Ok((request, c_int::from(flags)))
    }

    /// Returns the interface index.
    pub(crate) fn index(&self) -> u32 {
        self.index.unsigned_abs()
    }

    /// Returns the link state: up only if the interface is both administratively up and running.
    pub(crate) fn link(&self) -> LinkState {
        const READY: c_int = libc::IFF_UP | libc::IFF_RUNNING;
        match self.flags() {
            Ok((_, flags)) if flags & READY == READY => LinkState::Up,
            Err(Errno::NO_DEVICE) => LinkState::Removed,
            Ok(_) | Err(_) => LinkState::Down,
        }
    }

    /// Sets the interface administratively up.
    pub(crate) fn set_up(&self) -> Result<(), Errno> {
        self.set_flags(|flags| flags | libc::IFF_UP)
    }

    /// Sets the interface administratively down, so that the peer loses carrier.
    pub(crate) fn set_down(&self) -> Result<(), Errno> {
        self.set_flags(|flags| flags & !libc::IFF_UP)
    }

    fn set_flags(&self, change: impl Fn(c_int) -> c_int) -> Result<(), Errno> {
        let (mut request, before) = self.flags()?;
        let flags = change(before);
        if flags == before {
            return Ok(());
        }
        #[expect(clippy::cast_possible_truncation, reason = "the kernel's type for flags here")]
        let flags = flags as c_short;
        request.ifr_ifru.ifru_flags = flags;
        self.ioctl(libc::SIOCSIFFLAGS, &mut request)
    }

    /// The interface's MTU.
    pub(crate) fn mtu(&self) -> Result<u32, Errno> {
        let mut request = self.request()?;
        self.ioctl(libc::SIOCGIFMTU, &mut request)?;
        // SAFETY: SIOCGIFMTU initializes this union field.
        Ok(u32::try_from(unsafe { request.ifr_ifru.ifru_mtu }).unwrap_or(0))
    }

    /// Sets the interface's MTU.
    pub(crate) fn set_mtu(&self, mtu: u32) -> Result<(), Errno> {
        let mut request = self.request()?;
        request.ifr_ifru.ifru_mtu = mtu.cast_signed();
        self.ioctl(libc::SIOCSIFMTU, &mut request)
    }

    /// Returns the interface's current name.
    fn name(&self) -> Result<String, Errno> {
        let name = self.request()?.ifr_name.map(byte_of);
        let name = name.split(|byte| *byte == 0).next().unwrap_or_default();
        Ok(String::from_utf8_lossy(name).into_owned())
    }

    /// Returns the interface's MAC address.
    pub(crate) fn mac(&self) -> Result<[u8; 6], Errno> {
        let mut request = self.request()?;
        self.ioctl(libc::SIOCGIFHWADDR, &mut request)?;
        // SAFETY: SIOCGIFHWADDR initializes this union field.
        let address = unsafe { request.ifr_ifru.ifru_hwaddr };
        Ok(std::array::from_fn(|at| byte_of(address.sa_data[at])))
    }

    /// Sets the interface's MAC address.
    pub(crate) fn set_mac(&self, mac: [u8; 6]) -> Result<(), Errno> {
        let mut request = self.request()?;
        let byte = |at: usize| c_char::from_ne_bytes([mac.get(at).copied().unwrap_or(0)]);
        request.ifr_ifru.ifru_hwaddr =
            libc::sockaddr { sa_family: libc::ARPHRD_ETHER, sa_data: std::array::from_fn(byte) };
        self.ioctl(libc::SIOCSIFHWADDR, &mut request)
    }

    /// Returns the kernel's count of transmit drops on the interface, which must be in the calling thread's network
    /// namespace. For a tap, these are the frames that its reader missed.
    pub(crate) fn transmit_drops(&self) -> Option<u64> {
        /// Column of transmit drops in `/proc/net/dev`: after eight receive counters and transmit bytes, packets and
        /// errors.
        const COLUMN: usize = 11;
        let label = format!("{}:", self.name().ok()?);
        let table = std::fs::read_to_string("/proc/thread-self/net/dev").ok()?;
        let row = table.lines().find_map(|line| line.trim_start().strip_prefix(&label))?;
        row.split_whitespace().nth(COLUMN)?.parse().ok()
    }
}

const fn byte_of(character: c_char) -> u8 {
    character.to_ne_bytes()[0]
}

const _: () = assert!(size_of::<libc::ifreq>() == 40);

/// The settings of a kernel interface that opening a device may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KernelSettings {
    pub mtu: u32,
    pub mac: [u8; 6],
    /// Whether the interface is administratively up.
    pub is_up: bool,
    /// The flag set by `ip link set promisc`. Requests from sockets and bridges do not count.
    pub is_promiscuous: bool,
    /// The flag set by `ip link set allmulticast`. Requests from sockets and bridges do not count.
    pub is_all_multicast: bool,
}

/// Handle to the administrative state of a kernel interface, independent of any device on it.
#[derive(Debug)]
pub struct KernelLink(KernelInterface);

impl KernelLink {
    /// The interface with this index in the calling thread's network namespace.
    ///
    /// # Errors
    /// Fails if no socket can be opened.
    pub fn open(index: u32) -> Result<Self, Errno> {
        KernelInterface::open(index).map(Self)
    }

    /// The interface of this name in the calling thread's network namespace.
    pub fn named(name: &str) -> Result<Self, UnknownInterface> {
        KernelInterface::named(name).map(Self)
    }

    /// Returns the interface index.
    pub fn index(&self) -> u32 {
        self.0.index()
    }

    /// Returns the interface's current name.
    pub fn name(&self) -> Result<String, Errno> {
        self.0.name()
    }

    /// Returns the network namespace's cookie, which is unique since boot; 0 before Linux 5.14.
    pub fn namespace(&self) -> u64 {
        let (mut cookie, mut length) = (0_u64, 8);
        let (socket, value) = (self.0.socket.as_raw_fd(), (&raw mut cookie).cast());
        // SAFETY: the socket is open, and `cookie` has as many bytes as `length` says.
        unsafe {
            libc::getsockopt(
                socket,
                libc::SOL_SOCKET,
                libc::SO_NETNS_COOKIE,
                value,
                &raw mut length,
            )
        };
        cookie
    }

    /// Reads the current settings.
    pub fn settings(&self) -> Result<KernelSettings, Errno> {
        let (_, flags) = self.0.flags()?;
        Ok(KernelSettings {
            mtu: self.0.mtu()?,
            mac: self.0.mac()?,
            is_up: flags & libc::IFF_UP != 0,
            is_promiscuous: flags & libc::IFF_PROMISC != 0,
            is_all_multicast: flags & libc::IFF_ALLMULTI != 0,
        })
    }

    /// Applies the settings that differ from the current ones. If one fails, the others are still tried.
    pub fn apply(&self, wanted: &KernelSettings) -> Result<(), Errno> {
        let now = self.settings()?;
        let mtu = if now.mtu == wanted.mtu { Ok(()) } else { self.0.set_mtu(wanted.mtu) };
        let mac = if now.mac == wanted.mac { Ok(()) } else { self.0.set_mac(wanted.mac) };
        let bits = [
            (libc::IFF_UP, wanted.is_up),
            (libc::IFF_PROMISC, wanted.is_promiscuous),
            (libc::IFF_ALLMULTI, wanted.is_all_multicast),
        ];
        let with = |flags: c_int, (bit, is_set): (c_int, bool)| {
            if is_set { flags | bit } else { flags & !bit }
        };
        self.0.set_flags(|flags| bits.into_iter().fold(flags, with)).and(mtu).and(mac)
    }

    /// Sets the interface's MTU.
    pub fn set_mtu(&self, mtu: u16) -> Result<(), Errno> {
        self.0.set_mtu(mtu.into())
    }

    /// Returns whether the interface strips 802.1Q tags and 802.1ad tags from received frames, in that order.
    pub fn tag_stripping(&self) -> Result<[bool; 2], Errno> {
        self.0.tag_stripping()
    }

    /// Enables or disables stripping of 802.1Q tags and 802.1ad tags, in that order.
    pub fn set_tag_stripping(&self, wanted: [bool; 2]) -> Result<(), Errno> {
        self.0.set_tag_stripping(wanted)
    }

    /// Sets the interface administratively up.
    ///
    /// # Errors
    /// Fails if the interface no longer exists or the process lacks permission.
    pub fn set_up(&self) -> Result<(), Errno> {
        self.0.set_up()
    }

    /// Sets the interface administratively down, so that the peer loses carrier.
    ///
    /// # Errors
    /// Fails if the interface no longer exists or the process lacks permission.
    pub fn set_down(&self) -> Result<(), Errno> {
        self.0.set_down()
    }
}
