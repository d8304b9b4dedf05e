//! The `GatewayTokens` gRPC service.

use bridge_model::replicated::{Purpose, Token, WallTime};
use proto::replicated::{api_role_number, member_role_number, scope_message, timestamp};
use proto::v1;
use proto::v1::gateway_tokens_server::GatewayTokens;
use proto::v1::token_info::Purpose as Listed;
use tonic::{Request, Response, Status};

use super::caller::AccessControl;

const LIST: &str = "/sluice.v1.GatewayTokens/ListTokens";

/// Lists the tokens that a member knows.
#[derive(Debug)]
pub(super) struct TokensService(pub(super) AccessControl);

#[tonic::async_trait]
impl GatewayTokens for TokensService {
    async fn list_tokens(
        &self,
        request: Request<v1::ListTokensRequest>,
    ) -> Result<Response<v1::ListTokensResponse>, Status> {
        self.0.admit(request.extensions(), LIST).await?;
        let (state, now) = (self.0.backend.state(), (self.0.backend.options().wall)());
        let mut tokens: Vec<_> = state.tokens.iter().map(|token| info(token, now)).collect();
        tokens.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Response::new(v1::ListTokensResponse { tokens }))
    }
}

fn info(token: &Token, now: WallTime) -> v1::TokenInfo {
    v1::TokenInfo {
        name: token.name.clone(),
        purpose: Some(match token.purpose {
            Purpose::Join(role) => Listed::Join(member_role_number(role)),
            Purpose::Api(role) => Listed::Api(api_role_number(role)),
        }),
        expire_time: Some(timestamp(token.expires)),
        expired: token.expires <= now,
        scope: scope_message(&token.scope),
    }
}
