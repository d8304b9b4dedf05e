//! The role that each API method requires. Methods that are not in the table are refused.

use bridge_model::replicated::ApiRole::{self, Admin, Provisioner, Viewer};
use proto::failure::Failure;
use proto::v1::ErrorReason;

use super::Caller;

/// The minimum role for each method, by gRPC path.
const TABLE: &[(&str, ApiRole)] = &[
    ("/sluice.v1.GatewayConfig/Apply", Provisioner),
    // `Reload` applies a file on the host, which only the host's administrators can have written.
    ("/sluice.v1.GatewayConfig/Reload", Admin),
    ("/sluice.v1.GatewayConfig/Export", Viewer),
    ("/sluice.v1.GatewayConfig/ExportStream", Viewer),
    ("/sluice.v1.GatewayConfig/GetResource", Viewer),
    ("/sluice.v1.GatewayConfig/ListResources", Viewer),
    ("/sluice.v1.GatewayConfig/CreateResource", Provisioner),
    ("/sluice.v1.GatewayConfig/UpdateResource", Provisioner),
    ("/sluice.v1.GatewayConfig/DeleteResource", Provisioner),
    ("/sluice.v1.GatewayConfig/BatchChange", Provisioner),
    ("/sluice.v1.GatewayConfig/Confirm", Provisioner),
    ("/sluice.v1.GatewayConfig/Rollback", Provisioner),
    ("/sluice.v1.GatewayConfig/ListRevisions", Viewer),
    ("/sluice.v1.GatewayConfig/Watch", Viewer),
    ("/sluice.v1.GatewayState/GetStatus", Viewer),
    ("/sluice.v1.GatewayState/ListPorts", Viewer),
    ("/sluice.v1.GatewayState/ListInterfaces", Viewer),
    ("/sluice.v1.GatewayState/ListMacs", Viewer),
    ("/sluice.v1.GatewayState/AddMac", Provisioner),
    ("/sluice.v1.GatewayState/DeleteMac", Provisioner),
    ("/sluice.v1.GatewayState/FlushMacs", Provisioner),
    ("/sluice.v1.GatewayState/ListDrops", Viewer),
    ("/sluice.v1.GatewayState/GetAccounting", Viewer),
    ("/sluice.v1.GatewayState/ListNeighbors", Viewer),
    ("/sluice.v1.GatewayState/ListTunnels", Viewer),
    ("/sluice.v1.GatewayState/ListUnderlay", Viewer),
    ("/sluice.v1.GatewaySuppression/ListSuppressionEntries", Viewer),
    ("/sluice.v1.GatewaySuppression/FlushSuppressionEntries", Provisioner),
    ("/sluice.v1.GatewayTrace/TraceFrame", Viewer),
    ("/sluice.v1.GatewayEvents/ListEvents", Viewer),
    ("/sluice.v1.GatewayEvents/WatchEvents", Viewer),
    ("/sluice.v1.GatewayEvents/ListMacHistory", Viewer),
    ("/sluice.v1.GatewayCounters/ClearCounters", Provisioner),
    ("/sluice.v1.GatewayFabric/GetFabric", Viewer),
    ("/sluice.v1.GatewayFabric/ListFabricEntries", Viewer),
    ("/sluice.v1.GatewayFabric/AttachController", Admin),
    ("/sluice.v1.GatewayFabric/UpdateFabric", Admin),
    ("/sluice.v1.GatewayRecovery/ForwardAlone", Admin),
    ("/sluice.v1.GatewayLags/ListLags", Viewer),
    ("/sluice.v1.GatewayInterfaces/AddInterfaces", Admin),
    ("/sluice.v1.GatewayInterfaces/RemoveInterfaces", Admin),
    ("/sluice.v1.GatewayInterfaces/ReloadInterfaces", Admin),
    // Captured frames contain their senders' data.
    ("/sluice.v1.GatewayCapture/Capture", Admin),
    ("/sluice.v1.GatewayCluster/GetCluster", Viewer),
    ("/sluice.v1.GatewayCluster/InitCluster", Admin),
    ("/sluice.v1.GatewayCluster/CreateToken", Admin),
    ("/sluice.v1.GatewayCluster/RevokeToken", Admin),
    ("/sluice.v1.GatewayCluster/JoinCluster", Admin),
    ("/sluice.v1.GatewayCluster/RemoveMember", Admin),
    ("/sluice.v1.GatewayCluster/TransferLeader", Admin),
    ("/sluice.v1.GatewayCluster/DrainHost", Admin),
    ("/sluice.v1.GatewayCluster/UndrainHost", Admin),
    ("/sluice.v1.GatewayCluster/DrillFailover", Admin),
    ("/sluice.v1.GatewayCluster/Snapshot", Admin),
    ("/sluice.v1.GatewayCluster/Restore", Admin),
    ("/sluice.v1.GatewayCluster/HashState", Viewer),
    ("/sluice.v1.GatewayCluster/IssueCertificate", Admin),
    ("/sluice.v1.GatewayCredentials/GetCredentials", Viewer),
    ("/sluice.v1.GatewayCredentials/RotateCa", Admin),
    ("/grpc.health.v1.Health/Check", Viewer),
    ("/grpc.health.v1.Health/Watch", Viewer),
    ("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", Viewer),
    ("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", Viewer),
];

/// Returns the minimum role for the method with this path, or `None` if there is no such method.
pub fn required_role(path: &str) -> Option<ApiRole> {
    TABLE.iter().find(|(known, _)| *known == path).map(|(_, role)| *role)
}

/// Whether a method is audited: it changes something, or exports data that only an administrator may see.
pub fn is_audited(path: &str) -> bool {
    required_role(path).is_none_or(|role| role > Viewer)
}

/// Checks that `caller` may call the method with this path, for example `/sluice.v1.GatewayConfig/Apply`.
///
/// # Errors
/// The caller's role is insufficient, or the method is unknown.
pub fn authorise(path: &str, caller: &Caller) -> Result<(), Failure> {
    let Some(needed) = required_role(path) else {
        let message = format!("no role of this API may call {path}: it knows no such method");
        return Err(Failure::new(ErrorReason::RoleInsufficient, message)
            .with("role", &caller.role)
            .with("needed", &"none"));
    };
    require_role(path, needed, caller)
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
    use std::collections::BTreeSet;

    use prost::Message as _;
    use prost_types::FileDescriptorSet;
    use tonic::Code;

    use super::*;

    fn caller(role: ApiRole) -> Caller {
        Caller { name: "somebody".into(), role, remote: None }
    }

    /// Returns the paths of all methods in a descriptor set.
    fn methods(encoded: &[u8]) -> BTreeSet<String> {
        let mut paths = BTreeSet::new();
        for file in FileDescriptorSet::decode(encoded).unwrap().file {
            for service in &file.service {
                let service_name = format!("{}.{}", file.package(), service.name());
                let names = service.method.iter().map(prost_types::MethodDescriptorProto::name);
                paths.extend(names.map(|method| format!("/{service_name}/{method}")));
            }
        }
        paths
    }

    fn public_methods() -> BTreeSet<String> {
        let mut paths = methods(proto::DESCRIPTORS);
        paths.retain(|path| path.starts_with("/sluice.v1."));
        paths.extend(methods(tonic_health::pb::FILE_DESCRIPTOR_SET));
        paths.extend(methods(tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET));
        paths.extend(methods(tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET));
        paths
    }

    #[test]
    fn role_table_has_exactly_one_row_per_method() {
        let rows: BTreeSet<_> = TABLE.iter().map(|(path, _)| (*path).to_owned()).collect();

        assert_eq!(rows.len(), TABLE.len(), "a method has two rows");
        assert!(rows.len() >= 36);
        assert_eq!(rows, public_methods());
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
    fn viewers_may_call_exactly_the_read_only_methods() {
        for path in public_methods().iter().filter(|path| path.starts_with("/sluice.v1.")) {
            let method = path.rsplit('/').next().unwrap();
            let reads = ["Get", "List", "Export", "Watch", "HashState", "Trace"];
            let reads = reads.iter().any(|verb| method.starts_with(verb));

            assert_eq!(required_role(path) == Some(Viewer), reads, "{path}");
        }
    }

    #[test]
    fn no_api_role_may_call_member_to_member_methods() {
        let mut internal = methods(proto::DESCRIPTORS);
        internal.retain(|path| path.starts_with("/sluice.cluster.v1."));
        assert!(internal.len() >= 2);

        for path in internal {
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

    #[test]
    fn mutating_and_unknown_methods_are_audited() {
        assert!(is_audited("/sluice.v1.GatewayConfig/Apply"));
        assert!(is_audited("/sluice.v1.GatewayCluster/CreateToken"));
        assert!(is_audited("/sluice.v1.Unheard/Of"));
        assert!(!is_audited("/sluice.v1.GatewayConfig/Export"));
    }
}
