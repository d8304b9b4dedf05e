//! The generator as a virtio guest: sets up its rings on a vhost-user device, as QEMU would.

use std::io;
use std::net::Shutdown;
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use rte_rs::direct::{Kick, VirtioDriver, VirtioLayout};
use vhost::vhost_user::Frontend;
use vhost::{VhostBackend as _, VhostUserMemoryRegionInfo, VringConfigData};
use vmm_sys_util::eventfd::{EFD_CLOEXEC, EFD_NONBLOCK, EventFd};

/// `VIRTIO_F_VERSION_1`, the only feature requested. Without protocol features, a queue starts once it has its
/// `eventfd`s.
const VERSION_1: u64 = 1 << 32;
/// Room beyond the MTU: for an Ethernet header, tags and a tunnel's headers.
const HEADERS_LEN: u16 = 128;
/// Timeout for the vhost-user handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Attaches to a vhost-user device. Returns the driver, and the socket that must stay open to keep the link up.
pub(super) fn attach(socket: &Path, mtu: u16) -> io::Result<(VirtioDriver, UnixStream)> {
    let stream = UnixStream::connect(socket)?;
    let kicks = [event()?, event()?];
    let wakers = [waker(&kicks[0])?, waker(&kicks[1])?];
    let (driver, layout) = VirtioDriver::new(mtu.saturating_add(HEADERS_LEN), wakers)?;
    let device = Frontend::from_stream(stream.try_clone()?, 2);

    // The `vhost` crate retries after a socket timeout, so a watchdog thread shuts the socket down instead.
    let (_pending, done) = mpsc::channel::<()>();
    let watched = stream.try_clone()?;
    thread::spawn(move || {
        if done.recv_timeout(HANDSHAKE_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            let _ = watched.shutdown(Shutdown::Both);
        }
    });
    if device.get_features().map_err(io::Error::other)? & VERSION_1 == 0 {
        return Err(io::Error::other("the device does not offer virtio 1.0"));
    }
    configure(&device, &layout, &kicks, &event()?).map_err(io::Error::other)?;
    Ok((driver, stream))
}

fn configure(
    device: &Frontend,
    VirtioLayout(queues): &VirtioLayout,
    kicks: &[EventFd; 2],
    call: &EventFd,
) -> vhost::Result<()> {
    device.set_owner()?;
    device.set_features(VERSION_1)?;
    device.set_mem_table(&queues.each_ref().map(|queue| VhostUserMemoryRegionInfo {
        guest_phys_addr: queue.descriptors,
        memory_size: queue.len,
        userspace_addr: queue.descriptors,
        mmap_offset: 0,
        mmap_handle: queue.file.as_raw_fd(),
    }))?;
    for (index, (queue, kick)) in queues.iter().zip(kicks).enumerate() {
        let addresses = VringConfigData {
            desc_table_addr: queue.descriptors,
            used_ring_addr: queue.used,
            avail_ring_addr: queue.available,
            ..VringConfigData::default()
        };
        device.set_vring_num(index, VirtioLayout::SLOTS)?;
        device.set_vring_base(index, 0)?;
        device.set_vring_addr(index, &addresses)?;
        device.set_vring_call(index, call)?;
        device.set_vring_kick(index, kick)?;
    }
    // Wait until the device has processed the messages above. They have no replies, so send a request that has one.
    device.get_features().map(drop)
}

fn event() -> io::Result<EventFd> {
    EventFd::new(EFD_CLOEXEC | EFD_NONBLOCK)
}

fn waker(kick: &EventFd) -> io::Result<Kick> {
    let kick = kick.try_clone()?;
    // The write fails only if the `eventfd` counter is full, and then the device is already signalled.
    Ok(Kick(Box::new(move || drop(kick.write(1)))))
}
