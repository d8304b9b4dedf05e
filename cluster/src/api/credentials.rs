//! The `GatewayCredentials` gRPC service.

use proto::v1;
use proto::v1::gateway_credentials_server::GatewayCredentials;
use tonic::{Request, Response, Status};

use super::caller::AccessControl;

const GET: &str = "/sluice.v1.GatewayCredentials/GetCredentials";
const ROTATE: &str = "/sluice.v1.GatewayCredentials/RotateCa";

/// Shows certificates and rotates the CAs.
#[derive(Debug)]
pub(super) struct CredentialsService {
    access: AccessControl,
}

impl CredentialsService {
    pub(super) const fn new(access: AccessControl) -> Self {
        Self { access }
    }
}

#[tonic::async_trait]
impl GatewayCredentials for CredentialsService {
    async fn get_credentials(
        &self,
        request: Request<v1::GetCredentialsRequest>,
    ) -> Result<Response<v1::GetCredentialsResponse>, Status> {
        self.access.admit(request.extensions(), GET).await?;
        Ok(Response::new(self.access.backend.credentials()))
    }

    async fn rotate_ca(
        &self,
        request: Request<v1::RotateCaRequest>,
    ) -> Result<Response<v1::RotateCaResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = async |author| self.access.backend.rotate_ca(author, request.step()).await;
        self.access.perform(&extensions, ROTATE, ("", &request), work).await.map(Response::new)
    }
}
