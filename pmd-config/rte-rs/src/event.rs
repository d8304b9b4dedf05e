//! Asynchronous driver and kernel events after which a device has to be reopened.
//!
//! DPDK calls back on its interrupt thread. The callbacks only set a flag, which is read when the link state is
//! queried.

use crate::device::EthDevId;
use dpdk_sys::{rte_dev_event_type, rte_eth_event_type};
use std::collections::BTreeMap;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, Once, PoisonError};

const DEVICES_MAX: usize = dpdk_sys::RTE_MAX_ETHPORTS as usize;

/// Events that require closing and replugging a device: it was unplugged, its physical function or firmware reset it,
/// or its driver could not recover it.
const REMOVAL_EVENTS: [rte_eth_event_type::Type; 3] = [
    rte_eth_event_type::RTE_ETH_EVENT_INTR_RMV,
    rte_eth_event_type::RTE_ETH_EVENT_INTR_RESET,
    rte_eth_event_type::RTE_ETH_EVENT_RECOVERY_FAILED,
];

static REMOVED: [AtomicBool; DEVICES_MAX] = [const { AtomicBool::new(false) }; DEVICES_MAX];
/// The name of the latest device with each port ID. The kernel's removal requests identify devices by name.
static NAMES: Mutex<BTreeMap<EthDevId, String>> = Mutex::new(BTreeMap::new());

/// Clears the removal flag left by an earlier device with this port ID, and registers the event callbacks.
pub(crate) fn listen(device: EthDevId, name: &str) {
    static KERNEL: Once = Once::new();
    KERNEL.call_once(|| {
        // SAFETY: `on_kernel_event` is a static function that ignores its argument, and a null name means every device.
        // Registration fails only when out of memory.
        unsafe {
            dpdk_sys::rte_dev_event_callback_register(
                std::ptr::null(),
                Some(on_kernel_event),
                std::ptr::null_mut(),
            )
        };
    });
    let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
    names.insert(device, name.to_owned());
    set_removed(device.0, false);
    drop(names);
    for event in REMOVAL_EVENTS {
        // SAFETY: `on_removal_event` is a static function that ignores its argument. Registration fails only when out
        // of memory.
        unsafe {
            dpdk_sys::rte_eth_dev_callback_register(
                device.0,
                event,
                Some(on_removal_event),
                std::ptr::null_mut(),
            )
        };
    }
}

/// Whether the device has to be reopened.
pub(crate) fn is_removed(device: EthDevId) -> bool {
    REMOVED.get(usize::from(device.0)).is_some_and(|removed| removed.load(Ordering::Relaxed))
}

/// Marks the device with this name as removed. The kernel is waiting for it to be closed, to unplug it or change its
/// driver.
pub(crate) fn request_removal(name: &str) {
    let names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
    for (device, _) in names.iter().filter(|(_, known)| *known == name) {
        set_removed(device.0, true);
    }
}

fn set_removed(device: u16, is_removed: bool) {
    if let Some(removed) = REMOVED.get(usize::from(device)) {
        removed.store(is_removed, Ordering::Relaxed);
    }
}

extern "C" fn on_removal_event(
    device: u16,
    _event: rte_eth_event_type::Type,
    _argument: *mut c_void,
    _detail: *mut c_void,
) -> c_int {
    set_removed(device, true);
    0
}

extern "C" fn on_kernel_event(
    name: *const c_char,
    event: rte_dev_event_type::Type,
    _argument: *mut c_void,
) {
    if event == rte_dev_event_type::RTE_DEV_EVENT_REMOVE {
        // SAFETY: DPDK always passes the device's name as a non-null C string.
        request_removal(&unsafe { CStr::from_ptr(name) }.to_string_lossy());
    }
}
