//! Cluster administration: implements the `GatewayCluster` methods of the same names.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{
    Action, ApiRole, Author, MemberRole, Members, NodeId, Purpose, Replicated, RotationPhase,
    Scope, Token, WallTime,
};
use bridge_model::types::Name;
use cluster_raft::node::Node;
use cluster_security::hexadecimal;
use cluster_security::identity::{ClientIdentity, MemberIdentity, check_client_name};
use cluster_security::pki::{self, Root};
use cluster_security::token::{ADDRESS_LIMIT, ApiToken, JoinToken};
use nix::ifaddrs::getifaddrs;
use proto::failure::{BadField, Failure};
use proto::v1::create_token_request::Purpose as Asked;
use proto::v1::{self, ErrorReason};
use tokio::sync::{mpsc, oneshot};

use super::{registration, voter_advice};
use crate::host::failures::{blocking, no_ca_keys, not_initialised};
use crate::host::keys::{self, Trust};
use crate::host::request::SupervisorRequest;
use crate::host::state::{Shared, others};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(60 * 60);
const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The minimum, maximum and default lifetime of a credential.
struct LifetimeRange {
    min: Duration,
    max: Duration,
    default: Duration,
}

/// The longest lifetime of a join token.
pub(super) const MAX_JOIN_LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);

const JOIN_LIFETIME: LifetimeRange =
    LifetimeRange { min: Duration::from_secs(1), max: MAX_JOIN_LIFETIME, default: HOUR };
const API_LIFETIME: LifetimeRange = LifetimeRange {
    min: Duration::from_secs(1),
    max: Duration::from_secs(3650 * 24 * 60 * 60),
    default: YEAR,
};
const CERTIFICATE_LIFETIME: LifetimeRange =
    LifetimeRange { min: MINUTE, max: Duration::from_secs(3650 * 24 * 60 * 60), default: YEAR };

/// The cluster port used in all examples.
const EXAMPLE_PORT: u16 = 7400;

/// Interval at which a removal polls whether the member still votes.
const VOTERS_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// See `GatewayCluster.InitCluster`.
pub(crate) async fn init(
    shared: &Arc<Shared>,
    requests: &mpsc::Sender<SupervisorRequest>,
) -> Result<v1::InitClusterResponse, Failure> {
    let address = shared.address().ok_or_else(no_peer_address)?;
    let node = shared.node()?;
    let me = shared.identity().ok_or_else(not_initialised)?;
    let already = shared.trust().is_some();
    if !already {
        let (directory, wall) = (shared.directory.clone(), shared.options.wall.clone());
        let identity = MemberIdentity { cluster: me.cluster, node: me.node };
        blocking(move || keys::bootstrap(&directory.lock_keys()?, identity, &wall)).await?;
        let (reply, done) = oneshot::channel();
        let stopping = || Failure::new(ErrorReason::Stopping, "this host is stopping");
        requests.send(SupervisorRequest::Initialised(reply)).await.map_err(|_| stopping())?;
        done.await
            .map_err(|_| stopping())?
            .map_err(|error| Failure::new(ErrorReason::NoPeerAddress, error.to_string()))?;
    }
    let state = node.read().await?;
    if let Some(member) = registration::amended(shared, &state, me.node) {
        node.propose(Action::Amend(member), registration::author(shared), None).await?;
    }
    Ok(v1::InitClusterResponse { cluster_id: me.cluster.to_string(), address, already })
}

/// See `GatewayCluster.CreateToken`.
pub(crate) async fn create_token(
    shared: &Arc<Shared>,
    author: Author,
    request: v1::CreateTokenRequest,
) -> Result<v1::CreateTokenResponse, Failure> {
    let trust = shared.trust().ok_or_else(not_initialised)?;
    let (purpose, range) = match request.purpose {
        Some(Asked::Join(role)) => {
            (Purpose::Join(proto::replicated::member_role("join", role)?), JOIN_LIFETIME)
        }
        Some(Asked::Api(role)) => {
            (Purpose::Api(proto::replicated::api_role("api", role)?), API_LIFETIME)
        }
        None => return Err(bad("purpose", "expected join or api".to_owned())),
    };
    let role = if let Purpose::Api(role) = purpose { Some(role) } else { None };
    let scope = checked_scope(request.scope.as_ref(), role)?;
    let lifetime = checked_lifetime(request.lifetime, &range)?;
    let name = match request.name.as_str() {
        "" => format!("token-{}", hexadecimal(&rand::random::<[u8; 4]>())),
        name => client_name(name)?,
    };
    let (digest, text) = match purpose {
        Purpose::Join(_) => {
            let state = shared.state();
            let (addresses, ca) = (join_addresses(shared, &state), pin(&trust, &state)?);
            let token = JoinToken::generate(addresses, ca).map_err(|error| {
                Failure::new(ErrorReason::NoPeerAddress, format!("cannot create a token: {error}"))
            })?;
            (token.secret.digest(), token.text())
        }
        Purpose::Api(_) => {
            let token = ApiToken::generate();
            (token.secret.digest(), token.text())
        }
    };
    let now = (shared.options.wall)();
    let (issued, expires) = (Some(now), later(now, lifetime));
    let token = Token { digest, name: name.clone(), purpose, issued, expires, scope };
    mint(shared, author, token).await?;
    Ok(v1::CreateTokenResponse {
        token: text.to_string(),
        name,
        expire_time: Some(proto::replicated::timestamp(expires)),
    })
}

/// Returns the fingerprint of the CA that a join token pins: the one that members present, or are about to present.
fn pin(trust: &Trust, state: &Replicated) -> Result<[u8; 32], Failure> {
    match &state.ca_state.rotation {
        Some(rotation) if rotation.phase > RotationPhase::Trust => {
            Ok(pki::fingerprint(&rotation.peer.certificate))
        }
        _ => trust
            .trusted(Root::Peer)
            .first()
            .map(|ca| pki::fingerprint(ca))
            .ok_or_else(not_initialised),
    }
}

/// Validates a client name. Tokens and certificates share the same rules.
fn client_name(name: &str) -> Result<String, Failure> {
    check_client_name(name).map_err(|error| bad("name", error.to_string()))?;
    Ok(name.to_owned())
}

/// Validates the scope of a new credential. `role` is `None` for a join token.
fn checked_scope(
    asked: Option<&v1::CredentialScope>,
    role: Option<ApiRole>,
) -> Result<Scope, Failure> {
    let scope = proto::replicated::scope("scope", asked)?;
    if role.map_or(scope.is_empty(), |role| scope.suits(role)) {
        return Ok(scope);
    }
    Err(bad("scope", "only the role provisioner can have an owner or limits".to_owned()))
}

async fn mint(shared: &Shared, author: Author, token: Token) -> Result<(), Failure> {
    let (node, expires) = (shared.node()?, token.expires);
    node.propose(Action::Mint(token), author, None).await.map(drop).map_err(|failure| {
        if failure.reason != ErrorReason::TokenInvalid {
            return failure;
        }
        let message = format!(
            "the token would expire at {}, and the cluster's log has already passed that time: a clock is or \
             was wrong. See `sluice cluster status` and docs/operate/recovery.md#clocks, or give a longer --lifetime",
            cluster_security::format_time(expires)
        );
        Failure { message, ..failure }
    })
}

/// Returns the addresses that a joining host can contact: this member's first, then those of other members that can
/// admit it.
fn join_addresses(shared: &Shared, state: &Replicated) -> Vec<String> {
    let me = shared.identity().map_or(NodeId(0), |identity| identity.node);
    let mut addresses = shared.addresses();
    let holders = others(state, me).filter(|member| member.role != MemberRole::Host);
    addresses.extend(holders.flat_map(|member| state.addresses_of(member)).cloned());
    addresses.truncate(ADDRESS_LIMIT);
    addresses
}

/// See `GatewayCluster.RemoveMember`.
pub(crate) async fn remove(
    shared: &Arc<Shared>,
    author: Author,
    name: &Name,
) -> Result<v1::RemoveMemberResponse, Failure> {
    let node = shared.node()?;
    let state = node.read().await?;
    let member = state.members.by_name(name).ok_or_else(|| no_such_member(name))?.clone();
    let status = node.status();
    // Transfer leadership first, or the cluster would have no leader until an election completes.
    if status.leader == Some(member.id) && status.voters.len() > 1 {
        node.transfer(None).await?;
    }
    let proposed = node.propose(Action::Expel(member.id), author, None).await?;
    // A host that removes itself gets no further updates, so derive the remaining members from the earlier state.
    let others = state.members.iter().filter(|other| other.id != member.id);
    let others = Members::new(others.cloned(), []);
    let mut remaining = voter_advice::after_removal(&others, &others.voters(Some(proposed.leader)));
    let is_here = status.node == member.id;
    let still_votes = !is_here && !wait_until_non_voter(shared, &node, member.id).await;
    remaining.insert(
        0,
        format!(
            "{name} is no longer a member: its certificate is refused, and its number {} is never \
             reused. Until it is stopped or joins again, it forwards no VLAN that needs a lease, \
             and forwards everything else according to the last site that it knew",
            member.id
        ),
    );
    if still_votes {
        remaining.push(format!(
            "{name} still votes: leave it running until `sluice cluster status` says otherwise"
        ));
    }
    Ok(v1::RemoveMemberResponse { notes: remaining })
}

/// Waits until the removed member has left the voter set. Switching it off earlier could cost the majority. Returns
/// false on timeout.
async fn wait_until_non_voter(shared: &Shared, node: &Node, removed: NodeId) -> bool {
    let deadline = tokio::time::Instant::now() + shared.options.timing.request_timeout;
    while node.status().voters.contains(&removed) {
        if tokio::time::Instant::now() >= deadline {
            return false;
        }
        tokio::time::sleep(VOTERS_POLL_INTERVAL).await;
    }
    true
}

/// See `GatewayCluster.TransferLeader`.
pub(crate) async fn transfer(shared: &Arc<Shared>, to: Option<&Name>) -> Result<Name, Failure> {
    let node = shared.node()?;
    let state = node.state();
    let to = match to {
        None => None,
        Some(name) => Some(state.members.by_name(name).ok_or_else(|| no_such_member(name))?.id),
    };
    let leader = node.transfer(to).await?;
    let member = node.state().members.get(leader).map(|member| member.name.clone());
    member.ok_or_else(|| {
        Failure::new(
            ErrorReason::NoLeader,
            format!("member {leader} is the leader but has left the cluster"),
        )
    })
}

/// See `GatewayCluster.HashState`.
pub(crate) async fn hash(shared: &Arc<Shared>) -> Result<v1::HashStateResponse, Failure> {
    let node = shared.node()?;
    let (index, hashes) = node.hashes().await?;
    let state = node.state();
    let mut named: BTreeMap<String, v1::hash_state_response::Hash> = BTreeMap::new();
    for (id, hash) in &hashes {
        let member = state
            .members
            .get(*id)
            .map_or_else(|| format!("member {id}"), |member| member.name.to_string());
        let (sha256, error) = match hash {
            Ok(digest) => (hexadecimal(digest), String::new()),
            Err(why) => (String::new(), why.clone()),
        };
        named.insert(member.clone(), v1::hash_state_response::Hash { member, sha256, error });
    }
    let distinct: BTreeSet<_> = hashes.values().filter_map(|hash| hash.as_ref().ok()).collect();
    Ok(v1::HashStateResponse {
        index,
        hashes: named.into_values().collect(),
        equal: distinct.len() <= 1,
    })
}

/// See `GatewayCluster.IssueCertificate`.
pub(crate) async fn issue_certificate(
    shared: &Arc<Shared>,
    request: v1::IssueCertificateRequest,
) -> Result<v1::IssueCertificateResponse, Failure> {
    let trust: Arc<Trust> = shared.trust().ok_or_else(not_initialised)?;
    let me = shared.identity().ok_or_else(not_initialised)?;
    let role = proto::replicated::api_role("role", request.role)?;
    let lifetime = checked_lifetime(request.lifetime, &CERTIFICATE_LIFETIME)?;
    let (name, scope) =
        (client_name(&request.name)?, checked_scope(request.scope.as_ref(), Some(role))?);
    let identity = ClientIdentity { cluster: me.cluster, name, role, scope };
    let (state, now) = (shared.state(), (shared.options.wall)());
    blocking(move || {
        let ca = trust.ca(Root::Client)?.ok_or_else(|| no_ca_keys(&state, "issue certificates"))?;
        let issued = ca.issue_client(&identity, lifetime, now).map_err(|error| {
            Failure::new(ErrorReason::Internal, format!("cannot issue the certificate: {error}"))
        })?;
        Ok(v1::IssueCertificateResponse {
            certificate: pki::certificate_pem(&issued.certificate),
            key: issued.key.pem().to_string(),
            ca: trust.client_bundle(),
        })
    })
    .await
}

/// Returns the current voters, and advice on them for this newly joined member.
pub(crate) fn voters_and_notes(shared: &Shared, me: NodeId) -> (BTreeSet<NodeId>, Vec<String>) {
    let status = shared.status();
    let state = shared.state();
    let notes = voter_advice::after_join(&state.members, &status.voters, me);
    (status.voters, notes)
}

/// Returns the failure for a node file without a cluster address.
pub(crate) fn no_peer_address() -> Failure {
    let address = own_address().map(|ip| SocketAddr::new(ip, EXAMPLE_PORT).to_string());
    let address = address.unwrap_or_else(|| format!("ADDRESS:{EXAMPLE_PORT}"));
    let message = format!(
        "the node file does not say where members reach this host: add the section `[cluster]` \
         with `listen = \"{address}\"` to it, or another address that they can reach, and restart"
    );
    Failure::new(ErrorReason::NoPeerAddress, message)
}

/// Returns a local IP address to suggest as the cluster address.
fn own_address() -> Option<IpAddr> {
    let addresses = getifaddrs().ok()?.filter_map(|interface| {
        let address = interface.address?;
        let v4 = address.as_sockaddr_in().map(|v4| IpAddr::V4(v4.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|v6| IpAddr::V6(v6.ip())))
    });
    let is_local = |ip: &IpAddr| match ip {
        IpAddr::V4(v4) => v4.is_loopback() || v4.is_link_local(),
        IpAddr::V6(v6) => v6.is_loopback() || v6.is_unicast_link_local(),
    };
    addresses.filter(|ip| !is_local(ip)).min_by_key(IpAddr::is_ipv6)
}

fn no_such_member(name: &Name) -> Failure {
    let message = format!("there is no member {name}: see `sluice cluster status`");
    Failure::new(ErrorReason::ResourceNotFound, message).with("member", name)
}

fn bad(field: &str, description: String) -> Failure {
    BadField { field: field.to_owned(), description }.into()
}

fn checked_lifetime(
    asked: Option<pbjson_types::Duration>,
    range: &LifetimeRange,
) -> Result<Duration, Failure> {
    let Some(asked) = asked else { return Ok(range.default) };
    let seconds = u64::try_from(asked.seconds).ok();
    let nanos = u32::try_from(asked.nanos).ok().filter(|nanos| *nanos < 1_000_000_000);
    let lifetime = seconds.zip(nanos).map(|(seconds, nanos)| Duration::new(seconds, nanos));
    lifetime.filter(|lifetime| (range.min..=range.max).contains(lifetime)).ok_or_else(|| {
        let description = format!(
            "{} s: expected {} s to {} s",
            asked.seconds,
            range.min.as_secs(),
            range.max.as_secs()
        );
        bad("lifetime", description)
    })
}

fn later(WallTime(now): WallTime, by: Duration) -> WallTime {
    WallTime(now.saturating_add(u64::try_from(by.as_millis()).unwrap_or(u64::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proto_duration(seconds: i64, nanos: i32) -> pbjson_types::Duration {
        pbjson_types::Duration { seconds, nanos }
    }

    #[test]
    fn join_token_lifetime_must_be_between_one_second_and_one_day() {
        assert_eq!(checked_lifetime(None, &JOIN_LIFETIME), Ok(HOUR));
        assert_eq!(
            checked_lifetime(Some(proto_duration(1, 0)), &JOIN_LIFETIME),
            Ok(Duration::from_secs(1))
        );
        assert_eq!(
            checked_lifetime(Some(proto_duration(86_400, 0)), &JOIN_LIFETIME),
            Ok(24 * HOUR)
        );
        for wrong in [
            proto_duration(0, 999_999_999),
            proto_duration(86_400, 1),
            proto_duration(-1, 0),
            proto_duration(1, -1),
        ] {
            let refused = checked_lifetime(Some(wrong), &JOIN_LIFETIME).unwrap_err();
            assert_eq!(refused.reason, ErrorReason::FieldInvalid, "{wrong:?}");
        }
    }

    #[test]
    fn suggested_listen_address_is_valid() {
        let message = no_peer_address().message;
        let proposed = message.split('"').nth(1).unwrap();

        // A machine without a network has no address to suggest.
        let address = proposed.parse().unwrap_or(SocketAddr::from(([192, 0, 2, 1], EXAMPLE_PORT)));
        assert!(!address.ip().is_unspecified() && !address.ip().is_loopback(), "{message}");
        assert_eq!(address.port(), EXAMPLE_PORT, "{message}");
    }

    #[test]
    fn reserved_and_malformed_client_names_are_refused() {
        assert_eq!(client_name("robot-1@site.example"), Ok("robot-1@site.example".to_owned()));
        for wrong in ["", "local:0", "member:gw-a", "two words", "a/b", &"x".repeat(64)] {
            let refused = client_name(wrong).unwrap_err();
            assert_eq!(refused.fields[0].field, "name", "{wrong}");
        }
    }
}
