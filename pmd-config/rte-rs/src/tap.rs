//! Sends frames into a tap. DPDK's driver creates the tap and receives from it.
//!
//! The driver of DPDK 22.11 sends no frame above 1526 bytes, stops its burst at one, and accepts no larger MTU. So
//! frames are written to a tap queue of our own. That queue is detached: the kernel takes frames from it, but sends all
//! of its own to the driver's queue.

use crate::errno::Errno;
use crate::kernel::KernelInterface;
use crate::mbuf::Mbuf;
use crate::queue::BURST;
use crate::stats::{ExtendedStatistic, Statistics};
use dpdk_sys::rte_mbuf;
use std::fs::File;
use std::io::{IoSlice, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// The `tun_pi` before each frame. The driver's queue has chosen this format for the whole tap.
const PACKET_INFO: [u8; 4] = [0; 4];

/// A queue of a tap that only sends. It keeps the tap in existence.
#[derive(Debug)]
pub(crate) struct Writer {
    file: File,
    frames: AtomicU64,
    bytes: AtomicU64,
    errors: AtomicU64,
}

impl Writer {
    pub(crate) fn open(tap: &KernelInterface) -> Result<Self, Errno> {
        let mut options = File::options();
        let opened = options.write(true).custom_flags(libc::O_NONBLOCK).open("/dev/net/tun");
        let file = opened.map_err(|_| Errno::last_os_error())?;
        for (what, flags) in [
            (libc::TUNSETIFF, libc::IFF_TAP | libc::IFF_MULTI_QUEUE),
            (libc::TUNSETQUEUE, libc::IFF_DETACH_QUEUE),
        ] {
            let mut request = tap.request()?;
            request.ifr_ifru.ifru_flags = flags.try_into().unwrap_or_default();
            // SAFETY: the file is open, and both requests read and write one `ifreq`.
            if unsafe { libc::ioctl(file.as_raw_fd(), what, &raw mut request) } < 0 {
                return Err(Errno::last_os_error());
            }
        }
        Ok(Self { file, frames: 0.into(), bytes: 0.into(), errors: 0.into() })
    }

    /// Takes at most [`BURST`] buffers from the front of `raw`, and returns their number. A frame that the kernel
    /// rejects, as it does while the tap is down, is counted and skipped.
    ///
    /// # Safety
    /// The caller owns the buffers, and does not use those that this call takes.
    pub(crate) unsafe fn transmit(&self, raw: &mut [*mut rte_mbuf]) -> usize {
        let taken = raw.len().min(BURST);
        // SAFETY: `Mbuf` is a transparent wrapper of a buffer pointer, and the buffers are only borrowed here.
        let frames: &[Mbuf] = unsafe { std::slice::from_raw_parts(raw.as_ptr().cast(), taken) };
        for frame in frames {
            let parts = [IoSlice::new(&PACKET_INFO), IoSlice::new(frame.bytes())];
            if (&self.file).write_vectored(&parts).is_ok() {
                self.frames.fetch_add(1, Relaxed);
                self.bytes.fetch_add(frame.frame_len().into(), Relaxed);
            } else {
                self.errors.fetch_add(1, Relaxed);
            }
        }
        let count = u32::try_from(taken).unwrap_or(0);
        // SAFETY: the caller gives up the first `count` buffers, and nothing refers to them any more.
        unsafe { dpdk_sys::rte_pktmbuf_free_bulk(raw.as_mut_ptr(), count) };
        taken
    }

    /// Adds what was sent here to the driver's counters.
    pub(crate) fn count(&self, driver: &mut Statistics) {
        driver.sent_frames += self.frames.load(Relaxed);
        driver.sent_bytes += self.bytes.load(Relaxed);
        driver.transmit_errors += self.errors.load(Relaxed);
    }

    /// Like [`count`](Self::count), for one extended counter.
    pub(crate) fn count_extended(&self, driver: &mut ExtendedStatistic) {
        driver.value += match driver.name.as_str() {
            "tx_good_packets" | "tx_q0_packets" => self.frames.load(Relaxed),
            "tx_good_bytes" | "tx_q0_bytes" => self.bytes.load(Relaxed),
            "tx_errors" => self.errors.load(Relaxed),
            _ => 0,
        };
    }
}
