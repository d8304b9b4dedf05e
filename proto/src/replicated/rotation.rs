//! Converts CA rotations to and from protobuf.

use bridge_model::replicated::{
    CaId, CaState, NodeId, Replacement, Rotation, RotationPhase, RotationProgress, RotationStep,
};
use prost::bytes::Bytes;

use super::{each, fixed_bytes, required};
use crate::cluster::rotate::Step;
use crate::failure::BadField;
use crate::field::bad;
use crate::{cluster, v1};

const fn phase_number(phase: RotationPhase) -> i32 {
    match phase {
        RotationPhase::Trust => v1::RotationPhase::Trust as i32,
        RotationPhase::Reissue => v1::RotationPhase::Reissue as i32,
        RotationPhase::Retire => v1::RotationPhase::Retire as i32,
    }
}

fn phase(path: &str, number: i32) -> Result<RotationPhase, BadField> {
    let all = [RotationPhase::Trust, RotationPhase::Reissue, RotationPhase::Retire];
    let found = all.into_iter().find(|phase| phase_number(*phase) == number);
    found.ok_or_else(|| bad(&format!("{path}.phase"), &format!("{number} is not a phase")))
}

fn id_to_wire(id: &CaId) -> Bytes {
    id.0.to_vec().into()
}

impl From<&Replacement> for cluster::Replacement {
    fn from(replacement: &Replacement) -> Self {
        Self {
            old_id: id_to_wire(&replacement.old),
            new_id: id_to_wire(&replacement.new),
            certificate: replacement.certificate.clone().into(),
        }
    }
}

fn replacement(path: &str, wire: Option<&cluster::Replacement>) -> Result<Replacement, BadField> {
    let wire = required(path, wire)?;
    Ok(Replacement {
        old: CaId(fixed_bytes(&format!("{path}.old_id"), &wire.old_id)?),
        new: CaId(fixed_bytes(&format!("{path}.new_id"), &wire.new_id)?),
        certificate: wire.certificate.to_vec(),
    })
}

impl From<&RotationStep> for cluster::Rotate {
    fn from(step: &RotationStep) -> Self {
        let step = match step {
            RotationStep::Start { peer, client } => Step::Start(cluster::rotate::Start {
                peer: Some(peer.into()),
                client: Some(client.into()),
            }),
            RotationStep::Done { member, id, phase } => Step::Done(cluster::rotate::Done {
                member: member.0,
                id: *id,
                phase: phase_number(*phase),
            }),
            RotationStep::Finish => Step::Finish(cluster::Blank {}),
            RotationStep::Abort => Step::Abort(cluster::Blank {}),
        };
        Self { step: Some(step) }
    }
}

pub(super) fn step(path: &str, wire: &cluster::Rotate) -> Result<RotationStep, BadField> {
    Ok(match required(&format!("{path}.step"), wire.step.as_ref())? {
        Step::Start(start) => RotationStep::Start {
            peer: replacement(&format!("{path}.start.peer"), start.peer.as_ref())?,
            client: replacement(&format!("{path}.start.client"), start.client.as_ref())?,
        },
        Step::Done(done) => RotationStep::Done {
            member: NodeId(done.member),
            id: done.id,
            phase: phase(&format!("{path}.done"), done.phase)?,
        },
        Step::Finish(_) => RotationStep::Finish,
        Step::Abort(_) => RotationStep::Abort,
    })
}

/// Encodes the CA state. Returns `None` for a cluster that has never rotated, so that its state encodes as in log
/// version 1.
pub(super) fn cas_to_wire(cas: &CaState) -> Option<cluster::Authorities> {
    let rotation = |rotation: &Rotation| cluster::Rotation {
        id: rotation.id,
        phase: phase_number(rotation.phase),
        peer: Some((&rotation.peer).into()),
        client: Some((&rotation.client).into()),
        done: rotation.done.iter().map(|member| member.0).collect(),
    };
    (*cas != CaState::default()).then(|| cluster::Authorities {
        rotation: cas.rotation.as_ref().map(rotation),
        retired: cas.retired.iter().map(id_to_wire).collect(),
    })
}

pub(super) fn decode_cas(
    path: &str,
    wire: Option<&cluster::Authorities>,
) -> Result<CaState, BadField> {
    let Some(wire) = wire else { return Ok(CaState::default()) };
    let retired =
        each(&format!("{path}.retired"), &wire.retired, |path, id| fixed_bytes(path, id))?;
    let current = wire.rotation.as_ref().map(|wire| rotation(&format!("{path}.rotation"), wire));
    Ok(CaState { rotation: current.transpose()?, retired: retired.into_iter().map(CaId).collect() })
}

fn rotation(path: &str, wire: &cluster::Rotation) -> Result<Rotation, BadField> {
    Ok(Rotation {
        id: wire.id,
        phase: phase(path, wire.phase)?,
        peer: replacement(&format!("{path}.peer"), wire.peer.as_ref())?,
        client: replacement(&format!("{path}.client"), wire.client.as_ref())?,
        done: wire.done.iter().copied().map(NodeId).collect(),
    })
}

impl From<RotationProgress> for v1::CaRotation {
    fn from(progress: RotationProgress) -> Self {
        Self {
            phase: phase_number(progress.phase),
            waiting_for: progress.waiting.iter().map(ToString::to_string).collect(),
            message: progress.to_string(),
        }
    }
}
