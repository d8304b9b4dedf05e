//! Error numbers as DPDK reports them.

use std::fmt;

/// A positive `errno`. 0 means that DPDK failed without saying why.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Errno(i32);

impl Errno {
    /// `ENODEV`, which DPDK and the kernel return for an interface that no longer exists.
    pub const NO_DEVICE: Self = Self(libc::ENODEV);

    /// `ENOTSUP`, for an operation that this kind of device does not support.
    pub(crate) const NOT_SUPPORTED: Self = Self(libc::ENOTSUP);

    /// Returns the raw error number.
    pub const fn get(self) -> i32 {
        self.0
    }

    /// Converts a DPDK return value to a `Result`. Most functions return `-errno`; some return -1 and set `rte_errno`.
    pub(crate) fn check(code: i32) -> Result<i32, Self> {
        match code {
            0.. => Ok(code),
            -1 => Err(Self::last_rte_errno()),
            negative => Err(Self(negative.saturating_neg())),
        }
    }

    /// `rte_errno` of the calling thread.
    pub(crate) fn last_rte_errno() -> Self {
        // SAFETY: reads a thread-local integer.
        Self(unsafe { dpdk_sys::sluice_rte_errno() })
    }

    /// `errno` of the calling thread.
    pub(crate) fn last_os_error() -> Self {
        Self::from_io(&std::io::Error::last_os_error())
    }

    /// Extracts the OS error number from an `io::Error`, or 0 if it has none.
    pub(crate) fn from_io(error: &std::io::Error) -> Self {
        Self(error.raw_os_error().unwrap_or(0))
    }
}

impl fmt::Display for Errno {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => f.write_str("no error number given"),
            code => std::io::Error::from_raw_os_error(code).fmt(f),
        }
    }
}

impl fmt::Debug for Errno {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({self})", self.0)
    }
}

impl std::error::Error for Errno {}
