//! Polls a NIC's link, takes it down, and brings it back up.

use super::{Nic, set_fec, set_flow_control};
use crate::clock::{duration_to_ticks, ticks};
use crate::device::DeviceError;
use crate::device::open::Core;
use crate::event;
use crate::log::{self, LogLevel};
use crate::nic::{Carrier, LINK_TIMEOUT, Recovery};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// A link that was taken down is read back this many times, with this pause, until it is down.
const READ_BACKS: u32 = 10;
const READ_BACK_PAUSE: Duration = Duration::from_millis(5);

/// By device name, since the state outlives the device.
static RECOVERIES: Mutex<BTreeMap<String, Recovery>> = Mutex::new(BTreeMap::new());

fn link_deadline() -> u64 {
    ticks().saturating_add(duration_to_ticks(LINK_TIMEOUT))
}

impl Nic {
    /// Returns the carrier state, or the last known one while another thread is in a driver call, which can take
    /// seconds.
    pub(crate) fn carrier(&self, core: &Core) -> Carrier {
        let now = ticks();
        let is_due = self.state().link.is_due(now);
        if is_due && let Some(control) = core.try_control() {
            let carrier = core.carrier(&control);
            let down_interval = duration_to_ticks(self.driver.down_poll_interval());
            self.state().link.record(carrier, now, down_interval);
            let is_up = carrier != Carrier::Down;
            if self.recovery(core, |recovery| recovery.poll(is_up, now)) == Some(true) {
                let name = core.name();
                let text = format!("{name}: no link without autonegotiation; reopening the NIC");
                log::note(LogLevel::Warning, &text);
                event::request_removal(name);
            }
        }
        self.state().link.carrier()
    }

    pub(crate) fn take_link_down(&self, core: &Core) -> Result<(), DeviceError> {
        let device = || core.name().to_owned();
        if self.recovery(core, |recovery| recovery.may_take_down()) == Some(false) {
            return Err(DeviceError::LinkNeedsAutoneg { device: device() });
        }
        core.set_link_down()?;
        self.state().link.hold_down();
        // One warning is enough, because the operator may have followed it already.
        if let Some(kept) = self.driver.kept_link
            && !std::mem::replace(&mut self.state().has_warned_of_kept_link, true)
        {
            let (name, remedy) = (core.name(), kept.remedy(core.name()));
            log::note(LogLevel::Warning, &format!("{name}: {kept}; {remedy}"));
        }
        if self.driver.may_leave_link_up() && stays_up(core) {
            return Err(DeviceError::LinkStaysUp { device: device() });
        }
        Ok(())
    }

    /// Does nothing unless the link was taken down, because a driver may restart a working link.
    pub(crate) fn bring_link_up(&self, core: &Core) -> Result<(), DeviceError> {
        if !self.state().link.is_held_down() {
            return Ok(());
        }
        let done = core.set_link_up();
        // ice returns to its default FEC (`ice_phy_conf_link`).
        if done.is_ok() && !self.driver.keeps_link_settings() {
            self.apply_link_settings(core);
        }
        self.recovery(core, |recovery| recovery.record_restore(link_deadline()));
        self.state().link.release();
        done
    }

    pub(super) fn needs_autoneg(&self, core: &Core) -> bool {
        self.recovery(core, |recovery| recovery.needs_autoneg()) == Some(true)
    }

    pub(super) fn may_return_late(&self, core: &Core) -> bool {
        let is_10g = self.state().link.carrier() == Carrier::Up { speed_mbps: Some(10_000) };
        !(self.driver.has_sfp && is_10g)
            && self.recovery(core, |recovery| recovery.has_returned()) == Some(false)
    }

    pub(super) fn start_link(&self, core: &Core) {
        self.recovery(core, |recovery| recovery.record_start(link_deadline()));
        self.apply_link_settings(core);
    }

    /// Applies `flow_control` and `fec`. The link usually works without them, so a refusal is only reported.
    fn apply_link_settings(&self, core: &Core) {
        let mut refused = Vec::new();
        for (key, result) in [
            ("flow_control", self.settings.flow_control.map(|mode| set_flow_control(core, mode))),
            ("fec", self.settings.fec.map(|mode| set_fec(core, mode))),
        ] {
            if let Some(Err(error)) = result {
                log::note(LogLevel::Warning, &error.to_string());
                refused.push(key);
            }
        }
        self.state().refused = refused;
    }

    /// Calls `visit` if the NIC loses autonegotiation when its link is brought back up.
    fn recovery<T>(&self, core: &Core, visit: impl FnOnce(&mut Recovery) -> T) -> Option<T> {
        (self.driver.loses_autoneg() && self.settings.speed.is_none()).then(|| {
            let mut all = RECOVERIES.lock().unwrap_or_else(PoisonError::into_inner);
            visit(all.entry(core.name().to_owned()).or_default())
        })
    }
}

fn stays_up(core: &Core) -> bool {
    (0..READ_BACKS).all(|_| {
        let is_up = core.carrier(&core.control()) != Carrier::Down;
        if is_up {
            std::thread::sleep(READ_BACK_PAUSE);
        }
        is_up
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::nic::Driver;
    use crate::testing::start_eal;
    use crate::{DeviceConfig, DeviceSpec, LinkState, NicSettings};

    /// Starts a virtual device in place of a NIC. `net_ring` has a link that can be set; that of `net_null` is up.
    fn started(spec: DeviceSpec, driver: &str) -> Core {
        let (eal, pool) = start_eal();
        let settings = NicSettings { control_queue: false, ..NicSettings::default() };
        let mut core = Core::plug(&eal, &spec.treated_as_nic(settings)).unwrap();
        core.override_driver(Driver::named(driver));
        core.start(&DeviceConfig::bridge(1500), &pool).unwrap();
        core
    }

    #[test]
    fn read_back_notices_a_link_that_stays_up() {
        assert!(stays_up(&started(DeviceSpec::null("nic").unwrap(), "net_ixgbe")));
    }

    #[test]
    fn link_that_goes_down_passes_the_read_back_and_returns() {
        let core = started(DeviceSpec::ring("nic").unwrap(), "net_ixgbe");
        let nic = core.nic().unwrap();
        nic.take_link_down(&core).unwrap();
        assert_eq!(core.link(), LinkState::Down);
        nic.bring_link_up(&core).unwrap();
        assert_eq!(core.link(), LinkState::Up);
    }

    #[test]
    fn first_bounce_of_a_connectx_logs_the_firmware_setting() {
        let mut core = started(DeviceSpec::ring("nic").unwrap(), "net_ring");
        core.override_driver(Driver::for_model("mlx5_pci", Some(0x1017), ""));
        let (nic, mark) = (core.nic().unwrap(), log::mark());
        for _ in 0..2 {
            nic.take_link_down(&core).unwrap();
            nic.bring_link_up(&core).unwrap();
            let lines = log::since(mark);
            assert_eq!(lines.iter().filter(|line| line.text.contains("mlxconfig")).count(), 1);
        }
    }

    #[test]
    fn i40e_link_may_return_late_unless_it_is_sfp_or_has_returned_before() {
        let mut core = started(DeviceSpec::ring("nic").unwrap(), "net_i40e");
        let is_late = |core: &Core| {
            core.link();
            core.nic().unwrap().report(core).may_return_late
        };
        for (driver, id, expected) in
            [("net_ice", 0x1592, false), ("net_i40e", 0x1572, false), ("net_i40e", 0x15ff, true)]
        {
            core.override_driver(Driver::for_model(driver, Some(id), ""));
            assert_eq!(is_late(&core), expected, "{id:x}");
        }
        core.nic().unwrap().recovery(&core, |recovery| recovery.record_restore(0));
        assert!(!is_late(&core));
        core.set_link_down().unwrap();
        assert!(is_late(&core), "the next cable may be another");
    }

    #[test]
    fn i40e_whose_link_does_not_return_is_reopened_and_then_left_up() {
        let core = started(DeviceSpec::ring("nic").unwrap(), "net_i40e");
        let nic = core.nic().unwrap();
        let state = || nic.recovery(&core, |recovery| *recovery).unwrap();
        nic.bring_link_up(&core).unwrap();
        assert_eq!(state(), Recovery::default(), "the link was not down");
        nic.take_link_down(&core).unwrap();
        nic.bring_link_up(&core).unwrap();
        assert_ne!(state(), Recovery::default());

        core.set_link_down().unwrap();
        nic.recovery(&core, |recovery| recovery.record_restore(0));

        assert_eq!([core.link(), core.link()], [LinkState::Down, LinkState::Removed]);
        let error = nic.take_link_down(&core).unwrap_err();
        assert_matches!(error, DeviceError::LinkNeedsAutoneg { .. }, "{error}");
    }
}
