//! The XDP program that redirects every frame to the socket of its queue (`linux/bpf.h`).

use crate::errno::Errno;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};

const MAP_CREATE: u32 = 0;
const MAP_UPDATE_ELEM: u32 = 2;
const PROG_LOAD: u32 = 5;
const LINK_CREATE: u32 = 28;

const MAP_TYPE_XSKMAP: u32 = 17;
const PROG_TYPE_XDP: u32 = 6;
const ATTACH_TYPE_XDP: u32 = 37;

/// The loaded program and its map from queues to sockets.
#[derive(Debug)]
pub(super) struct Program {
    code: OwnedFd,
    sockets: OwnedFd,
}

/// Packs two consecutive 32-bit fields of a `bpf_attr`.
fn pair(first: u32, second: u32) -> u64 {
    u64::from(first) | u64::from(second) << 32
}

fn fd_number(file: &OwnedFd) -> u32 {
    file.as_raw_fd().cast_unsigned()
}

fn address<T>(pointer: *const T) -> u64 {
    pointer.expose_provenance() as u64
}

/// Returns the BPF instructions for `return bpf_redirect_map(sockets, context->rx_queue_index, XDP_DROP)`.
fn instructions(sockets: &OwnedFd) -> [u64; 6] {
    let instruction = |code: u8, to: u8, from: u8, offset: u8, value| {
        pair(u32::from_le_bytes([code, from << 4 | to, offset, 0]), value)
    };
    [
        instruction(0x61, 2, 1, 16, 0), // r2 = context->rx_queue_index
        instruction(0x18, 1, 1, 0, fd_number(sockets)), // r1 = sockets, in two words
        0,
        instruction(0xb7, 3, 0, 0, 1),  // r3 = XDP_DROP
        instruction(0x85, 0, 0, 0, 51), // call bpf_redirect_map
        instruction(0x95, 0, 0, 0, 0),  // exit
    ]
}

fn bpf(command: u32, fields: &[u64]) -> Result<RawFd, Errno> {
    // Pad the attributes with zeros. The kernel treats missing fields as zero, but valgrind reads them regardless of
    // the size passed.
    let mut attributes = [0; 16];
    attributes[..fields.len()].copy_from_slice(fields);
    // SAFETY: the size passed is that of `attributes`, and none of the commands used here writes to this process,
    // because none is given a log buffer.
    let code = unsafe {
        libc::syscall(libc::SYS_bpf, command, attributes.as_ptr(), size_of_val(&attributes))
    };
    RawFd::try_from(code).ok().filter(|code| *code >= 0).ok_or_else(Errno::last_os_error)
}

/// Runs a `bpf` command that returns a file descriptor.
fn create(command: u32, attributes: &[u64]) -> Result<OwnedFd, Errno> {
    // SAFETY: the descriptor is new and has no other owner.
    bpf(command, attributes).map(|raw| unsafe { OwnedFd::from_raw_fd(raw) })
}

impl Program {
    pub(super) fn load(queues: u32) -> Result<Self, Errno> {
        let sockets = create(MAP_CREATE, &[pair(MAP_TYPE_XSKMAP, 4), pair(4, queues)])?;
        let code = instructions(&sockets);
        let kind = pair(PROG_TYPE_XDP, u32::try_from(code.len()).unwrap_or(0));
        let (licence, name) = (address(c"".as_ptr()), u64::from_le_bytes(*b"sluice\0\0"));
        let code = create(PROG_LOAD, &[kind, address(code.as_ptr()), licence, 0, 0, 0, name])?;
        Ok(Self { code, sockets })
    }

    /// Attaches the program to an interface until the returned link is closed, which also happens if the process dies.
    pub(super) fn attach(&self, index: u32) -> Result<OwnedFd, Errno> {
        create(LINK_CREATE, &[pair(fd_number(&self.code), index), pair(ATTACH_TYPE_XDP, 0)])
    }

    pub(super) fn set_socket(&self, queue: u32, socket: RawFd) -> Result<(), Errno> {
        let (key, value) = (address(&raw const queue), address(&raw const socket));
        bpf(MAP_UPDATE_ELEM, &[pair(fd_number(&self.sockets), 0), key, value]).map(drop)
    }
}
