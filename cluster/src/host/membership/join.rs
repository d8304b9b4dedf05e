//! Joins this host to another cluster.
//!
//! The new store and keys are staged next to the current ones and swapped in atomically ([`crate::host::directory`]).
//! Whatever fails in between, this host is a complete member of either its old cluster or the new one.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{ClusterId, MemberRole, NodeId};
use bridge_model::site;
use bridge_model::topology::Topology;
use cluster_raft::store::{Execution, Identity, Store};
use cluster_security::files::KeyDirectory;
use cluster_security::identity::MemberIdentity;
use cluster_security::tls;
use cluster_security::token::JoinToken;
use proto::cluster::admission_client::AdmissionClient;
use proto::cluster::{JoinRequest, JoinResponse};
use proto::failure::Failure;
use proto::v1::{self, ErrorReason};
use rustls::ClientConfig;
use tokio::sync::{mpsc, oneshot};

use super::admin::{no_peer_address, voters_and_notes};
use crate::host::SILENCE;
use crate::host::failures::{blocking, token_invalid};
use crate::host::keys;
use crate::host::request::SupervisorRequest;
use crate::host::state::{Shared, others};
use crate::transport::client;

/// Timeout for a member to admit this host, which involves a log commit.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(15);

/// Timeout for the new cluster to bring this host up to date.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(20);

/// Timeout for an eligible host to become a voter.
const VOTE_TIMEOUT: Duration = Duration::from_secs(10);

/// See `GatewayCluster.JoinCluster`.
pub(crate) async fn join(
    shared: &Arc<Shared>,
    requests: &mpsc::Sender<SupervisorRequest>,
    request: v1::JoinClusterRequest,
) -> Result<v1::JoinClusterResponse, Failure> {
    let address = shared.address().ok_or_else(no_peer_address)?;
    let token =
        JoinToken::from_text(&request.token).map_err(|error| token_invalid(&error.to_string()))?;
    let _one_at_a_time = shared.joining.lock().await;
    let scope = may_leave(shared, request.discard_site)?;
    let asked = match request.address.as_str() {
        "" => token.addresses.clone(),
        address => vec![address.to_owned()],
    };
    let config = match &scope {
        JoinScope::Any => tls::joiner(token.ca),
        JoinScope::Rejoin { cluster, .. } => tls::rejoiner(token.ca, *cluster),
    };
    let config = config
        .map_err(|error| Failure::new(ErrorReason::Internal, format!("cannot use TLS: {error}")))?;

    let staging = shared.directory.joining();
    let files = KeyDirectory::new(staging.tls());
    let csr = blocking({
        let (directory, staging) = (shared.directory.clone(), staging.clone());
        move || {
            let _keys = directory.lock_keys()?;
            staging.open()?;
            let key = files.member_key().map_err(|error| storage(&error))?;
            key.signing_request().map_err(|error| storage(&error))
        }
    })
    .await?;
    let message = JoinRequest {
        secret: token.secret.text().to_string(),
        name: shared.options.name.to_string(),
        address,
        further_addresses: shared.addresses().into_iter().skip(1).collect(),
        csr: csr.into(),
        log_version: proto::replicated::VERSION,
    };
    let response = request_admission(&asked, &config, &message).await.inspect_err(|failure| {
        // Discard the staged key only after a definite refusal. Otherwise the host may have been admitted, and the next
        // attempt needs the same key.
        if matches!(failure.reason, ErrorReason::TokenInvalid | ErrorReason::MemberExists) {
            staging.discard();
        }
    });
    let response = response.map_err(|failure| scope.explain(failure))?;
    let identity = stage(shared, response).await?;
    keep_site(shared).await?;
    switch(requests).await?;
    wait_until_joined(shared, identity).await
}

/// The clusters that a host may join.
enum JoinScope {
    /// Any cluster.
    Any,
    /// Only the host's own cluster. The host is cut off, perhaps because the others refuse its certificate, so it
    /// cannot learn that it was removed. Being admitted under its name proves the removal.
    Rejoin { cluster: ClusterId, still_a_member: Failure },
}

impl JoinScope {
    fn explain(self, failure: Failure) -> Failure {
        match (self, failure.reason) {
            (Self::Rejoin { still_a_member, .. }, ErrorReason::MemberExists) => still_a_member,
            (Self::Rejoin { still_a_member, .. }, ErrorReason::MemberUnreachable) => {
                let message = format!("{still_a_member}. If you have already done that: {failure}");
                Failure { message, ..still_a_member }
            }
            _ => failure,
        }
    }
}

/// Checks that this host may leave its current cluster and site.
fn may_leave(shared: &Shared, discard_site: bool) -> Result<JoinScope, Failure> {
    let state = shared.state();
    let me = shared.identity().map_or(NodeId(0), |identity| identity.node);
    let companions: Vec<_> = others(&state, me).map(|member| member.name.to_string()).collect();
    if shared.is_removed() || companions.is_empty() {
        return permit_discard(&shared.running_site(), discard_site).map(|()| JoinScope::Any);
    }
    let message = format!(
        "this host belongs to the cluster {} with {}: remove it there first (sluice cluster remove {})",
        state.cluster,
        companions.join(", "),
        shared.options.name
    );
    let still_a_member = Failure::new(ErrorReason::AlreadyAMember, message);
    if others(&state, me)
        .filter_map(|other| shared.report_of(other))
        .any(|heard| heard.age < SILENCE)
    {
        return Err(still_a_member);
    }
    Ok(JoinScope::Rejoin { cluster: state.cluster, still_a_member })
}

fn permit_discard(site: &Topology, discard_site: bool) -> Result<(), Failure> {
    if discard_site || *site == Topology::default() {
        return Ok(());
    }
    let count = site.all_objects().len();
    let message = format!(
        "this host has a site of {count} objects, which the cluster's site would replace: save it \
         (sluice export), then retry with --discard-site"
    );
    Err(Failure::new(ErrorReason::SiteNotEmpty, message).with("objects", &count))
}

/// Tries each address in turn, until a member admits this host or definitely refuses it.
async fn request_admission(
    addresses: &[String],
    config: &Arc<ClientConfig>,
    message: &JoinRequest,
) -> Result<JoinResponse, Failure> {
    let mut silent = Vec::new();
    let mut last_refusal = None;
    for address in addresses {
        match request_admission_at(address, config.clone(), message.clone()).await {
            Ok(response) => match response.refused {
                None => return Ok(response),
                Some(refused) => {
                    let failure = proto::replicated::failure(&refused);
                    // Try the next address only if the refusal is specific to this member: another one may have the CA
                    // keys or know the leader.
                    if !may_differ_elsewhere(failure.reason) {
                        return Err(failure);
                    }
                    last_refusal = Some(failure);
                }
            },
            Err(why) => silent.push(format!("{address}: {why}")),
        }
    }
    Err(last_refusal.unwrap_or_else(|| {
        let reasons = silent.join("; ");
        let message = if silent.iter().any(|why| why.ends_with(tls::COMPARE_CLOCKS)) {
            format!("no member could be verified: {reasons}")
        } else {
            format!(
                "no member could be reached: {reasons}. Is the address right (--address), and is the port open?"
            )
        };
        Failure::new(ErrorReason::MemberUnreachable, message)
    }))
}

fn may_differ_elsewhere(reason: ErrorReason) -> bool {
    matches!(
        reason,
        ErrorReason::NoLeader
            | ErrorReason::StoreUnavailable
            | ErrorReason::NotInitialised
            | ErrorReason::OutcomeUnknown
            | ErrorReason::StorageFailed
    )
}

async fn request_admission_at(
    address: &str,
    config: Arc<ClientConfig>,
    message: JoinRequest,
) -> Result<JoinResponse, String> {
    let channel = client::channel(address, config)?;
    let mut client = AdmissionClient::new(channel);
    let answer = tokio::time::timeout(ADMISSION_TIMEOUT, client.join(message)).await;
    let answer = answer.map_err(|_| format!("no answer in {} s", ADMISSION_TIMEOUT.as_secs()))?;
    answer.map(tonic::Response::into_inner).map_err(|status| client::reason(&status))
}

/// Saves the received keys and creates the new store, both in the staging directory.
async fn stage(shared: &Arc<Shared>, response: JoinResponse) -> Result<Identity, Failure> {
    let cluster = response.cluster_id.as_ref().try_into().map(ClusterId);
    let cluster = cluster.map_err(|_| invalid_response("the identity of the cluster"))?;
    let identity = Identity { cluster, node: NodeId(response.id) };
    let certified = MemberIdentity::from_certificate(&response.certificate)
        .map_err(|error| invalid_response(&error.to_string()))?;
    if certified.identity != (MemberIdentity { cluster, node: identity.node }) {
        return Err(invalid_response("its certificate is for another identity"));
    }
    let directory = shared.directory.clone();
    blocking(move || {
        let (_keys, staging) = (directory.lock_keys()?, directory.joining());
        keys::save(&staging.tls(), response)?;
        let path = staging.fresh_store()?;
        let store = Store::open(&path, Execution::Inline).map_err(|error| storage(&error))?;
        store.set_identity(identity).map_err(|error| storage(&error))?;
        drop(store);
        Ok(staging.sync()?)
    })
    .await?;
    Ok(identity)
}

/// Saves the site that the join replaces, as a YAML file.
async fn keep_site(shared: &Arc<Shared>) -> Result<(), Failure> {
    let (state, site) = (shared.state(), shared.running_site());
    if *site == Topology::default() {
        return Ok(());
    }
    let (directory, now) = (shared.directory.clone(), (shared.options.wall)());
    blocking(move || {
        let text = site::to_yaml(&site);
        let path = directory.keep_site(&text, state.cluster, now)?;
        tracing::info!(path = %path.display(), "saved this host's old site before the cluster's site replaces it");
        Ok(())
    })
    .await
}

async fn switch(requests: &mpsc::Sender<SupervisorRequest>) -> Result<(), Failure> {
    let (reply, switched) = oneshot::channel();
    let stopping = || Failure::new(ErrorReason::Stopping, "this host is stopping");
    requests.send(SupervisorRequest::Switch(reply)).await.map_err(|_| stopping())?;
    let switched = switched.await.map_err(|_| stopping())?;
    switched.map_err(|why| Failure::new(ErrorReason::StorageFailed, why))
}

/// Waits until the cluster has brought this host up to date, and reports whether it votes.
async fn wait_until_joined(
    shared: &Arc<Shared>,
    identity: Identity,
) -> Result<v1::JoinClusterResponse, Failure> {
    let mut response = v1::JoinClusterResponse {
        cluster_id: identity.cluster.to_string(),
        id: identity.node.to_string(),
        ..v1::JoinClusterResponse::default()
    };
    let mut states = shared.follow();
    let caught_up = states.wait_for(|state| {
        state.cluster == identity.cluster && state.members.get(identity.node).is_some()
    });
    let caught_up = tokio::time::timeout(CATCH_UP_TIMEOUT, caught_up).await;
    let Ok(Ok(state)) = caught_up.map(|state| state.map(|state| state.clone())) else {
        response.notes.push(format!(
            "this host is a member, but no other member has reached it at {} within {} s: can they \
             reach that address (cluster.advertise), and is the port open?",
            shared.addresses().join(" or "),
            CATCH_UP_TIMEOUT.as_secs()
        ));
        return Ok(response);
    };
    let member = state.members.get(identity.node);
    let eligible = member.is_some_and(|member| member.role != MemberRole::Host);
    let until = tokio::time::Instant::now() + VOTE_TIMEOUT;
    loop {
        let (voters, notes) = voters_and_notes(shared, identity.node);
        response.voter = voters.contains(&identity.node);
        response.notes = notes;
        let should = shared.state().members.voters(shared.leader());
        let settled = response.voter || !eligible || !should.contains(&identity.node);
        if settled || tokio::time::Instant::now() >= until {
            return Ok(response);
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn invalid_response(what: &str) -> Failure {
    let message = format!("the member that admits this host gave an invalid answer: {what}");
    Failure::new(ErrorReason::Internal, message)
}

fn storage(error: &dyn std::fmt::Display) -> Failure {
    Failure::new(ErrorReason::StorageFailed, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joining_with_a_non_empty_site_requires_the_discard_site_flag() {
        let empty = Topology::default();
        let site = site::parse("t", "bridges:\n- name: web\n").unwrap();

        assert_eq!(permit_discard(&empty, false), Ok(()));
        assert_eq!(permit_discard(&site, true), Ok(()));
        let refused = permit_discard(&site, false).unwrap_err();
        assert_eq!(refused.reason, ErrorReason::SiteNotEmpty);
        assert!(refused.message.contains("--discard-site"), "{refused}");
    }
}
