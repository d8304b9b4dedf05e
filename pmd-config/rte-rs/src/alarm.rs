//! Runs a call on DPDK's interrupt thread.
//!
//! `net_virtio_user` closes a socket that the interrupt thread still watches, with no lock between the two. DPDK runs
//! alarms on that same thread.

use std::ffi::{c_int, c_void};
use std::sync::mpsc;

type Errand = Box<dyn FnOnce() + Send>;

/// Waits for `call`, and returns its code or that of the alarm. The EAL must run, and this must be another thread.
pub(crate) fn on_interrupt_thread(call: impl FnOnce() -> c_int + Send + 'static) -> c_int {
    let (done, result) = mpsc::channel();
    let errand: Errand = Box::new(move || {
        let _ = done.send(call());
    });
    let errand = Box::into_raw(Box::new(errand));
    // SAFETY: the EAL runs. DPDK passes `errand` to `run` once, and an `Errand` is `Send`.
    let code = unsafe { dpdk_sys::rte_eal_alarm_set(1, Some(run), errand.cast()) };
    // After a refusal the alarm may be queued all the same, so the errand stays DPDK's.
    if code == 0 { result.recv().unwrap_or(-1) } else { code }
}

unsafe extern "C" fn run(errand: *mut c_void) {
    // SAFETY: `on_interrupt_thread` made it from a box, and an alarm rings once.
    let errand = unsafe { Box::from_raw(errand.cast::<Errand>()) };
    errand();
}
