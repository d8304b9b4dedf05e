//! Admits hosts that present a join token. The token is redeemed through the log, which also assigns the host its
//! member ID. Then the host's key is signed.
//!
//! A caller is unauthenticated until its token is found, so nothing costly happens before that: the token is looked up
//! in the local state, without reading a key, signing, or asking another member. A caller takes an admission slot only
//! after that, so unauthenticated callers cannot block others.
//!
//! If the response is lost, the host retries with the same, already redeemed token. For that case the log remembers for
//! some time which token admitted which member.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{
    Action, Answer, Author, ClusterId, LogVersion, Member, MemberRole, NodeId, Purpose, Replicated,
    Token, TokenDigest, WallTime,
};
use bridge_model::text::Quoted;
use bridge_model::types::Name;
use cluster_raft::node::Node;
use cluster_security::identity::key_digest;
use cluster_security::pki::Root;
use cluster_security::token::Secret;
use proto::cluster::{self, admission_server};
use proto::failure::{BadField, Failure};
use proto::replicated::member_role_number;
use proto::v1::ErrorReason;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use super::admin::MAX_JOIN_LIFETIME;
use super::registration;
use crate::host::directory::KeysLock;
use crate::host::failures::{blocking, no_ca_keys, not_initialised, token_invalid};
use crate::host::keys::{JoinCas, Trust};
use crate::host::state::Shared;

/// Maximum number of concurrent admissions.
const MAX_CONCURRENT: usize = 4;

/// Delay before an unknown token is refused, to slow down guessing. The token is then looked up again, because it may
/// be too new to have reached this member.
const REFUSAL_DELAY: Duration = Duration::from_millis(500);

/// Margin on the maximum lifetime of a join token, in case the clock that set its expiry time was running ahead.
const CLOCK_MARGIN: Duration = Duration::from_secs(60 * 60);

/// Maximum length of a cluster address, in bytes.
const ADDRESS_LIMIT: usize = 255;

/// The gRPC service that admits joining hosts.
#[derive(Debug)]
pub(crate) struct Admission {
    shared: Arc<Shared>,
    slots: Semaphore,
}

impl Admission {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, slots: Semaphore::new(MAX_CONCURRENT) }
    }
}

#[tonic::async_trait]
impl admission_server::Admission for Admission {
    async fn join(
        &self,
        request: Request<cluster::JoinRequest>,
    ) -> Result<Response<cluster::JoinResponse>, Status> {
        let request = request.into_inner();
        let (name, address) = (request.name.clone(), request.address.clone());
        let response = match self.admit(request).await {
            Ok(response) => {
                tracing::info!(name, address, id = response.id, "a host was admitted");
                response
            }
            Err(failure) => {
                tracing::warn!(name = %name.escape_debug(), address = %address.escape_debug(), error = %failure, "a host was not admitted");
                cluster::JoinResponse {
                    refused: Some((&failure).into()),
                    ..cluster::JoinResponse::default()
                }
            }
        };
        Ok(Response::new(response))
    }
}

impl Admission {
    async fn admit(&self, request: cluster::JoinRequest) -> Result<cluster::JoinResponse, Failure> {
        let secret = self.authenticate(&request).await?;
        let slot = self.slots.acquire().await;
        let _slot = slot.map_err(|error| internal(&error.to_string()))?;
        let node = self.shared.node()?;
        let state = node.read().await?;
        let trust = self.shared.trust().ok_or_else(not_initialised)?;
        let me = self.shared.identity().ok_or_else(not_initialised)?;
        // Sign a throwaway certificate for member 0, to verify that the host owns the key before the token is redeemed.
        let throwaway = sign(&trust, &state, &request, me.cluster, NodeId(0)).await?;
        let candidate = candidate(&request, &throwaway)?;
        let before = admitted_before(&node, &state, &request.name, secret.digest());
        let supported = LogVersion::from_wire(request.log_version);
        let admitted = match before.filter(|member| member.key == candidate.key) {
            Some(member) => member,
            None => self.redeem(&node, &state, &secret, candidate, supported).await?,
        };
        if !request.further_addresses.is_empty() {
            // Register the host's additional addresses on its behalf. It can do so itself only after the leader has
            // reached it, which may require one of those addresses.
            let further = request.further_addresses.clone();
            let action = Action::Advertise { member: admitted.id, further };
            if let Err(error) = node.propose(action, registration::author(&self.shared), None).await
            {
                tracing::warn!(member = %admitted.name, %error, "only the first cluster address of the new member is in use");
            }
        }
        let certificate = sign(&trust, &state, &request, me.cluster, admitted.id).await?;
        let directory = self.shared.directory.clone();
        blocking(move || respond(&directory.lock_keys()?, &state, &admitted, certificate)).await
    }

    /// Returns the request's token secret if this member knows the token, and otherwise fails after a delay.
    async fn authenticate(&self, request: &cluster::JoinRequest) -> Result<Secret, Failure> {
        let secret = Secret::from_text(&request.secret);
        if let Ok(secret) = &secret
            && self.check_token(&request.name, secret.digest()).is_ok()
        {
            return Ok(secret.clone());
        }
        tokio::time::sleep(REFUSAL_DELAY).await;
        let secret = secret.map_err(|error| token_invalid(&error.to_string()))?;
        self.check_token(&request.name, secret.digest()).map(|()| secret)
    }

    /// Checks that the token is valid, or has already admitted this host.
    fn check_token(&self, name: &str, digest: TokenDigest) -> Result<(), Failure> {
        let node = self.shared.node()?;
        let state = node.state();
        if admitted_before(&node, &state, name, digest).is_some() {
            return Ok(());
        }
        let token = state.tokens.iter().find(|token| token.digest == digest);
        validate_token(token, (self.shared.options.wall)()).map(drop)
    }

    /// Redeems the token and assigns the host its member ID.
    async fn redeem(
        &self,
        node: &Node,
        state: &Replicated,
        secret: &Secret,
        candidate: Member,
        supported: LogVersion,
    ) -> Result<Member, Failure> {
        let digest = secret.digest();
        let token = state.tokens.iter().find(|token| token.digest == digest);
        let role = validate_token(token, (self.shared.options.wall)())?;
        let member = Member { role, ..candidate };
        let action = Action::Admit { member: member.clone(), token: digest, supported };
        let author = Author::new(
            format!("token:{}", token.map_or("", |token| token.name.as_str())),
            self.shared.options.name.as_str(),
        );
        let proposed = node.propose(action, author, None).await?;
        match proposed.answer {
            Answer::Numbered(id) => Ok(Member { id, ..member }),
            _ => Err(internal("the cluster gave the new member no number")),
        }
    }
}

/// Builds the member entry from the request. The ID, role and join time are placeholders, because the host may not
/// choose them.
fn candidate(request: &cluster::JoinRequest, certificate: &[u8]) -> Result<Member, Failure> {
    let bad = |field: &str, description: String| {
        Failure::from(BadField { field: field.to_owned(), description })
    };
    let name: Name = request.name.parse().map_err(|error| bad("name", format!("{error}")))?;
    let mut addresses = std::iter::once(&request.address).chain(&request.further_addresses);
    if let Some(address) = addresses.find(|address| !is_host_and_port(address)) {
        let why = format!(
            "{} is not an address that members can reach: expected host:port",
            Quoted(address)
        );
        return Err(bad("address", why));
    }
    let key = key_digest(certificate).map_err(|error| bad("csr", error.to_string()))?;
    Ok(Member {
        id: NodeId(0),
        name,
        role: MemberRole::Host,
        address: request.address.clone(),
        key,
        joined: WallTime(0),
        incarnation: 0,
    })
}

fn is_host_and_port(address: &str) -> bool {
    let port = address.rsplit_once(':').filter(|(host, _)| !host.is_empty());
    port.is_some_and(|(_, port)| port.parse::<u16>().is_ok_and(|port| port != 0))
        && address.len() <= ADDRESS_LIMIT
        && address.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Returns the member entry from an earlier admission of this host whose response was lost. The host must present the
/// token that admitted that member, and the member must never have started, so that its ID cannot be used with two
/// stores.
fn admitted_before(
    node: &Node,
    state: &Replicated,
    name: &str,
    token: TokenDigest,
) -> Option<Member> {
    let member = state.members.by_name(&name.parse().ok()?)?;
    let is_it = member.incarnation == 0 && node.admitted_by(member.id) == Some(token);
    is_it.then(|| member.clone())
}

/// Issues a certificate for the requester's key, on a blocking thread.
async fn sign(
    trust: &Arc<Trust>,
    state: &Arc<Replicated>,
    request: &cluster::JoinRequest,
    cluster: ClusterId,
    node: NodeId,
) -> Result<Vec<u8>, Failure> {
    let (trust, state, csr) = (Arc::clone(trust), Arc::clone(state), request.csr.clone());
    blocking(move || {
        let ca = trust.ca(Root::Peer)?.ok_or_else(|| no_ca_keys(&state, "admit hosts"))?;
        trust.sign(&ca, &csr, cluster, node)
    })
    .await
}

/// Checks the token against this member's clock and returns the role that it grants. The state machine makes the final
/// decision, by the leader's clock.
fn validate_token(token: Option<&Token>, now: WallTime) -> Result<MemberRole, Failure> {
    let token = token.ok_or_else(|| token_invalid("it is unknown, used up or revoked"))?;
    if token.expires <= now {
        return Err(token_invalid("it has expired"));
    }
    let left = Duration::from_millis(token.expires.0 - now.0);
    match token.purpose {
        Purpose::Join(_) if left > MAX_JOIN_LIFETIME + CLOCK_MARGIN => {
            Err(token_invalid("it was created while a clock was ahead, or the clock is behind now"))
        }
        Purpose::Join(role) => Ok(role),
        Purpose::Api(_) => Err(token_invalid("it is for clients of the API")),
    }
}

fn respond(
    keys: &KeysLock,
    state: &Replicated,
    member: &Member,
    certificate: Vec<u8>,
) -> Result<cluster::JoinResponse, Failure> {
    let peer = JoinCas::for_role(member.role, keys, Root::Peer)?;
    let client = JoinCas::for_role(member.role, keys, Root::Client)?;
    let node = |member: &Member| cluster::Node {
        id: member.id.0,
        address: member.address.clone(),
        name: member.name.to_string(),
    };
    Ok(cluster::JoinResponse {
        cluster_id: state.cluster.0.to_vec().into(),
        id: member.id.0,
        role: member_role_number(member.role),
        certificate: certificate.into(),
        peer_ca: peer.established.certificate,
        client_ca: client.established.certificate,
        peer_ca_key: peer.established.key,
        client_ca_key: client.established.key,
        further_peer_cas: peer.further,
        further_client_cas: client.further,
        members: state.members.iter().map(node).collect(),
        refused: None,
    })
}

fn internal(why: &str) -> Failure {
    Failure::new(ErrorReason::Internal, format!("an admission failed: {why}: please report it"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(purpose: Purpose, expires: u64) -> Token {
        Token {
            digest: TokenDigest([1; 32]),
            name: "t".into(),
            purpose,
            issued: None,
            expires: WallTime(expires),
            scope: bridge_model::replicated::Scope::default(),
        }
    }

    #[test]
    fn only_an_unexpired_join_token_grants_a_role() {
        let join = token(Purpose::Join(MemberRole::Witness), 100);
        let api = token(Purpose::Api(bridge_model::replicated::ApiRole::Admin), 100);

        assert_eq!(validate_token(Some(&join), WallTime(99)), Ok(MemberRole::Witness));
        for (token, now, why) in [
            (None, 0, "unknown"),
            (Some(&join), 100, "expired"),
            (Some(&api), 0, "for clients of the API"),
        ] {
            let refused = validate_token(token, WallTime(now)).unwrap_err();
            assert_eq!(refused.reason, ErrorReason::TokenInvalid);
            assert!(refused.message.contains(why), "{refused}");
        }
    }

    #[test]
    fn missing_ca_keys_error_refers_to_other_members() {
        let state = Replicated::default();

        assert!(no_ca_keys(&state, "admit hosts").message.contains("to admit hosts: ask"));
    }
}
