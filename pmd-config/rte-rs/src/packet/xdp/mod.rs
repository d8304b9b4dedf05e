//! Frame I/O through XDP sockets. The device's packet socket carries no frames, and only keeps the interface
//! promiscuous.
//!
//! DPDK's `net_af_xdp` is not used: it can block for a second in a receive burst, leaks the buffers in its rings when
//! closed, and leaves its program on the interface when the process dies.

mod channel;
mod cursor;
mod program;
mod queue;

pub(crate) use queue::{Receiver, Sender};

use super::{Counters, Open, PacketDevice};
use crate::device::{DeviceError, Queues};
use crate::errno::Errno;
use crate::mempool::Mempool;
use crate::queue::{RxQueue, TxQueue};
use channel::Channel;
use program::Program;
use std::os::fd::OwnedFd;
use std::sync::Arc;

/// The largest supported kernel MTU: the maximum `mtu` plus two VLAN tags. If a driver refuses the XDP program at a
/// higher MTU, the error names the MTU as the cause.
const KERNEL_MTU_MAX: u32 = 3008;
// The longest frame, with its header and FCS, fits into what an 82599 uses of a chunk.
const _: () = assert!(KERNEL_MTU_MAX + 18 <= (channel::CHUNK_LEN - 256) / 1024 * 1024);

/// How frames get between the NIC and the sockets' memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum XdpMode {
    /// The NIC uses the memory directly if its driver supports that.
    Automatic,
    /// The kernel copies every frame.
    Copy,
}

/// The XDP program on an interface, and a socket for each of its receive queues.
#[derive(Debug)]
pub(super) struct Xdp {
    _attachment: OwnedFd,
    channels: Vec<Arc<Channel>>,
    /// Number of channels that can also send.
    senders: u16,
}

impl Xdp {
    /// Attaches the program, which diverts all frames of the interface from the kernel, and sets the interface up.
    pub(super) fn attach(device: &PacketDevice, mode: XdpMode) -> Result<Self, DeviceError> {
        let kernel_error = |step, otherwise| {
            move |errno| {
                let remedy = remedy(errno).unwrap_or(otherwise);
                DeviceError::Kernel { step, interface: device.name.clone(), errno, remedy }
            }
        };
        let (kernel, other_kind) = (&device.kernel, "use kind = \"af_packet\"");
        let (queues, senders) = kernel.channels();
        let program =
            Program::load(queues).map_err(kernel_error("load an XDP program for", other_kind))?;
        let not_attached = kernel_error(
            "attach an XDP program to",
            "lower its MTU (on a veth, at both ends), turn LRO off, or leave it fewer queues with \
             `ethtool -L`; the kernel's log may say which. Linux 5.9 is the first that can",
        );
        let attachment = program.attach(kernel.index()).map_err(|errno| match kernel.mtu() {
            Ok(mtu) if mtu > KERNEL_MTU_MAX && remedy(errno).is_none() => {
                DeviceError::XdpMtu { interface: device.name.clone(), mtu, errno }
            }
            _ => not_attached(errno),
        })?;
        // An XDP socket does not see a VLAN tag that the NIC has stripped.
        kernel
            .set_tag_stripping([false; 2])
            .map_err(kernel_error("turn off VLAN stripping on", other_kind))?;
        // Drivers grant zero-copy access only to a running queue.
        device.set_link_up()?;
        let open = |queue| {
            let channel = Channel::open(kernel.index(), queue, mode)?;
            program.set_socket(queue, channel.socket.as_raw()).map(|()| Arc::new(channel))
        };
        let channels: Result<_, _> = (0..queues).map(open).collect();
        let channels = channels.map_err(kernel_error("open an XDP socket on", other_kind))?;
        Ok(Self {
            _attachment: attachment,
            channels,
            senders: u16::try_from(senders).unwrap_or(u16::MAX),
        })
    }

    /// Creates at most `wanted` queue pairs and distributes the sockets among them. Call only once.
    pub(super) fn queues(&self, wanted: u16, open: &Arc<Open>, pool: &Mempool) -> Queues {
        let pairs = wanted.clamp(1, self.senders);
        let pair = |(index, channel): (u16, &Arc<Channel>)| {
            let channels =
                self.channels.iter().skip(index.into()).step_by(pairs.into()).cloned().collect();
            let receiver =
                Receiver { index, channels, _open: Arc::clone(open), pool: pool.clone() };
            let sender = Sender::new(index, Arc::clone(channel), Arc::clone(open));
            (RxQueue::from_xdp(receiver), TxQueue::from_xdp(sender))
        };
        let (receive, transmit) = (0..pairs).zip(&self.channels).map(pair).unzip();
        Queues { receive, transmit }
    }

    pub(super) const fn queues_max(&self) -> u16 {
        self.senders
    }

    pub(super) fn counters(&self) -> impl Iterator<Item = &Counters> {
        self.channels.iter().map(|channel| &channel.counters)
    }

    pub(super) fn drops(&self) -> u64 {
        self.channels.iter().map(|channel| channel.drops()).sum()
    }
}

fn remedy(errno: Errno) -> Option<&'static str> {
    Some(match errno.get() {
        libc::EPERM | libc::EAFNOSUPPORT => {
            "grant CAP_BPF, and under systemd add SystemCallFilter=bpf and \
             RestrictAddressFamilies=AF_XDP with `systemctl edit sluiced`"
        }
        libc::EBUSY | libc::EEXIST => {
            "another XDP program or socket has it: stop its owner, or run `ip link set NAME xdp off`"
        }
        libc::ENOBUFS => {
            "each of its queues locks 8 MiB: raise the limit (LimitMEMLOCK= in the service \
             unit, or `ulimit -l`), or leave it fewer queues with `ethtool -L`"
        }
        _ => return None,
    })
}
