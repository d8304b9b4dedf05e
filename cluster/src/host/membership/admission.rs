//! Admits hosts that present a token: the token is used up through the log, which also gives the host
//! its number; then its key is signed.
//!
//! Whoever asks is a stranger until the token is known, so nothing costly is done before that: it is
//! looked for in the state that this member has; no key is read, nothing signed, no other member asked.
//! And nobody waits for a place because of strangers: who has a token takes one, and only then.
//!
//! The answer may be lost on its way. Then the host asks again with the same token, which is used up by
//! then; the log still says for some time which token admitted which member.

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
use crate::host::failures::{blocking, elsewhere, not_initialised, token_invalid};
use crate::host::keys::{Handed, Trust};
use crate::host::state::Shared;

/// How many hosts with a token are admitted at once.
const AT_ONCE: usize = 4;

/// How long a stranger waits for its refusal, so that guessing is slow. Then it is looked once more: the
/// token may be so new that this member had not heard of it.
const PENALTY: Duration = Duration::from_millis(500);

/// How far ahead the clock that dated a join token may be.
const CLOCK_MARGIN: Duration = Duration::from_secs(60 * 60);

/// The longest address.
const ADDRESS_LIMIT: usize = 255;

/// The service.
#[derive(Debug)]
pub(crate) struct Admission {
    shared: Arc<Shared>,
    places: Semaphore,
}

impl Admission {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, places: Semaphore::new(AT_ONCE) }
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
        let secret = self.expect(&request).await?;
        let place = self.places.acquire().await;
        let _place = place.map_err(|error| internal(&error.to_string()))?;
        let node = self.shared.node()?;
        let state = node.read().await?;
        let trust = self.shared.trust().ok_or_else(not_initialised)?;
        let me = self.shared.identity().ok_or_else(not_initialised)?;
        // Signed for nobody: that shows whether the key is the host's own, before the token is used up.
        let nobody = sign(&trust, &state, &request, me.cluster, NodeId(0)).await?;
        let candidate = candidate(&request, &nobody)?;
        let before = admitted_before(&node, &state, &request.name, secret.digest());
        let supported = LogVersion::from_wire(request.log_version);
        let admitted = match before.filter(|member| member.key == candidate.key) {
            Some(member) => member,
            None => self.redeem(&node, &state, &secret, candidate, supported).await?,
        };
        if !request.further_addresses.is_empty() {
            // The host registers them too, but only after the leader has reached it, which may need one of them.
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

    /// The secret of a token that this member knows; a stranger has none.
    async fn expect(&self, request: &cluster::JoinRequest) -> Result<Secret, Failure> {
        let secret = Secret::from_text(&request.secret);
        if let Ok(secret) = &secret
            && self.knows(&request.name, secret.digest()).is_ok()
        {
            return Ok(secret.clone());
        }
        tokio::time::sleep(PENALTY).await;
        let secret = secret.map_err(|error| token_invalid(&error.to_string()))?;
        self.knows(&request.name, secret.digest()).map(|()| secret)
    }

    /// Whether a token is good, or was for this host.
    fn knows(&self, name: &str, digest: TokenDigest) -> Result<(), Failure> {
        let node = self.shared.node()?;
        let state = node.state();
        if admitted_before(&node, &state, name, digest).is_some() {
            return Ok(());
        }
        let token = state.tokens.iter().find(|token| token.digest == digest);
        judge(token, (self.shared.options.wall)()).map(drop)
    }

    /// Uses the token up, and gives the host its number.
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
        let role = judge(token, (self.shared.options.wall)())?;
        let member = Member { role, ..candidate };
        let action = Action::Admit { member: member.clone(), token: digest, supported };
        let author = Author {
            name: format!("token:{}", token.map_or("", |token| token.name.as_str())),
            origin: self.shared.options.name.to_string(),
        };
        let proposed = node.propose(action, author, None).await?;
        match proposed.answer {
            Answer::Numbered(id) => Ok(Member { id, ..member }),
            _ => Err(internal("the cluster gave the new member no number")),
        }
    }
}

/// What the host says of itself. Its number, role and time are not its own to choose.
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
        && address.bytes().all(|octet| octet.is_ascii_graphic())
}

/// The member that a host is already, because the answer to its first request was lost: it has the token
/// that admitted that member; and it has never begun, so it has no store that its number could be used
/// with twice.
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

/// A certificate for the key of whoever asks, made where nobody waits for it.
async fn sign(
    trust: &Arc<Trust>,
    state: &Arc<Replicated>,
    request: &cluster::JoinRequest,
    cluster: ClusterId,
    node: NodeId,
) -> Result<Vec<u8>, Failure> {
    let (trust, state, csr) = (Arc::clone(trust), Arc::clone(state), request.csr.clone());
    blocking(move || {
        let ca = trust.ca(Root::Peer)?.ok_or_else(|| elsewhere(&state, "admit hosts"))?;
        trust.sign(&ca, &csr, cluster, node)
    })
    .await
}

/// The role that the token gives, by this member's clock. The log decides by the leader's.
fn judge(token: Option<&Token>, now: WallTime) -> Result<MemberRole, Failure> {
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
    let peer = Handed::to(member.role, keys, Root::Peer)?;
    let client = Handed::to(member.role, keys, Root::Client)?;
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
            expires: WallTime(expires),
        }
    }

    #[test]
    fn only_a_join_token_that_has_not_expired_gives_a_role() {
        let join = token(Purpose::Join(MemberRole::Witness), 100);
        let api = token(Purpose::Api(bridge_model::replicated::ApiRole::Admin), 100);

        assert_eq!(judge(Some(&join), WallTime(99)), Ok(MemberRole::Witness));
        for (token, now, why) in [
            (None, 0, "unknown"),
            (Some(&join), 100, "expired"),
            (Some(&api), 0, "for clients of the API"),
        ] {
            let refused = judge(token, WallTime(now)).unwrap_err();
            assert_eq!(refused.reason, ErrorReason::TokenInvalid);
            assert!(refused.message.contains(why), "{refused}");
        }
    }

    #[test]
    fn who_holds_the_keys_is_named() {
        let state = Replicated::default();

        assert!(elsewhere(&state, "admit hosts").message.contains("to admit hosts: ask"));
    }
}
