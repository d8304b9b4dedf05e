//! API errors for refused interface changes.

use std::fmt::Display;
use std::io::ErrorKind;

use pmd_config::interface_list::Refusal;
use pmd_config::node::ObjectName;
use proto::failure::Failure;
use proto::v1::{self, ErrorReason};

use crate::drivers::site_store::WriteError;

fn interface_error(name: &impl Display, reason: ErrorReason, message: String) -> Failure {
    Failure::new(reason, message).with("object", &format!("interfaces/{name}"))
}

pub(super) fn refused(refusal: &Refusal) -> Failure {
    let message = refusal.to_string();
    match refusal {
        Refusal::InNodeFile(name) => {
            interface_error(name, ErrorReason::InterfaceInNodeFile, message)
        }
        Refusal::Exists { name, .. } | Refusal::Taken { name, .. } => {
            interface_error(name, ErrorReason::ResourceExists, message)
        }
        Refusal::Limit(_) => Failure::new(ErrorReason::LimitExceeded, message),
    }
}

pub(super) fn not_allowed(name: &ObjectName, why: &impl Display) -> Failure {
    interface_error(name, ErrorReason::InterfaceNotAllowed, format!("interface {name}: {why}"))
}

/// Error for removing an interface that the site uses. `mirrored` lists the ports mirrored to it.
pub(super) fn in_use(removal: &v1::InterfaceChange, mirrored: &[String]) -> Failure {
    let name = &removal.name;
    let obstacle = match mirrored.first() {
        Some(port) => format!(
            "it is the mirror port of {}: clear `mirrorTo` there first, as in `sluice set {port} mirrorTo=`",
            mirrored.join(", ")
        ),
        None => format!("{} uses it: remove that from the site first", removal.ports.join(", ")),
    };
    let message = format!(
        "interface {name} would be removed, but {obstacle}, \
         or add --force to `sluice interface remove` or `sluice interface reload`"
    );
    interface_error(name, ErrorReason::InterfaceInUse, message)
}

/// Whether the interfaces exceed only what the daemon planned for at its start.
pub(super) fn needs_restart(failure: &Failure) -> bool {
    failure.metadata.contains_key("restart")
}

/// Adds the remedy to a failure that [needs a restart](needs_restart).
pub(super) fn with_restart_remedy(mut failure: Failure, remedy: &str) -> Failure {
    if needs_restart(&failure) {
        failure.message = format!("{}. Memory is planned at the start: {remedy}", failure.message);
    }
    failure
}

pub(super) fn damaged(why: &str) -> Failure {
    let message = format!(
        "the file of added interfaces is damaged: repair it or move it away, and run `sluice \
         interface reload`: {why}"
    );
    Failure::new(ErrorReason::StorageFailed, message)
}

pub(super) fn write_failed(error: &WriteError) -> Failure {
    let reason = match error.source.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => ErrorReason::StorageFull,
        ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied => ErrorReason::StorageReadOnly,
        _ => ErrorReason::StorageFailed,
    };
    Failure::new(reason, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn in_use_error_for_mirror_port_suggests_clearing_mirror_to() {
        let ports = vec!["trunks/t1".to_owned()];
        let removal = v1::InterfaceChange { name: "mon0".to_owned(), ports, ..Default::default() };
        let message = |mirrored: &[String]| format!("{:?}", in_use(&removal, mirrored));
        assert!(message(&removal.ports).contains("`sluice set trunks/t1 mirrorTo=`"));
        assert!(message(&[]).contains("trunks/t1 uses it: remove that from the site first"));
    }
}
