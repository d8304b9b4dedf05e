//! Keeps the certificates of this host valid: issuing, renewal and CA rotation.

mod api_server;
mod inventory;
mod reminders;
pub(super) mod renewal;
pub(super) mod rotation;
