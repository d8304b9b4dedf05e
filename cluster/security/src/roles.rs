//! Which role each method of the API needs. What is not in the table is refused.

use bridge_model::replicated::ApiRole::{self, Admin, Provisioner, Viewer};
use proto::failure::Failure;
use proto::v1::ErrorReason;

use super::Caller;

/// The least role for each method, by the path of its gRPC request.
const TABLE: &[(&str, ApiRole)] = &[
    ("/sluice.v1.GatewayConfig/Apply", Provisioner),
    // It takes over a file of the host, as only its administrators can have written it.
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
    // Frames are the data of those who send them.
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

/// The least role for the method with this path; `None`: there is no such method.
pub fn needed(path: &str) -> Option<ApiRole> {
    TABLE.iter().find(|(known, _)| *known == path).map(|(_, role)| *role)
}

/// Whether a method belongs into the audit log: it changes something, or takes everything away.
pub fn is_audited(path: &str) -> bool {
    needed(path).is_none_or(|role| role > Viewer)
}

/// Lets `caller` call the method with this path, for example `/sluice.v1.GatewayConfig/Apply`.
///
/// # Errors
/// Their role does not allow it, or no role allows it.
pub fn authorise(path: &str, caller: &Caller) -> Result<(), Failure> {
    let Some(needed) = needed(path) else {
        let message = format!("no role of this API may call {path}: it knows no such method");
        return Err(Failure::new(ErrorReason::RoleInsufficient, message)
            .with("role", &caller.role)
            .with("needed", &"none"));
    };
    demand(path, needed, caller)
}

/// Demands a role for what has no path in the table, such as a request over REST.
///
/// # Errors
/// Their role is lower.
pub fn demand(what: &str, needed: ApiRole, caller: &Caller) -> Result<(), Failure> {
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

    /// Paths of all methods in a descriptor set, of packages that clients may call.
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
    fn every_method_has_one_row_and_every_row_a_method() {
        let rows: BTreeSet<_> = TABLE.iter().map(|(path, _)| (*path).to_owned()).collect();

        assert_eq!(rows.len(), TABLE.len(), "a method has two rows");
        assert!(rows.len() >= 36);
        assert_eq!(rows, public_methods());
    }

    #[test]
    fn each_role_may_call_what_it_and_lower_ones_may_and_nothing_else() {
        for path in public_methods() {
            for role in [Viewer, Provisioner, Admin] {
                let allowed = authorise(&path, &caller(role));

                assert_eq!(allowed.is_ok(), role >= needed(&path).unwrap(), "{role} {path}");
            }
        }
    }

    #[test]
    fn methods_whose_name_says_that_they_read_are_for_viewers_and_no_others_are() {
        for path in public_methods().iter().filter(|path| path.starts_with("/sluice.v1.")) {
            let method = path.rsplit('/').next().unwrap();
            let reads = ["Get", "List", "Export", "Watch", "HashState", "Trace"];
            let reads = reads.iter().any(|verb| method.starts_with(verb));

            assert_eq!(needed(path) == Some(Viewer), reads, "{path}");
        }
    }

    #[test]
    fn nobody_may_call_what_members_say_to_each_other() {
        let mut internal = methods(proto::DESCRIPTORS);
        internal.retain(|path| path.starts_with("/sluice.cluster.v1."));
        assert!(internal.len() >= 2);

        for path in internal {
            let refused = authorise(&path, &caller(Admin)).unwrap_err();

            assert_eq!(refused.code, Code::PermissionDenied, "{path}");
        }
    }

    #[test]
    fn a_refusal_names_who_what_and_the_role_that_is_needed() {
        let refused = authorise("/sluice.v1.GatewayConfig/Apply", &caller(Viewer)).unwrap_err();

        assert_eq!(refused.reason, ErrorReason::RoleInsufficient);
        assert_eq!(refused.metadata["needed"], "provisioner");
        assert!(refused.message.contains("somebody"), "{refused}");
        assert!(refused.message.contains("/sluice.v1.GatewayConfig/Apply"), "{refused}");
    }

    #[test]
    fn the_audit_log_gets_what_changes_something_and_what_nobody_knows() {
        assert!(is_audited("/sluice.v1.GatewayConfig/Apply"));
        assert!(is_audited("/sluice.v1.GatewayCluster/CreateToken"));
        assert!(is_audited("/sluice.v1.Unheard/Of"));
        assert!(!is_audited("/sluice.v1.GatewayConfig/Export"));
    }
}
