//! Why interfaces cannot be changed, as errors of the API.

use std::fmt::Display;
use std::io::ErrorKind;

use pmd_config::node::ObjectName;
use pmd_config::roster::Refusal;
use proto::failure::Failure;
use proto::v1::{self, ErrorReason};

use crate::drivers::site_store::WriteError;

fn about(name: &impl Display, reason: ErrorReason, message: String) -> Failure {
    Failure::new(reason, message).with("object", &format!("interfaces/{name}"))
}

pub(super) fn refused(refusal: &Refusal) -> Failure {
    let message = refusal.to_string();
    match refusal {
        Refusal::InNodeFile(name) => about(name, ErrorReason::InterfaceInNodeFile, message),
        Refusal::Exists { name, .. } | Refusal::Taken { name, .. } => {
            about(name, ErrorReason::ResourceExists, message)
        }
        Refusal::Limit(_) => Failure::new(ErrorReason::LimitExceeded, message),
    }
}

pub(super) fn not_allowed(name: &ObjectName, why: &impl Display) -> Failure {
    about(name, ErrorReason::InterfaceNotAllowed, format!("interface {name}: {why}"))
}

/// `mirrored` are the ports whose copies go to the interface.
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
    about(name, ErrorReason::InterfaceInUse, message)
}

pub(super) fn damaged(why: &str) -> Failure {
    let message = format!(
        "the file of added interfaces is damaged: repair it or move it away, and run `sluice \
         interface reload`: {why}"
    );
    Failure::new(ErrorReason::StorageFailed, message)
}

pub(super) fn unwritten(error: &WriteError) -> Failure {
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
    fn a_mirror_port_is_freed_by_clearing_the_key() {
        let ports = vec!["trunks/t1".to_owned()];
        let removal = v1::InterfaceChange { name: "mon0".to_owned(), ports, ..Default::default() };
        let said = |mirrored: &[String]| format!("{:?}", in_use(&removal, mirrored));
        assert!(said(&removal.ports).contains("`sluice set trunks/t1 mirrorTo=`"));
        assert!(said(&[]).contains("trunks/t1 uses it: remove that from the site first"));
    }
}
