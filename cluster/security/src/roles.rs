//! Checks a caller's role against the method table. Methods that are not in the table are refused.

use axum::http::Method;
use bridge_model::replicated::ApiRole;
use proto::failure::Failure;
use proto::v1::ErrorReason;

use super::{Caller, methods};

/// Returns the minimum role for the method with this path, or `None` if there is no such method.
pub fn required_role(path: &str) -> Option<ApiRole> {
    methods::find(path).map(|method| method.role)
}

/// Whether a REST request only reads. `waitReady` does, and is a POST because its list of names may be long.
pub fn is_rest_read(method: &Method, path: &str) -> bool {
    method.is_safe() || path == "/v1:waitReady"
}

/// Checks that `caller` may call the method with this path, for example `/sluice.v1.GatewayConfig/Apply`.
///
/// # Errors
/// The caller's role is insufficient, its limits rule the method out, or the method is unknown.
pub fn authorise(path: &str, caller: &Caller) -> Result<(), Failure> {
    let Some(needed) = required_role(path) else {
        let message = format!("no role of this API may call {path}: it knows no such method");
        return Err(Failure::new(ErrorReason::RoleInsufficient, message)
            .with("role", &caller.role)
            .with("needed", &"none"));
    };
    require_role(path, needed, caller)?;
    // The state machine applies the limits to changes of the site. Flushing MACs or clearing counters would bypass it.
    let is_checked = needed == ApiRole::Viewer || path.starts_with("/sluice.v1.GatewayConfig/");
    if is_checked || !caller.scope.is_limited() {
        return Ok(());
    }
    let Caller { name, scope, .. } = caller;
    let message =
        format!("{name} is limited ({scope}), and {path} needs a credential without limits");
    Err(Failure::new(ErrorReason::RoleInsufficient, message).with("scope", scope))
}

/// Checks the caller's role for an operation that is not in the table, such as a REST request.
///
/// # Errors
/// The caller's role is lower than `needed`.
pub fn require_role(what: &str, needed: ApiRole, caller: &Caller) -> Result<(), Failure> {
    if caller.role >= needed {
        return Ok(());
    }
    let message = format!(
        "{} has the role {}, and {what} needs {needed}: use a certificate or token with that role",
        caller.name, caller.role
    );
    Err(Failure::new(ErrorReason::RoleInsufficient, message)
        .with("role", &caller.role)
        .with("needed", &needed))
}

#[cfg(test)]
mod tests {
    use bridge_model::replicated::ApiRole::{Admin, Provisioner, Viewer};
    use tonic::Code;

    use super::*;
    use crate::methods::tests::{described, public_methods};

    fn caller(role: ApiRole) -> Caller {
        Caller::new("somebody", role)
    }

    #[test]
    fn role_may_call_exactly_the_methods_at_or_below_its_level() {
        for path in public_methods() {
            for role in [Viewer, Provisioner, Admin] {
                let allowed = authorise(&path, &caller(role));

                assert_eq!(allowed.is_ok(), role >= required_role(&path).unwrap(), "{role} {path}");
            }
        }
    }

    #[test]
    fn limited_credential_may_only_read_and_change_the_site() {
        let mut limited = caller(Provisioner);
        limited.scope.vids = Some(bridge_model::topology::VlanSet::all());
        let allowed = |method: &str| authorise(&format!("/sluice.v1.{method}"), &limited).is_ok();

        assert!(["GatewayConfig/BatchChange", "GatewayState/ListMacs"].into_iter().all(allowed));
        let others = ["GatewayState/FlushMacs", "GatewayState/DeleteMac", "GatewayConfig/Reload"];
        assert!(!others.into_iter().any(allowed));
    }

    #[test]
    fn viewers_may_call_exactly_the_read_only_methods() {
        for path in public_methods().iter().filter(|path| path.starts_with("/sluice.v1.")) {
            let method = path.rsplit('/').next().unwrap();
            let reads = ["Get", "List", "Export", "Watch", "Wait", "HashState", "Trace", "Check"];
            let reads = reads.iter().any(|verb| method.starts_with(verb));

            assert_eq!(required_role(path) == Some(Viewer), reads, "{path}");
        }
    }

    #[test]
    fn no_api_role_may_call_member_to_member_methods() {
        let mut internal = described(proto::DESCRIPTORS);
        internal.retain(|path, _| path.starts_with("/sluice.cluster.v1."));
        assert!(internal.len() >= 2);

        for path in internal.into_keys() {
            let refused = authorise(&path, &caller(Admin)).unwrap_err();

            assert_eq!(refused.code, Code::PermissionDenied, "{path}");
        }
    }

    #[test]
    fn role_refusal_names_caller_method_and_required_role() {
        let refused = authorise("/sluice.v1.GatewayConfig/Apply", &caller(Viewer)).unwrap_err();

        assert_eq!(refused.reason, ErrorReason::RoleInsufficient);
        assert_eq!(refused.metadata["needed"], "provisioner");
        assert!(refused.message.contains("somebody"), "{refused}");
        assert!(refused.message.contains("/sluice.v1.GatewayConfig/Apply"), "{refused}");
    }
}
