//! Starts DPDK's environment abstraction layer (EAL) in this process.

use crate::errno::Errno;
use crate::log::{self, LogLine};
use crate::remedy::Diagnosis;
use std::ffi::{CStr, CString, OsStr, c_char, c_int};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

/// The kind of memory for packet buffers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Memory {
    /// Hugepages, allocated at start. No files remain in hugetlbfs after the process exits.
    Hugepages {
        /// Amount in MiB on each NUMA node, from node 0 on.
        mebibytes: Vec<u32>,
    },
    /// Ordinary pages. They work on any host, but are slower and cannot be used for DMA.
    Ordinary {
        /// Amount in MiB, a hard limit: it cannot grow later.
        mebibytes: u32,
    },
}

/// Whether DPDK scans the PCI bus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pci {
    /// The PCI bus is not scanned.
    Ignore,
    /// No device is probed at start; [`Device::plug`](crate::Device::plug) adds devices on request.
    OnDemand,
}

/// The IOVA mode: the kind of address that NICs use for DMA to packet buffers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DmaAddresses {
    /// DPDK chooses before any NIC is probed. It uses virtual addresses if the host has an IOMMU.
    Automatic,
    /// Physical addresses, for a NIC that is not behind an IOMMU. Needs hugepages and `CAP_SYS_ADMIN`.
    Physical,
}

/// Options for starting the EAL.
#[derive(Clone, Debug)]
pub struct EalOptions {
    pub memory: Memory,
    /// CPUs for the calling thread and DPDK's service threads. If empty, the calling thread's current affinity is used.
    /// Workers are pinned separately.
    pub control_cpus: Vec<u16>,
    pub pci: Pci,
    /// The IOVA mode: the kind of address that NICs use for DMA to packet buffers.
    pub dma: DmaAddresses,
    /// Prefix that separates this process's files from those of other DPDK processes. `None` derives it from the
    /// process ID.
    pub file_prefix: Option<String>,
    /// Whether several workers share a CPU. In DPDK's default pools, every thread then spins behind one that was
    /// preempted in the middle of taking or returning buffers. Relaxed tail sync avoids that, at some cost for each call.
    pub is_overcommitted: bool,
}

impl EalOptions {
    /// Options that work on any host: ordinary memory, no PCI, all CPUs of the calling thread.
    pub const fn ordinary(mebibytes: u32) -> Self {
        Self {
            memory: Memory::Ordinary { mebibytes },
            control_cpus: Vec::new(),
            pci: Pci::Ignore,
            dma: DmaAddresses::Automatic,
            file_prefix: None,
            is_overcommitted: false,
        }
    }
}

/// Errors from starting the EAL.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EalError {
    /// DPDK can be started only once per process, even if the first attempt failed.
    #[error(
        "DPDK was already started in this process and cannot be started twice: restart the process \
         (tests: `cargo nextest run`, which gives each test a process of its own)"
    )]
    AlreadyStarted,
    /// The file prefix is not valid for DPDK.
    #[error("\"{}\" cannot be a file prefix: expected letters, digits, `-`, `_` and `.`", .value.escape_debug())]
    FilePrefix {
        /// The refused prefix.
        value: String,
    },
    /// Reading this thread's CPU affinity failed.
    #[error("cannot read the CPUs of this thread: {0}")]
    Affinity(#[source] Errno),
    /// The kernel refused to move this thread to the control CPUs.
    #[error("cannot run on the control CPUs ({0}): widen AllowedCPUs= of the service")]
    ControlCpus(#[source] Errno),
    /// `rte_eal_init` failed.
    #[error("DPDK did not start ({errno}): {diagnosis}")]
    Init {
        /// DPDK's error number, which is often 0.
        errno: Errno,
        /// DPDK's log lines and a suggested remedy.
        diagnosis: Diagnosis,
    },
}

/// Token that proves that DPDK is running in this process. DPDK runs until the process exits, so objects created with
/// the token stay valid.
#[derive(Clone, Debug)]
pub struct Eal(());

static START_ATTEMPTED: AtomicBool = AtomicBool::new(false);

impl Eal {
    /// Starts DPDK. The calling thread becomes the main lcore and keeps its CPU affinity, unless `control_cpus` is set.
    ///
    /// Nothing is shared with other processes: no configuration file, no socket, no telemetry.
    pub fn start(options: &EalOptions) -> Result<Self, EalError> {
        let arguments = arguments(options)?;
        if START_ATTEMPTED.swap(true, Ordering::SeqCst) {
            return Err(EalError::AlreadyStarted);
        }
        // DPDK starts its own threads on the caller's CPUs that no lcore has, which would be those of the workers. If
        // there are none, it uses the main lcore's (`compute_ctrl_threads_cpuset`).
        if !options.control_cpus.is_empty() {
            crate::lcore::set_affinity(&options.control_cpus).map_err(EalError::ControlCpus)?;
        }
        log::capture();
        let mark = log::mark();
        // DPDK keeps the pointers (for a later `rte_eal_get_configuration`), so the strings are leaked.
        let mut pointers: Vec<*mut c_char> = arguments.into_iter().map(CString::into_raw).collect();
        let count = c_int::try_from(pointers.len()).unwrap_or(c_int::MAX);
        // SAFETY: `pointers` holds `count` C strings that are never freed, the EAL has not been started before
        // (`START_ATTEMPTED`), and DPDK only permutes the array during the call.
        let code = unsafe { dpdk_sys::rte_eal_init(count, pointers.as_mut_ptr()) };
        Errno::check(code).map_err(|errno| EalError::Init {
            errno,
            diagnosis: Diagnosis::of(log::since(mark)),
        })?;
        remove_runtime_dir();
        Ok(Self(()))
    }

    /// Returns the lines that DPDK logged since the last call, oldest first.
    pub fn take_log(&self) -> Vec<LogLine> {
        log::take()
    }

    /// Number of DPDK log lines dropped since the start because `take_log` was not called in time.
    pub fn log_lines_lost(&self) -> u64 {
        log::lost()
    }

    /// Whether this build of DPDK reads a firmware file that is compressed and has this suffix, such as `xz`.
    pub fn unpacks_firmware(suffix: &str) -> bool {
        let has_zstd = !["22.11", "23.11"].iter().any(|old| Self::version().contains(old));
        let is_known = suffix == "xz" || (suffix == "zst" && has_zstd);
        // SAFETY: returns a constant.
        is_known && unsafe { dpdk_sys::sluice_has_libarchive() }
    }

    /// DPDK's version, such as `DPDK 22.11.11`.
    pub fn version() -> &'static str {
        // SAFETY: `rte_version` has no preconditions and returns a static C string.
        let version = unsafe { dpdk_sys::rte_version() };
        // SAFETY: `rte_version` returns a static, NUL-terminated string.
        unsafe { CStr::from_ptr(version) }.to_str().unwrap_or("DPDK")
    }
}

/// Builds the EAL's command line.
fn arguments(options: &EalOptions) -> Result<Vec<CString>, EalError> {
    let prefix =
        options.file_prefix.clone().unwrap_or_else(|| format!("sluice-{}", std::process::id()));
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if prefix.is_empty() || prefix.starts_with('.') || !prefix.chars().all(allowed) {
        return Err(EalError::FilePrefix { value: prefix });
    }
    let cpus = if options.control_cpus.is_empty() {
        crate::lcore::allowed_cpus().map_err(EalError::Affinity)?
    } else {
        options.control_cpus.clone()
    };
    let cpus: Vec<_> = cpus.iter().map(u16::to_string).collect();

    let mut args = vec![
        "sluice".to_owned(),
        format!("--lcores=0@({})", cpus.join(",")),
        format!("--file-prefix={prefix}"),
        "--no-telemetry".to_owned(),
    ];
    match &options.memory {
        // Back the hugepages with one file instead of one per page: virtio-user can share at most eight files with its
        // peer.
        Memory::Hugepages { mebibytes } => args.extend([
            "--in-memory".to_owned(),
            "--single-file-segments".to_owned(),
            // With `-m`, DPDK would take the pages from the main lcore's node first, and never return them.
            format!(
                "--socket-mem={}",
                mebibytes.iter().map(u32::to_string).collect::<Vec<_>>().join(",")
            ),
        ]),
        // DPDK rejects `--in-memory` with `--no-huge`, in a message that names `--legacy-mem`.
        Memory::Ordinary { mebibytes } => args.extend([
            "--no-huge".to_owned(),
            "--no-shconf".to_owned(),
            format!("-m{mebibytes}"),
        ]),
    }
    match options.pci {
        Pci::Ignore => args.push("--no-pci".to_owned()),
        // An allow-list that matches nothing: DPDK scans the bus and probes no device.
        Pci::OnDemand => args.push("--allow=ffff:ff:1f.7".to_owned()),
    }
    if options.is_overcommitted {
        args.push("--mbuf-pool-ops-name=ring_mt_rts".to_owned());
    }
    if options.dma == DmaAddresses::Physical {
        args.push("--iova-mode=pa".to_owned());
    }
    // No argument can contain a NUL: they consist of numbers, fixed text and the validated prefix.
    Ok(args.into_iter().filter_map(|word| CString::new(word).ok()).collect())
}

/// Removes the runtime directory, which DPDK creates even if it stays empty, and its parent if that is then empty.
fn remove_runtime_dir() {
    // SAFETY: the EAL has started, so the call returns a static C string.
    let path = unsafe { dpdk_sys::rte_eal_get_runtime_dir() };
    if path.is_null() {
        return;
    }
    // SAFETY: `path` is not null, and points to a static, NUL-terminated string.
    let path = unsafe { CStr::from_ptr(path) };
    let path = Path::new(OsStr::from_bytes(path.to_bytes()));
    // `remove_dir` fails on a non-empty directory, so no file can be lost.
    if std::fs::remove_dir(path).is_ok()
        && let Some(parent) = path.parent()
    {
        drop(std::fs::remove_dir(parent));
    }
}
