//! The kernel's side of a device that has one: a packet socket's interface, or a tap.
//!
//! `net_tap` reports "up" whatever happens to the interface. So the kernel is asked itself, by
//! index: the index stays with an interface that is renamed and dies with it.

mod ethtool;

use crate::errno::Errno;
use std::ffi::{CString, c_char, c_int, c_short};
use std::mem::{MaybeUninit, size_of};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

/// Whether frames can cross a device now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// They can.
    Up,
    /// No carrier, no peer, or administratively down.
    Down,
    /// The device or its kernel interface no longer exists. It does not come back: plug a new one.
    Removed,
}

/// The kernel has no interface of this name here.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no kernel interface \"{}\" in this network namespace ({errno}): see `ip link`", .name.escape_debug())]
pub struct UnknownInterface {
    /// The name asked for.
    pub name: String,
    /// Why.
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
    /// The interface with this index, as `if_nametoindex` gives it; 0 names none.
    pub(crate) fn open(index: u32) -> Result<Self, Errno> {
        // SAFETY: takes integers.
        let socket =
            unsafe { libc::socket(libc::AF_INET, libc::SOCK_DGRAM | libc::SOCK_CLOEXEC, 0) };
        if socket < 0 {
            return Err(Errno::last_os_error());
        }
        // SAFETY: the socket was opened above and belongs to nobody else.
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

    /// A request that names the interface as it is called now.
    fn request(&self) -> Result<libc::ifreq, Errno> {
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
        // SAFETY: SIOCGIFFLAGS fills in this member.
        let flags = unsafe { request.ifr_ifru.ifru_flags };
        Ok((request, c_int::from(flags)))
    }

    /// What the kernel knows it by.
    pub(crate) fn index(&self) -> u32 {
        self.index.unsigned_abs()
    }

    /// Whether frames can cross the interface.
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

    /// Sets the interface administratively down: whoever is at the other end loses the carrier.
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
        // SAFETY: SIOCGIFMTU fills in this member.
        Ok(u32::try_from(unsafe { request.ifr_ifru.ifru_mtu }).unwrap_or(0))
    }

    /// Sets the interface's MTU.
    pub(crate) fn set_mtu(&self, mtu: u32) -> Result<(), Errno> {
        let mut request = self.request()?;
        request.ifr_ifru.ifru_mtu = mtu.cast_signed();
        self.ioctl(libc::SIOCSIFMTU, &mut request)
    }

    /// What it is called now.
    fn name(&self) -> Result<String, Errno> {
        let name = self.request()?.ifr_name.map(byte_of);
        let name = name.split(|byte| *byte == 0).next().unwrap_or_default();
        Ok(String::from_utf8_lossy(name).into_owned())
    }

    /// The interface's address.
    pub(crate) fn mac(&self) -> Result<[u8; 6], Errno> {
        let mut request = self.request()?;
        self.ioctl(libc::SIOCGIFHWADDR, &mut request)?;
        // SAFETY: SIOCGIFHWADDR fills in this member.
        let address = unsafe { request.ifr_ifru.ifru_hwaddr };
        Ok(std::array::from_fn(|at| byte_of(address.sa_data[at])))
    }

    /// Sets the interface's address.
    pub(crate) fn set_mac(&self, mac: [u8; 6]) -> Result<(), Errno> {
        let mut request = self.request()?;
        let byte = |at: usize| c_char::from_ne_bytes([mac.get(at).copied().unwrap_or(0)]);
        request.ifr_ifru.ifru_hwaddr =
            libc::sockaddr { sa_family: libc::ARPHRD_ETHER, sa_data: std::array::from_fn(byte) };
        self.ioctl(libc::SIOCSIFHWADDR, &mut request)
    }

    /// Frames that the kernel dropped in place of sending them by the interface, which has to be in
    /// the calling thread's network namespace. For a tap, these are the frames that its reader missed.
    pub(crate) fn transmit_drops(&self) -> Option<u64> {
        /// Behind eight counters of reception, and bytes, packets and errors.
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

/// What opening a device may change of a kernel interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KernelSettings {
    /// Its MTU.
    pub mtu: u32,
    /// Its address.
    pub mac: [u8; 6],
    /// It is administratively up.
    pub is_up: bool,
    /// As `ip link set promisc` left it; what sockets and bridges ask for does not count.
    pub is_promiscuous: bool,
    /// Likewise for `allmulticast`.
    pub is_all_multicast: bool,
}

/// The administrative state of a kernel interface, apart from any device on it.
#[derive(Debug)]
pub struct KernelLink(KernelInterface);

impl KernelLink {
    /// The interface with this index in the calling thread's network namespace.
    ///
    /// # Errors
    /// The system has no socket left.
    pub fn open(index: u32) -> Result<Self, Errno> {
        KernelInterface::open(index).map(Self)
    }

    /// The interface of this name in the calling thread's network namespace.
    pub fn named(name: &str) -> Result<Self, UnknownInterface> {
        KernelInterface::named(name).map(Self)
    }

    /// What the kernel knows it by.
    pub fn index(&self) -> u32 {
        self.0.index()
    }

    /// What it is called now.
    pub fn name(&self) -> Result<String, Errno> {
        self.0.name()
    }

    /// A number that no other network namespace has had since the boot; 0 before Linux 5.14.
    pub fn namespace(&self) -> u64 {
        let (mut cookie, mut length) = (0_u64, 8);
        let (socket, place) = (self.0.socket.as_raw_fd(), (&raw mut cookie).cast());
        // SAFETY: the socket is open, and `cookie` has as many bytes as `length` says.
        unsafe {
            libc::getsockopt(
                socket,
                libc::SOL_SOCKET,
                libc::SO_NETNS_COOKIE,
                place,
                &raw mut length,
            )
        };
        cookie
    }

    /// How it is set now.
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

    /// Changes whatever differs. A refusal does not keep the other settings from being tried.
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

    /// Whether it takes 802.1Q tags, and 802.1ad tags, off the frames that it receives.
    pub fn tag_stripping(&self) -> Result<[bool; 2], Errno> {
        self.0.tag_stripping()
    }

    /// Changes that.
    pub fn set_tag_stripping(&self, wanted: [bool; 2]) -> Result<(), Errno> {
        self.0.set_tag_stripping(wanted)
    }

    /// Sets it up.
    ///
    /// # Errors
    /// It is gone, or this process may not.
    pub fn set_up(&self) -> Result<(), Errno> {
        self.0.set_up()
    }

    /// Sets it down: whoever is at the other end loses the carrier.
    ///
    /// # Errors
    /// It is gone, or this process may not.
    pub fn set_down(&self) -> Result<(), Errno> {
        self.0.set_down()
    }
}
