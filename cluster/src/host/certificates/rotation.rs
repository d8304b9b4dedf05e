//! Carries out a CA rotation on this member. The replicated state decides the phase; this task updates the files and
//! listeners to match, and then confirms the phase in the log. Every step is idempotent, so a member that crashed or
//! was down resumes from the log.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{
    Action, Author, CaState, Refusal, Replacement, Replicated, Rotation, RotationPhase,
    RotationRefusal, RotationStep,
};
use cluster_raft::store::Identity;
use cluster_raft::transport::Transport;
use cluster_security::identity::{ca_id, issuer_id};
use cluster_security::pki::{Ca, PrivateKey, Root};
use proto::cluster::{AdminResponse, Blank, admin_request};
use proto::failure::Failure;
use proto::field::bad;
use proto::v1::rotate_ca_request::Step;
use proto::v1::{self, ErrorReason};

use super::{api_server, renewal};
use crate::host::Cluster;
use crate::host::failures::{blocking, no_ca_keys, not_initialised};
use crate::host::keys::Trust;
use crate::host::membership::registration;
use crate::host::state::Shared;
use crate::leases::Command;

/// Initial and maximum backoff after a failed attempt.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(10));

/// How long a request waits for all members before it responds with those that are still pending.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

impl Cluster {
    /// See `GatewayCredentials.RotateCa`.
    ///
    /// # Errors
    /// Fails as documented for `GatewayCredentials.RotateCa`.
    pub async fn rotate_ca(
        &self,
        author: Author,
        step: Step,
    ) -> Result<v1::RotateCaResponse, Failure> {
        let shared = self.shared.clone();
        self.run_on_runtime(async move {
            let step = match step {
                Step::Start => prepare(&shared).await?,
                Step::Finish => RotationStep::Finish,
                Step::Abort => RotationStep::Abort,
                Step::Unspecified => {
                    return Err(bad("step", &"expected start, finish or abort").into());
                }
            };
            let node = shared.node()?;
            let proposed = node.propose(Action::Rotate(Box::new(step.clone())), author, None).await;
            if let Err(failure) = proposed {
                // Discard the new keys only after a definite refusal. After any other failure the command may still be
                // committed and need them.
                if matches!(
                    failure.reason,
                    ErrorReason::RotationRefused | ErrorReason::UpgradeRequired
                ) {
                    discard(&shared, step).await?;
                }
                return Err(failure);
            }
            let mut states = node.follow();
            let settled = states.wait_for(|state| {
                state.rotation_progress().is_none_or(|progress| progress.waiting.is_empty())
            });
            drop(tokio::time::timeout(RESPONSE_TIMEOUT, settled).await);
            Ok(v1::RotateCaResponse { rotation: node.state().rotation_progress().map(Into::into) })
        })
        .await
    }
}

/// Generates the new CAs. Their keys are written to disk before the log refers to them.
async fn prepare(shared: &Arc<Shared>) -> Result<RotationStep, Failure> {
    let trust = shared.trust().ok_or_else(not_initialised)?;
    let state = shared.node()?.read().await?;
    if let Some(progress) = state.rotation_progress() {
        return Err((&Refusal::Rotation(RotationRefusal::InProgress(progress))).into());
    }
    let (directory, now) = (shared.directory.clone(), (shared.options.wall)());
    blocking(move || {
        let keys = directory.lock_keys()?;
        let replace = |root| -> Result<Replacement, Failure> {
            let old = trust.ca(root)?.ok_or_else(|| no_ca_keys(&state, "rotate the CAs"))?;
            let new = Ca::generate(root, state.cluster, now)?;
            keys.files.save_next_key(&new)?;
            let certificate = new.certificate().to_vec();
            Ok(Replacement { old: ca_id(old.certificate()), new: ca_id(&certificate), certificate })
        };
        Ok(RotationStep::Start { peer: replace(Root::Peer)?, client: replace(Root::Client)? })
    })
    .await
}

/// Deletes the keys of a rotation that the state machine refused.
async fn discard(shared: &Shared, step: RotationStep) -> Result<(), Failure> {
    let RotationStep::Start { peer, client } = step else { return Ok(()) };
    let directory = shared.directory.clone();
    blocking(move || {
        let keys = directory.lock_keys()?;
        keys.files.remove_next_key(Root::Peer, peer.new)?;
        Ok(keys.files.remove_next_key(Root::Client, client.new)?)
    })
    .await
}

/// The part of [`CaState`] that a member has to act on. Omits which members have completed the phase.
#[derive(Default, PartialEq, Eq)]
struct Target {
    phase: Option<(u64, RotationPhase)>,
    retired_count: usize,
}

impl Target {
    fn of(agreed: &CaState) -> Self {
        let phase = agreed.rotation.as_ref().map(|rotation| (rotation.id, rotation.phase));
        Self { phase, retired_count: agreed.retired.len() }
    }
}

/// Follows the rotations in the log, for as long as this node runs.
pub(crate) async fn run(shared: Arc<Shared>, me: Identity, transport: Arc<dyn Transport>) {
    let mut states = shared.follow();
    let (mut reached, mut pause) = (Target::default(), BACKOFF.0);
    loop {
        let state = states.borrow_and_update().clone();
        let target = Target::of(&state.ca_state);
        if target == reached {
            if states.changed().await.is_err() {
                return;
            }
        } else if !is_current(&shared, &state, me) {
            tokio::time::sleep(BACKOFF.0).await;
        } else if let Err(failure) = apply_phase(&shared, me, &*transport, &state).await {
            tracing::warn!(error = %failure, "this member cannot follow the CA rotation yet");
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(BACKOFF.1);
        } else {
            (reached, pause) = (target, BACKOFF.0);
        }
    }
}

/// Whether `state` includes this member's current incarnation. A starting member replays its log, and acting on older
/// entries would reinstall retired CAs.
fn is_current(shared: &Shared, state: &Replicated, me: Identity) -> bool {
    let member = state.members.get(me.node).filter(|_| state.cluster == me.cluster);
    member.zip(shared.begun(me)).is_some_and(|(member, begun)| member.incarnation >= begun)
}

async fn apply_phase(
    shared: &Arc<Shared>,
    me: Identity,
    transport: &dyn Transport,
    state: &Replicated,
) -> Result<(), Failure> {
    let trust = shared.trust().ok_or_else(not_initialised)?;
    let rotation = state.ca_state.rotation.as_ref();
    let holds_keys = state.members.get(me.node).is_some_and(|member| member.role.may_vote());
    if let Some(rotation) = rotation.filter(|_| holds_keys) {
        fetch_keys(shared, me, transport, rotation).await?;
    }
    let (host, files, agreed) = (shared.clone(), trust.clone(), state.ca_state.clone());
    blocking(move || install(&host, &files, &agreed)).await?;
    let Some(rotation) = rotation else { return Ok(()) };
    let has_moved =
        || trust.material().certificate().is_some_and(|own| issuer_id(&own) == rotation.peer.new);
    if rotation.phase > RotationPhase::Trust && !has_moved() {
        renewal::reissue(shared, me, transport).await?;
        if !has_moved() {
            let message = "the member that was asked still issues from the old CA";
            return Err(Failure::new(ErrorReason::MemberUnreachable, message));
        }
    }
    if !rotation.done.contains(&me.node) {
        let done = RotationStep::Done { member: me.node, id: rotation.id, phase: rotation.phase };
        shared
            .node()?
            .propose(Action::Rotate(Box::new(done)), registration::author(shared), None)
            .await?;
        tracing::info!(phase = %rotation.phase, "this member has completed a phase of the CA rotation");
    }
    Ok(())
}

/// Writes the CAs that the cluster has agreed on, and starts using them.
fn install(shared: &Shared, trust: &Trust, agreed: &CaState) -> Result<(), Failure> {
    let keys = shared.directory.lock_keys()?;
    for root in Root::BOTH {
        keys.files.follow(root, agreed)?;
    }
    api_server::leave_retired_ca(shared, &keys, &agreed.retired)?;
    trust.reload(|key| {
        if let Some(heartbeat_thread) = shared.heartbeat_thread.get() {
            heartbeat_thread.send(Command::Rekey(Box::new(key.clone())));
        }
    })
}

/// Fetches the keys of the new CAs from another member, unless this one has them.
async fn fetch_keys(
    shared: &Arc<Shared>,
    me: Identity,
    transport: &dyn Transport,
    rotation: &Rotation,
) -> Result<(), Failure> {
    if new_keys(shared, rotation).await?.is_some() {
        return Ok(());
    }
    let checked = |root: Root, key: &[u8]| {
        let certificate = root.replacement(rotation).certificate.clone().into();
        Ca::from_parts(root, certificate, PrivateKey::from_pkcs8(key).ok()?).ok()
    };
    let both = |answer: AdminResponse| {
        Some([
            checked(Root::Peer, &answer.peer_ca_key)?,
            checked(Root::Client, &answer.client_ca_key)?,
        ])
    };
    let new = renewal::request_from_ca_holders(
        shared,
        me,
        transport,
        admin_request::Step::NewCaKeys(Blank {}),
        both,
    )
    .await?;
    let directory = shared.directory.clone();
    blocking(move || {
        let keys = directory.lock_keys()?;
        Ok(new.iter().try_for_each(|ca| keys.files.save_next_key(ca))?)
    })
    .await
}

/// Returns the keys of the new CAs as a response, or `None` if this member does not have them.
async fn new_keys(shared: &Shared, rotation: &Rotation) -> Result<Option<AdminResponse>, Failure> {
    let (directory, rotation) = (shared.directory.clone(), rotation.clone());
    blocking(move || {
        let keys = directory.lock_keys()?;
        let key = |root: Root| -> Result<_, Failure> {
            let held = keys.files.ca_for(root, &root.replacement(&rotation).certificate)?;
            Ok(held.map(|ca| ca.key().pkcs8().to_vec().into()))
        };
        let both = key(Root::Peer)?.zip(key(Root::Client)?);
        Ok(both.map(|(peer_ca_key, client_ca_key)| AdminResponse {
            peer_ca_key,
            client_ca_key,
            ..AdminResponse::default()
        }))
    })
    .await
}

/// Returns the keys of the new CAs to a member that the listener has authorised to get them.
pub(crate) async fn share_keys(shared: &Shared) -> Result<AdminResponse, Failure> {
    let state = shared.node()?.state();
    let held = match &state.ca_state.rotation {
        Some(rotation) => new_keys(shared, rotation).await?,
        None => None,
    };
    held.ok_or_else(|| {
        Failure::new(ErrorReason::NotInitialised, "it does not have the keys of the new CAs")
    })
}
