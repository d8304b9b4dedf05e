//! An existing kernel interface, through packet sockets or through [XDP sockets](xdp).
//!
//! DPDK's `net_af_packet` is not used: it passes on partial checksums, truncates super-frames, gives every outer tag
//! the TPID 0x8100 and makes the kernel reassemble IP fragments. This device is not an ethdev, and has one queue in
//! each direction.
//!
//! The device only raises the interface's MTU and sets it up. Promiscuous mode belongs to the socket, so it ends with
//! the socket however the process exits.

mod control_filter;
mod doorbell;
mod intake;
mod receive;
mod send;
mod socket;
pub(crate) mod xdp;

pub(crate) use receive::Receiver;
pub(crate) use send::Sender;

use crate::device::{DeviceConfig, DeviceError, DeviceInfo, Queues};
use crate::errno::Errno;
use crate::kernel::{KernelInterface, LinkState};
use crate::mempool::{FRAME_OVERHEAD, Mempool};
use crate::queue::{RxQueue, TxQueue};
use crate::stats::{ExtendedStatistic, Statistics};
use control_filter::Class;
use intake::Intake;
use socket::Socket;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use xdp::Xdp;

/// Length of a VLAN tag in bytes.
const TAG: u32 = 4;
/// Bytes that the kernel allows beyond the MTU: the Ethernet header and one 802.1Q tag.
const HEADER_AND_TAG: u32 = 14 + TAG;

/// The socket family that carries frames to and from the interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    Packet,
    Xdp(xdp::XdpMode),
}

/// The control thread's handle to a packet-socket or XDP device.
#[derive(Debug)]
pub(crate) struct PacketDevice {
    name: String,
    kernel: KernelInterface,
    family: Family,
    /// Present while the device is started.
    open: Option<Arc<Open>>,
    /// Whether we set the link down.
    is_held_down: AtomicBool,
}

/// State that a started device shares with its queues.
#[derive(Debug)]
struct Open {
    /// Sends and receives data, unless the device uses XDP.
    socket: Arc<Socket>,
    intake: Option<Arc<Intake>>,
    xdp: Option<Xdp>,
    max_frame_len: u32,
    is_promiscuous: AtomicBool,
    /// Whether merging is off.
    is_exact: AtomicBool,
    counters: Counters,
}

/// The counters of one socket, in a cache line of their own because each XDP socket has its own worker.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Counters {
    received_frames: AtomicU64,
    received_bytes: AtomicU64,
    missed_frames: AtomicU64,
    receive_errors: AtomicU64,
    sent_frames: AtomicU64,
    sent_bytes: AtomicU64,
    transmit_errors: AtomicU64,
}

fn add(counter: &AtomicU64, amount: usize) {
    counter.fetch_add(amount as u64, Relaxed);
}

impl PacketDevice {
    /// Looks up the kernel interface without changing it.
    pub(crate) fn plug(interface: &str, family: Family) -> Result<Self, DeviceError> {
        let kernel = KernelInterface::named(interface)?;
        let is_held_down = AtomicBool::new(false);
        Ok(Self { name: interface.to_owned(), kernel, family, open: None, is_held_down })
    }

    pub(crate) fn start(
        &mut self,
        config: &DeviceConfig,
        pool: &Mempool,
    ) -> Result<Queues, DeviceError> {
        let (device, mtu) = (self.name.clone(), config.mtu);
        if self.open.is_some() {
            return Err(DeviceError::Started { device });
        }
        let (needed, room) = (mtu.saturating_add(FRAME_OVERHEAD), pool.data_room());
        if room < needed {
            return Err(DeviceError::DataRoom { device, mtu, needed, room });
        }
        let open_socket =
            || Socket::open().map(Arc::new).map_err(self.kernel_error("open a packet socket for"));
        let socket = open_socket()?;
        let kernel_mtu = self.raise_mtu(mtu.into()).map_err(|errno| match errno.get() {
            libc::EPERM => self.kernel_error("raise the MTU of")(errno),
            _ => DeviceError::Mtu { device, mtu, errno },
        })?;
        let max_frame_len = kernel_mtu + HEADER_AND_TAG;
        let bind = |socket: &Socket, protocol| {
            let bound = socket.bind(self.kernel.index(), protocol);
            bound.map_err(self.kernel_error("bind a packet socket to"))
        };
        let (intake, xdp) = match self.family {
            Family::Packet => {
                let control = open_socket()?;
                let intake =
                    Intake::new(Arc::clone(&socket), Arc::clone(&control), mtu, max_frame_len)
                        .map_err(self.kernel_error("set up the packet sockets of"))?;
                bind(&control, libc::ETH_P_ALL)?;
                (Some(Arc::new(intake)), None)
            }
            Family::Xdp(mode) => (None, Some(Xdp::attach(self, mode)?)),
        };
        bind(&socket, if xdp.is_some() { 0 } else { libc::ETH_P_ALL })?;
        let open = Arc::new(Open {
            socket,
            intake: intake.clone(),
            xdp,
            max_frame_len,
            is_promiscuous: AtomicBool::new(false),
            is_exact: AtomicBool::new(false),
            counters: Counters::default(),
        });
        self.set_membership(&open, config.promiscuous)?;
        // Bring the link up last, because the peer starts sending as soon as it has carrier.
        self.set_link_up()?;
        self.open = Some(Arc::clone(&open));
        if let Some(xdp) = &open.xdp {
            return Ok(xdp.queues(config.queues, &open, pool));
        }
        let mac = self.kernel.mac().unwrap_or_default();
        let sender = |socket| Sender::new(Arc::clone(&open), Arc::clone(socket), mac);
        let mut data = sender(&open.socket);
        let control = intake.as_ref().map(|intake| &intake.inlet(Class::Control).socket);
        data.express = control.map(sender).map(TxQueue::from_socket);
        let receiver = intake.map(|intake| Receiver::new(intake, open, pool.clone()));
        Ok(Queues {
            receive: receiver.into_iter().map(RxQueue::from_socket).collect(),
            transmit: vec![TxQueue::from_socket(data)],
        })
    }

    /// Raises the interface's MTU to fit `mtu` plus two tags, or fewer tags if that fails. Returns the resulting MTU.
    fn raise_mtu(&self, mtu: u32) -> Result<u32, Errno> {
        let found = self.kernel.mtu()?;
        let at_least = |wanted| {
            if found >= wanted { Ok(found) } else { self.kernel.set_mtu(wanted).map(|()| wanted) }
        };
        at_least(mtu + 2 * TAG).or_else(|_| at_least(mtu + TAG)).or_else(|_| at_least(mtu))
    }

    pub(crate) fn stop(&mut self) -> Result<(), DeviceError> {
        if self.open.as_ref().is_some_and(|open| Arc::strong_count(open) > 1) {
            return Err(DeviceError::QueuesInUse { device: self.name.clone() });
        }
        self.open = None;
        Ok(())
    }

    pub(crate) fn info(&self) -> DeviceInfo {
        let driver = match self.family {
            Family::Packet => "net_af_packet",
            Family::Xdp(_) => "net_af_xdp",
        };
        let xdp = self.open.as_ref().and_then(|open| open.xdp.as_ref());
        DeviceInfo {
            id: None,
            name: self.name.clone(),
            driver: driver.to_owned(),
            mac: self.kernel.mac().unwrap_or_default(),
            queues_max: xdp.map_or(1, Xdp::queues_max),
            numa_node: None,
        }
    }

    pub(crate) fn kernel_index(&self) -> u32 {
        self.kernel.index()
    }

    pub(crate) fn link(&self) -> LinkState {
        match &self.open {
            Some(open) if !open.socket.is_bound() => LinkState::Removed,
            Some(_) | None => self.kernel.link(),
        }
    }

    pub(crate) fn set_link_down(&self) -> Result<(), DeviceError> {
        self.kernel.set_down().map_err(self.kernel_error("take down the link of"))?;
        self.is_held_down.store(true, Relaxed);
        Ok(())
    }

    pub(crate) fn set_link_up(&self) -> Result<(), DeviceError> {
        self.is_held_down.store(false, Relaxed);
        self.kernel.set_up().map_err(self.kernel_error("bring up the link of"))
    }

    pub(crate) fn statistics(&self) -> Statistics {
        let Some(Open { intake, xdp, counters, .. }) = self.open.as_deref() else {
            return Statistics::default();
        };
        add(&counters.missed_frames, intake.as_deref().map_or(0, Intake::take_drops));
        let sum = |counter: fn(&Counters) -> &AtomicU64| -> u64 {
            let sockets = xdp.iter().flat_map(Xdp::counters).chain([counters]);
            sockets.map(|counters| counter(counters).load(Relaxed)).sum()
        };
        Statistics {
            received_frames: sum(|counters| &counters.received_frames),
            received_bytes: sum(|counters| &counters.received_bytes),
            missed_frames: counters.missed_frames.load(Relaxed)
                + xdp.as_ref().map_or(0, Xdp::drops),
            receive_errors: sum(|counters| &counters.receive_errors),
            // Without buffers, frames stay in the socket, and count as missed when it overflows.
            no_buffer: 0,
            sent_frames: sum(|counters| &counters.sent_frames),
            sent_bytes: sum(|counters| &counters.sent_bytes),
            transmit_errors: sum(|counters| &counters.transmit_errors),
        }
    }

    /// Returns the extended counters, under the names that a single-queue ethdev uses.
    pub(crate) fn extended_statistics(&self) -> Vec<ExtendedStatistic> {
        let counted = self.statistics();
        let of_queue = [
            ("rx_q0_packets", counted.received_frames),
            ("rx_q0_bytes", counted.received_bytes),
            ("rx_q0_errors", counted.receive_errors),
            ("tx_q0_packets", counted.sent_frames),
            ("tx_q0_bytes", counted.sent_bytes),
        ];
        let mut all = counted.extended();
        all.extend(
            of_queue.map(|(name, value)| ExtendedStatistic { name: name.to_owned(), value }),
        );
        all
    }

    pub(crate) fn set_mac(&self, mac: [u8; 6]) -> Result<(), DeviceError> {
        self.kernel.set_mac(mac).map_err(self.kernel_error("set the address of"))
    }

    pub(crate) fn set_promiscuous(&self, promiscuous: bool) -> Result<(), DeviceError> {
        self.open.as_ref().map_or(Ok(()), |open| self.set_membership(open, promiscuous))
    }

    pub(crate) fn set_exact(&self, is_exact: bool) {
        if let Some(open) = &self.open {
            open.is_exact.store(is_exact, Relaxed);
        }
    }

    fn set_membership(&self, open: &Open, promiscuous: bool) -> Result<(), DeviceError> {
        // The kernel reference-counts a socket's memberships, so do not repeat a request.
        if open.is_promiscuous.load(Relaxed) == promiscuous {
            return Ok(());
        }
        #[expect(clippy::cast_possible_truncation, reason = "1")]
        let request = libc::packet_mreq {
            mr_ifindex: self.kernel.index().cast_signed(),
            mr_type: libc::PACKET_MR_PROMISC as u16,
            mr_alen: 0,
            mr_address: [0; 8],
        };
        let option =
            if promiscuous { libc::PACKET_ADD_MEMBERSHIP } else { libc::PACKET_DROP_MEMBERSHIP };
        let done = open.socket.set(libc::SOL_PACKET, option, &request);
        done.map_err(self.kernel_error("set promiscuous mode of"))?;
        open.is_promiscuous.store(promiscuous, Relaxed);
        Ok(())
    }

    fn kernel_error(&self, step: &'static str) -> impl FnOnce(Errno) -> DeviceError {
        move |errno| {
            let remedy = match errno.get() {
                libc::EPERM => "run as root, or grant CAP_NET_RAW and CAP_NET_ADMIN",
                libc::EMFILE => "raise the limit of open files (LimitNOFILE= in the service unit)",
                libc::ENOPROTOOPT => "use Linux 4.20 or later",
                _ => "look at the interface with `ip link`, and at the kernel's log",
            };
            DeviceError::Kernel { step, interface: self.name.clone(), errno, remedy }
        }
    }
}

impl Drop for PacketDevice {
    fn drop(&mut self) {
        if self.is_held_down.load(Relaxed) {
            // Ignore errors: the interface may no longer exist.
            let _ = self.kernel.set_up();
        }
    }
}
