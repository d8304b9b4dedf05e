//! Thread setup: lcore registration, CPU pinning and scheduling priority.

use crate::eal::Eal;
use crate::errno::Errno;
use std::marker::PhantomData;
use std::mem::{MaybeUninit, size_of};
use std::os::unix::thread::JoinHandleExt;
use std::sync::OnceLock;
use std::thread::JoinHandle;

/// Errors from registering or pinning a thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LcoreError {
    /// DPDK has no free lcore ID (128 in Debian's build), or the thread already has one.
    #[error("DPDK has no lcore number for this thread ({0}): run fewer workers")]
    Register(#[source] Errno),
    /// The kernel refused to pin the thread to the CPU.
    #[error("cannot run on CPU {cpu} ({source}): name a CPU that this process may run on")]
    Pin {
        cpu: u16,
        #[source]
        source: Errno,
    },
}

/// Registration of the calling thread as an lcore, which gives it a cache in every mempool. Dropping it releases the
/// lcore ID.
#[derive(Debug)]
pub struct LcoreThread {
    /// Makes the type `!Send`, because the lcore ID belongs to the thread.
    _not_send: PhantomData<*mut ()>,
}

impl LcoreThread {
    /// Registers the calling thread as an lcore.
    pub fn register(_eal: &Eal) -> Result<Self, LcoreError> {
        // SAFETY: only reads the thread-local lcore ID. A thread that already has one keeps it and gets an error.
        if unsafe { dpdk_sys::sluice_lcore_id() } != u32::MAX {
            return Err(LcoreError::Register(
                Errno::check(-libc::EALREADY).err().unwrap_or(Errno::NO_DEVICE),
            ));
        }
        // SAFETY: the EAL is running and this thread is not registered yet.
        let code = unsafe { dpdk_sys::rte_thread_register() };
        Errno::check(code).map_err(LcoreError::Register)?;
        Ok(Self { _not_send: PhantomData })
    }

    /// Returns the lcore ID.
    pub fn id(&self) -> u32 {
        // SAFETY: reads a thread-local integer.
        unsafe { dpdk_sys::sluice_lcore_id() }
    }
}

impl Drop for LcoreThread {
    fn drop(&mut self) {
        // SAFETY: this thread registered itself: the value is not `Send`, so it is dropped on the thread that created
        // it.
        unsafe { dpdk_sys::rte_thread_unregister() };
    }
}

/// The CPUs that the calling thread may run on, ascending.
pub(crate) fn allowed_cpus() -> Result<Vec<u16>, Errno> {
    let mut set = MaybeUninit::<libc::cpu_set_t>::zeroed();
    // SAFETY: `set` has the given length, and pid 0 is the calling thread.
    let code =
        unsafe { libc::sched_getaffinity(0, size_of::<libc::cpu_set_t>(), set.as_mut_ptr()) };
    if code != 0 {
        return Err(Errno::last_os_error());
    }
    // SAFETY: zeroes are a valid set, and the kernel filled it in.
    let set = unsafe { set.assume_init() };
    Ok((0..1024u16)
        // SAFETY: the set holds 1024 CPUs (CPU_SETSIZE).
        .filter(|&cpu| unsafe { libc::CPU_ISSET(usize::from(cpu), &set) })
        .collect())
}

/// Binds the calling thread to one CPU.
pub fn pin_to_cpu(cpu: u16) -> Result<(), LcoreError> {
    set_affinity(&[cpu]).map_err(|source| LcoreError::Pin { cpu, source })
}

/// Restricts the calling thread to `cpus`.
pub fn set_affinity(cpus: &[u16]) -> Result<(), Errno> {
    let set = MaybeUninit::<libc::cpu_set_t>::zeroed();
    // SAFETY: zeroes are a valid, empty set.
    let mut set = unsafe { set.assume_init() };
    for &cpu in cpus {
        if cpu >= 1024 {
            return Errno::check(-libc::EINVAL).map(drop);
        }
        // SAFETY: the set holds 1024 CPUs (CPU_SETSIZE), checked above.
        unsafe { libc::CPU_SET(usize::from(cpu), &mut set) };
    }
    // SAFETY: `set` has the given length, and pid 0 is the calling thread.
    let code = unsafe { libc::sched_setaffinity(0, size_of::<libc::cpu_set_t>(), &raw const set) };
    if code == 0 { Ok(()) } else { Err(Errno::last_os_error()) }
}

/// Minimizes the calling thread's timer slack, which otherwise adds up to 50 us to each sleep. A failure is ignored.
pub fn minimize_timer_slack() {
    let nanoseconds: libc::c_ulong = 1;
    // SAFETY: takes two integers and changes the calling thread's timers only.
    unsafe { libc::prctl(libc::PR_SET_TIMERSLACK, nanoseconds) };
}

/// Scheduling class of a thread, which determines how soon it runs after a wake-up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scheduling {
    /// `SCHED_FIFO`: runs ahead of every ordinary thread.
    RealTime,
    /// A negative nice value: the thread gets more CPU time than default threads.
    Preferred,
    /// Default scheduling.
    #[default]
    Ordinary,
}

impl Scheduling {
    /// The name shown to users.
    pub const fn name(self) -> &'static str {
        match self {
            Self::RealTime => "real-time",
            Self::Preferred => "preferred",
            Self::Ordinary => "ordinary",
        }
    }
}

/// Requests real-time priority for the calling thread, or else a negative nice value, and returns what was granted.
/// Meant for latency-sensitive threads that mostly sleep; threads that they spawn get ordinary scheduling. Needs
/// `CAP_SYS_NICE`.
pub fn request_realtime() -> Scheduling {
    /// Lowest `SCHED_FIFO` priority (range 1 to 99), which is enough to run ahead of ordinary threads.
    const PRIORITY: i32 = 1;
    /// Fallback nice value (range 19 to -20).
    const NICE: i32 = -15;
    let param = MaybeUninit::<libc::sched_param>::zeroed();
    // SAFETY: all-zero is a valid `sched_param`.
    let mut param = unsafe { param.assume_init() };
    param.sched_priority = PRIORITY;
    let policy = libc::SCHED_FIFO | libc::SCHED_RESET_ON_FORK;
    // SAFETY: 0 names the calling thread, and the kernel copies `param`.
    if unsafe { libc::sched_setscheduler(0, policy, &raw const param) } == 0 {
        return Scheduling::RealTime;
    }
    if set_nice(NICE) { Scheduling::Preferred } else { Scheduling::Ordinary }
}

/// Raises the calling thread's share of a busy CPU to three times the default, unless it is already higher. Meant for
/// threads with unbounded work, which must not starve the others. A failure is ignored.
pub fn raise_priority() {
    const NICE: i32 = -5;
    // SAFETY: takes integers only; 0 names the calling thread, for which it cannot fail.
    if unsafe { libc::getpriority(libc::PRIO_PROCESS, 0) } > NICE {
        set_nice(NICE);
    }
}

fn set_nice(nice: i32) -> bool {
    // SAFETY: takes integers only; 0 names the calling thread.
    unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, nice) == 0 }
}

extern "C" fn ignore(_signal: i32) {}

/// Makes a blocking system call of `thread` return `EINTR`. Has no effect on a thread that is not in a system call.
///
/// A driver may block indefinitely, as `net_pcap` does on a pipe without a reader; this unblocks the stalled worker.
/// Uses SIGURG, which nothing else in the process uses.
pub fn interrupt<T>(thread: &JoinHandle<T>) {
    static HANDLER: OnceLock<()> = OnceLock::new();
    HANDLER.get_or_init(|| {
        let action = MaybeUninit::<libc::sigaction>::zeroed();
        // SAFETY: zeroes are a valid `sigaction`: default action, no flags, empty mask.
        let mut action = unsafe { action.assume_init() };
        action.sa_sigaction = ignore as extern "C" fn(i32) as usize;
        // SAFETY: `action` is complete, and its handler does nothing, so it is signal-safe.
        unsafe { libc::sigaction(libc::SIGURG, &raw const action, std::ptr::null_mut()) };
    });
    // SAFETY: the thread has not been joined, since its handle is borrowed here, so its id is valid
    // even if it has ended.
    unsafe { libc::pthread_kill(thread.as_pthread_t(), libc::SIGURG) };
}
