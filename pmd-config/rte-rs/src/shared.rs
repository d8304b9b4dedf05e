//! Memory shared with another process.

use std::ffi::CStr;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::ptr::{self, NonNull};

use nix::fcntl::{FcntlArg, SealFlag, fcntl};
use nix::sys::memfd::{MFdFlags, memfd_create};

/// A shared read-write mapping of the first bytes of a file, unmapped on drop.
#[derive(Debug)]
pub struct SharedMemory {
    base: NonNull<u8>,
    len: usize,
    /// `len` rounded up to the file's page size, because a hugepage cannot be partly unmapped.
    mapped_len: usize,
}

// SAFETY: a mapping is not tied to a thread.
unsafe impl Send for SharedMemory {}
// SAFETY: a shared reference hands out only raw pointers and never accesses the memory.
unsafe impl Sync for SharedMemory {}

impl SharedMemory {
    /// Creates zeroed memory and returns it with its file, which is sealed so that the peer cannot shrink it.
    pub fn create(name: &CStr, len: usize) -> io::Result<(Self, File)> {
        let flags = MFdFlags::MFD_CLOEXEC | MFdFlags::MFD_ALLOW_SEALING;
        let file = File::from(memfd_create(name, flags)?);
        file.set_len(len as u64)?;
        fcntl(&file, FcntlArg::F_ADD_SEALS(SealFlag::F_SEAL_SHRINK))?;
        Ok((Self::map(&file, len as u64)?, file))
    }

    /// Maps the first `len` bytes of a file. Fails if the file is shorter.
    pub fn map(file: &File, len: u64) -> io::Result<Self> {
        let metadata = file.metadata()?;
        if len > metadata.len() {
            let problem =
                format!("{len} bytes were announced, and the file has {}", metadata.len());
            return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
        }
        let mapped_len = len.next_multiple_of(metadata.blksize().max(1));
        let mapped_len = usize::try_from(mapped_len).map_err(io::Error::other)?;
        let len = usize::try_from(len).map_err(io::Error::other)?;
        let access = libc::PROT_READ | libc::PROT_WRITE;
        // A hugepage file may have holes; do not reserve pages for them.
        let flags = libc::MAP_SHARED | libc::MAP_NORESERVE;
        // SAFETY: the kernel chooses the address, so no other memory is affected.
        let base =
            unsafe { libc::mmap(ptr::null_mut(), mapped_len, access, flags, file.as_raw_fd(), 0) };
        let base = NonNull::new(base.cast()).filter(|_| base != libc::MAP_FAILED);
        Ok(Self { base: base.ok_or_else(io::Error::last_os_error)?, len, mapped_len })
    }

    /// The page-aligned start of the mapping.
    #[inline]
    pub const fn base(&self) -> NonNull<u8> {
        self.base
    }

    /// Length of the mapping in bytes.
    #[inline]
    pub const fn size(&self) -> usize {
        self.len
    }

    /// Returns the address of `len` bytes at `offset`, if the whole range is inside the mapping.
    #[inline]
    pub const fn at(&self, offset: u32, len: u32) -> Option<NonNull<u8>> {
        if offset as u64 + len as u64 > self.len as u64 {
            return None;
        }
        // SAFETY: `offset + len` was just checked to be inside the mapping.
        Some(unsafe { self.base.add(offset as usize) })
    }
}

impl Drop for SharedMemory {
    fn drop(&mut self) {
        // SAFETY: `map` created exactly this mapping, and every holder of a pointer into it keeps `self` alive.
        unsafe { libc::munmap(self.base.as_ptr().cast(), self.mapped_len) };
    }
}
