//! The list of methods that can be relayed to another member.

/// The relayable methods. Each is unary, read-only, and reports on the host that it runs on.
const METHODS: &[&str] = &[
    "/sluice.v1.GatewayCluster/GetCluster",
    "/sluice.v1.GatewayCredentials/GetCredentials",
    "/sluice.v1.GatewayEvents/ListEvents",
    "/sluice.v1.GatewayEvents/ListMacHistory",
    "/sluice.v1.GatewayFabric/GetFabric",
    "/sluice.v1.GatewayFabric/ListFabricEntries",
    "/sluice.v1.GatewayLags/ListLags",
    "/sluice.v1.GatewayState/GetAccounting",
    "/sluice.v1.GatewayState/GetStatus",
    "/sluice.v1.GatewayState/ListDrops",
    "/sluice.v1.GatewayState/ListInterfaces",
    "/sluice.v1.GatewayState/ListMacs",
    "/sluice.v1.GatewayState/ListNeighbors",
    "/sluice.v1.GatewayState/ListPorts",
    "/sluice.v1.GatewayState/ListTunnels",
    "/sluice.v1.GatewayState/ListUnderlay",
    "/sluice.v1.GatewaySuppression/ListSuppressionEntries",
    "/sluice.v1.GatewayTrace/TraceFrame",
];

/// Whether the method with this path can be addressed to another member.
pub(super) fn is_relayed(path: &str) -> bool {
    METHODS.contains(&path)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn every_listed_method_exists_and_is_unary() {
        let mut unary = Vec::new();
        for file in FileDescriptorSet::decode(proto::DESCRIPTORS).unwrap().file {
            for service in &file.service {
                let methods = service.method.iter();
                let methods =
                    methods.filter(|one| !one.client_streaming() && !one.server_streaming());
                let prefix = format!("/{}.{}", file.package(), service.name());
                unary.extend(methods.map(|method| format!("{prefix}/{}", method.name())));
            }
        }

        for method in METHODS {
            assert!(unary.iter().any(|path| path == method), "{method}");
        }
    }
}
