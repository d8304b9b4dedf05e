//! systemd notifications: readiness, status, watchdog and stopping.
//!
//! Without systemd (no `NOTIFY_SOCKET`) these functions do nothing.

use std::time::Duration;

use sd_notify::NotifyState;

/// Returns the interval for watchdog pings, half of systemd's timeout, or `None` if the watchdog is off.
pub fn watchdog_period() -> Option<Duration> {
    sd_notify::watchdog_enabled().map(|limit| limit / 2)
}

/// Notifies systemd that startup is complete.
pub fn ready(status: &str) {
    send(&[NotifyState::Ready, NotifyState::Status(status)]);
}

/// Sets the line that `systemctl status` shows.
pub fn status(status: &str) {
    send(&[NotifyState::Status(status)]);
}

/// Pings the systemd watchdog.
pub fn alive() {
    send(&[NotifyState::Watchdog]);
}

/// Notifies systemd that the daemon is stopping.
pub fn stopping() {
    send(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}

fn send(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot notify systemd");
    }
}
