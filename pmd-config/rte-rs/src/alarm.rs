//! Runs a call on DPDK's interrupt thread.
//!
//! `net_virtio_user` closes a socket that the interrupt thread still watches, with no lock between the two. DPDK runs
//! alarms on that same thread.

use std::ffi::{c_int, c_void};
use std::sync::mpsc;

type Task = Box<dyn FnOnce() + Send>;

/// Runs `call` on the interrupt thread and waits for it. Returns its result, or the error code of setting the alarm.
/// The EAL must be running, and the caller must not be the interrupt thread.
pub(crate) fn on_interrupt_thread(call: impl FnOnce() -> c_int + Send + 'static) -> c_int {
    let (done, result) = mpsc::channel();
    let task: Task = Box::new(move || {
        let _ = done.send(call());
    });
    let task = Box::into_raw(Box::new(task));
    // SAFETY: the EAL is running. DPDK passes `task` to `run` once, and a `Task` is `Send`.
    let code = unsafe { dpdk_sys::rte_eal_alarm_set(1, Some(run), task.cast()) };
    // The alarm may be queued even if setting it failed, so `task` is not freed here.
    if code == 0 { result.recv().unwrap_or(-1) } else { code }
}

unsafe extern "C" fn run(task: *mut c_void) {
    // SAFETY: `on_interrupt_thread` created the pointer with `Box::into_raw`, and an alarm fires only once.
    let task = unsafe { Box::from_raw(task.cast::<Task>()) };
    task();
}
