//! The service `GatewayRecovery`.

use std::sync::Arc;

use cluster::api::ConfigService;
use proto::v1;
use proto::v1::gateway_recovery_server::GatewayRecovery;
use tonic::{Request, Response, Status};

use crate::api::recovery::Recovery;

/// Method path, as used by the method table and the audit log.
const FORWARD_ALONE: &str = "/sluice.v1.GatewayRecovery/ForwardAlone";

/// Lets the only surviving gateway forward without the others.
#[derive(Debug)]
pub struct RecoveryService {
    recovery: Arc<Recovery>,
    config: ConfigService,
}

impl RecoveryService {
    /// Creates the service. `config` checks roles and writes the audit log.
    pub fn new(recovery: Arc<Recovery>, config: ConfigService) -> Self {
        Self { recovery, config }
    }
}

#[tonic::async_trait]
impl GatewayRecovery for RecoveryService {
    async fn forward_alone(
        &self,
        request: Request<v1::ForwardAloneRequest>,
    ) -> Result<Response<v1::ForwardAloneResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let recovery = Arc::clone(&self.recovery);
        let work = |_| async move {
            if request.undo { Ok(recovery.undo().await) } else { recovery.forward_alone().await }
        };
        self.config
            .perform(&extensions, FORWARD_ALONE, ("", &request), work)
            .await
            .map(Response::new)
    }
}
