//! The two sockets through which an interface's frames arrive, and the order in which they are read.
//!
//! Control frames have a socket of their own, so that an excess of data cannot crowd them out. Frames are read in their
//! order of arrival, as if there were one socket. Under overload the sockets take turns.

use super::control_filter::{self, Class};
use super::doorbell::Doorbell;
use super::socket::Socket;
use crate::errno::Errno;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Times of arrival that are further apart than this show an overload, or a clock that was set.
const LONGEST_WAIT: Duration = Duration::from_millis(100);
/// Length of the Ethernet header, and that of IPv4 and TCP with timestamps.
const USUAL_HEADERS: [usize; 2] = [14, 52];

/// A socket that receives one class of frames.
#[derive(Debug)]
pub(super) struct Inlet {
    pub(super) socket: Arc<Socket>,
    pub(super) doorbell: Doorbell,
}

impl Inlet {
    fn new(socket: Arc<Socket>, class: Class) -> Result<Self, Errno> {
        socket.attach_filter(&mut control_filter::program(class))?;
        Ok(Self { doorbell: Doorbell::attach(&socket)?, socket })
    }
}

/// The receiving side of a device. Its receive queue reads it, and the control thread counts its losses.
#[derive(Debug)]
pub(super) struct Intake {
    data: Inlet,
    control: Inlet,
    max_frame_len: usize,
    /// The lengths of the headers and of the payload in each segment of the last super-frame.
    segment: [AtomicUsize; 2],
}

impl Intake {
    /// Prepares two sockets that are not bound yet.
    pub(super) fn new(
        data: Arc<Socket>,
        control: Arc<Socket>,
        mtu: u16,
        max_frame_len: u32,
    ) -> Result<Self, Errno> {
        let [ethernet, ip_and_tcp] = USUAL_HEADERS;
        let segment = [ethernet + ip_and_tcp, usize::from(mtu).saturating_sub(ip_and_tcp)];
        Ok(Self {
            data: Inlet::new(data, Class::Data)?,
            control: Inlet::new(control, Class::Control)?,
            max_frame_len: max_frame_len as usize,
            segment: segment.map(AtomicUsize::new),
        })
    }

    pub(super) const fn inlet(&self, class: Class) -> &Inlet {
        match class {
            Class::Data => &self.data,
            Class::Control => &self.control,
        }
    }

    pub(super) fn descriptors(&self) -> [BorrowedFd<'_>; 2] {
        [self.data.socket.descriptor(), self.control.socket.descriptor()]
    }

    #[inline]
    pub(super) fn has_pending(&self) -> bool {
        self.data.doorbell.has_pending() || self.control.doorbell.has_pending()
    }

    /// The class whose oldest arrival is next, if there is any. Under overload that is the one whose `turn` it is.
    #[inline]
    pub(super) fn next(&self, turn: Class) -> Option<Class> {
        let (data, control) = (&self.data.doorbell, &self.control.doorbell);
        // The other ring is read after an arrival was seen, so that it shows every earlier one.
        let has_data = data.has_pending();
        if !control.has_pending() {
            return has_data.then_some(Class::Data);
        }
        if !data.has_pending() {
            return Some(Class::Control);
        }
        let (data_time, control_time) = (data.arrival_time(), control.arrival_time());
        let is_overloaded = data.has_backlog()
            || control.has_backlog()
            || data_time.abs_diff(control_time) > LONGEST_WAIT;
        let older = if data_time < control_time { Class::Data } else { Class::Control };
        Some(if is_overloaded { turn } else { older })
    }

    /// Notes how a super-frame was segmented.
    pub(super) fn note_segment(&self, head_len: usize, payload_len: usize) {
        self.segment[0].store(head_len, Relaxed);
        self.segment[1].store(payload_len, Relaxed);
    }

    /// The number of wire frames in a lost arrival of `len` bytes. The kernel tells only the length, so a super-frame
    /// is taken to have segments like the last one that was read.
    pub(super) fn frames_in(&self, len: usize) -> usize {
        if len <= self.max_frame_len {
            return 1;
        }
        let [head_len, payload_len] = self.segment.each_ref().map(|len| len.load(Relaxed));
        len.saturating_sub(head_len).div_ceil(payload_len.max(1)).max(1)
    }

    /// Returns the number of wire frames that found a ring full since the last call. The kernel only counts such
    /// arrivals, so they are taken to be like those that filled the ring.
    pub(super) fn take_drops(&self) -> usize {
        let dropped = |inlet: &Inlet| {
            let drops = inlet.socket.take_drops() as usize;
            if drops == 0 {
                return 0;
            }
            let recent = inlet.doorbell.recent_lengths().map(|len| self.frames_in(len));
            let arrivals = recent.len();
            drops * recent.sum::<usize>() / arrivals
        };
        dropped(&self.data) + dropped(&self.control)
    }
}
