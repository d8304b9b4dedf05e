//! Renews this host's member certificate and API server certificate before they expire.
//!
//! A host that holds the CA keys renews its own certificates. Any other host asks a member that holds them, which
//! issues only for the requester's key in the replicated member list. The key stays the same, so that list does not
//! change.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::NodeId;
use bridge_model::text::Readable;
use cluster_raft::store::Identity;
use cluster_raft::transport::{Callee, Lane, Transport};
use cluster_security::identity::key_digest;
use cluster_security::pki::Root;
use proto::cluster::{
    self, AdminRequest, AdminResponse, admin_request, peer_request, peer_response,
};
use proto::failure::Failure;
use proto::v1::ErrorReason;

use super::reminders::Reminders;
use super::{api_server, inventory};
use crate::host::failures::{blocking, no_ca_keys, not_initialised};
use crate::host::keys::Trust;
use crate::host::state::{Shared, others};

/// Interval between certificate checks. They are also checked after each step of the clock.
const INTERVAL: Duration = Duration::from_secs(60);

/// Initial and maximum backoff after a failed renewal.
const BACKOFF: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(60 * 60));

/// Timeout for another member to issue a certificate.
const ISSUE_TIMEOUT: Duration = Duration::from_secs(10);

/// Renews certificates as they become due, for as long as this node runs.
pub(crate) async fn run(shared: Arc<Shared>, me: Identity, transport: Arc<dyn Transport>) {
    let mut pause = BACKOFF.0;
    let mut reminders = Reminders::new((shared.options.wall)());
    loop {
        let steps = shared.time.steps();
        let member = renew_member(&shared, me, &*transport).await;
        let server = renew_server(&shared).await;
        let wait = match member.and(server) {
            Ok(()) => {
                pause = BACKOFF.0;
                INTERVAL
            }
            Err(failure) => {
                tracing::warn!(error = %failure, retry_in = %Readable(pause), "cannot renew a certificate that is due");
                let wait = pause;
                pause = (pause * 2).min(BACKOFF.1);
                wait
            }
        };
        let (now, warnings) = ((shared.options.wall)(), inventory::expiring(&shared));
        for line in reminders.due(now, warnings, &shared.state().tokens) {
            tracing::warn!("{line}");
        }
        if tokio::time::timeout(wait, shared.time.stepped_since(steps)).await.is_ok() {
            pause = BACKOFF.0;
        }
    }
}

async fn renew_member(
    shared: &Arc<Shared>,
    me: Identity,
    transport: &dyn Transport,
) -> Result<(), Failure> {
    if shared.trust().is_some_and(|trust| trust.renewal_due()) {
        reissue(shared, me, transport).await?;
    }
    Ok(())
}

/// Gets this member a new certificate from the issuing CA.
pub(crate) async fn reissue(
    shared: &Shared,
    me: Identity,
    transport: &dyn Transport,
) -> Result<(), Failure> {
    let trust = shared.trust().ok_or_else(not_initialised)?;
    let directory = shared.directory.clone();
    let (own, at) = (trust.clone(), directory.clone());
    let unsigned = blocking(move || {
        // Hold the lock from reading the CA until saving, so that a rotation cannot intervene.
        let keys = at.lock_keys()?;
        let request = own.signing_request()?;
        let Some(ca) = own.ca(Root::Peer)? else { return Ok(Some(request)) };
        own.renew(&keys, own.sign(&ca, &request, me.cluster, me.node)?).map(|()| None)
    });
    if let Some(request) = unsigned.await? {
        let step = admin_request::Step::Renew(request.into());
        let issued =
            |answer: AdminResponse| Some(answer.certificate.to_vec()).filter(|der| !der.is_empty());
        let certificate = request_from_ca_holders(shared, me, transport, step, issued).await?;
        blocking(move || trust.renew(&directory.lock_keys()?, certificate)).await?;
    }
    tracing::info!("the certificate of this member was renewed");
    Ok(())
}

async fn renew_server(shared: &Arc<Shared>) -> Result<(), Failure> {
    let address = shared.remote_api.lock().address;
    if let Some(address) = address {
        let shared = shared.clone();
        if blocking(move || api_server::renew_server(&shared, address)).await? {
            tracing::info!("the certificate of the API server was renewed");
        }
    }
    Ok(())
}

/// Sends the request to each gateway and witness in turn, until `usable` accepts a response.
pub(crate) async fn request_from_ca_holders<T>(
    shared: &Shared,
    me: Identity,
    transport: &dyn Transport,
    step: admin_request::Step,
    usable: impl Fn(AdminResponse) -> Option<T>,
) -> Result<T, Failure> {
    let state = shared.node()?.state();
    let mut why = "no other member is known".to_owned();
    for member in others(&state, me.node) {
        if !member.role.may_vote() || member.address.is_empty() {
            continue;
        }
        let to = Callee { node: member.id, address: member.address.clone(), lane: Lane::Bulk };
        let step = Some(step.clone());
        let request = cluster::PeerRequest {
            cluster_id: me.cluster.0.to_vec().into(),
            from: me.node.0,
            to: member.id.0,
            message: Some(peer_request::Message::Admin(AdminRequest { step })),
        };
        let answer = transport.call(&to, request, ISSUE_TIMEOUT).await;
        why = match answer.map(|answer| answer.message) {
            Ok(Some(peer_response::Message::Admin(answer))) => match &answer.refused {
                None => match usable(answer) {
                    Some(found) => return Ok(found),
                    None => format!("{} gave an answer that cannot be used", member.name),
                },
                Some(refused) => format!("{}: {}", member.name, refused.message),
            },
            Ok(Some(peer_response::Message::Error(error))) => {
                format!("{}: {}", member.name, error.message)
            }
            Ok(_) => format!("{} gave an invalid answer", member.name),
            Err(error) => error.to_string(),
        };
    }
    Err(Failure::new(ErrorReason::MemberUnreachable, why))
}

/// Issues a certificate to the authenticated member `from`, only for its key in the member list.
pub(crate) async fn issue(
    shared: &Arc<Shared>,
    from: NodeId,
    csr: Vec<u8>,
) -> Result<Vec<u8>, Failure> {
    let trust: Arc<Trust> = shared.trust().ok_or_else(not_initialised)?;
    let me = shared.identity().ok_or_else(not_initialised)?;
    let state = shared.node()?.state();
    blocking(move || {
        let ca =
            trust.ca(Root::Peer)?.ok_or_else(|| no_ca_keys(&state, "renew certificates"))?;
        let certificate = trust.sign(&ca, &csr, me.cluster, from)?;
        let member = state.members.get(from);
        let asked = key_digest(&certificate).ok();
        if member.is_none_or(|member| Some(member.key) != asked) {
            let message = format!(
                "member {from} requested a certificate for a key that is not its key in the member list"
            );
            return Err(Failure::new(ErrorReason::Unauthenticated, message));
        }
        tracing::info!(member = %from, "the certificate of a member was renewed");
        Ok(certificate)
    })
    .await
}
