//! Converts designated forwarder (DF) assignments to and from protobuf.

use bridge_model::assignment::{
    Arbiters, Assignment, Assignments, DfPair, DfTable, Generation, Incarnation,
};
use bridge_model::replicated::NodeId;
use bridge_model::types::VlanId;

use super::{each, required};
use crate::cluster::term::{Line as WireLine, Run, Segment};
use crate::failure::BadField;
use crate::field::{bad, name};
use crate::{cluster, resource};

/// The value in [`Segment::line_of_vid`] for a VID that has no forwarder.
const NO_LINE: u8 = u8::MAX;
/// Number of VIDs, including 0 and 4095, which are never used.
const VIDS: usize = 4096;

impl From<&Assignment> for cluster::Term {
    fn from(assignment: &Assignment) -> Self {
        let run = |(member, incarnation): (&NodeId, &Incarnation)| Run {
            member: member.0,
            incarnation: incarnation.0,
        };
        Self {
            epoch: assignment.generation.0,
            guards: assignment.arbiters.iter().map(|arbiter| arbiter.0).collect(),
            runs: assignment.members.iter().map(run).collect(),
            segments: assignment
                .segments
                .iter()
                .map(|(name, table)| segment(name.to_string(), table))
                .collect(),
            passed_over: assignment.passed_over.iter().map(ToString::to_string).collect(),
            failover: assignment.failover.unless_default().as_ref().map(Into::into),
        }
    }
}

fn segment(gateway_bridge: String, table: &DfTable) -> Segment {
    let mut line_of_vid = vec![NO_LINE; VIDS];
    for vid in VlanId::all() {
        if let Some(slot) = line_of_vid.get_mut(usize::from(vid.get())) {
            *slot = table.pair_index(vid).unwrap_or(NO_LINE);
        }
    }
    let line = |line: &DfPair| WireLine {
        designated: line.designated.0,
        backup: line.backup.map_or(0, |backup| backup.0),
    };
    let lines = table.pairs().iter().map(line).collect();
    Segment { gateway_bridge, lines, line_of_vid: line_of_vid.into() }
}

impl From<&Assignments> for cluster::Rights {
    fn from(assignments: &Assignments) -> Self {
        Self {
            term: Some(assignments.current().into()),
            previous: assignments.previous().map(Into::into),
        }
    }
}

/// Decodes an assignment from its `Term` message.
///
/// # Errors
/// A field is invalid.
pub(super) fn decode_assignment(
    path: &str,
    message: &cluster::Term,
) -> Result<Assignment, BadField> {
    let at = |field: &str| format!("{path}.{field}");
    let arbiters = if message.guards.is_empty() {
        Arbiters::none()
    } else {
        Arbiters::new(message.guards.iter().copied().map(NodeId))
            .map_err(|error| bad(&at("guards"), &error))?
    };
    let failover = message.failover.map(|timers| resource::failover(&at("failover"), &timers));
    let runs = message.runs.iter();
    Ok(Assignment {
        failover: failover.transpose()?.unwrap_or_default(),
        generation: Generation(message.epoch),
        arbiters,
        members: runs.map(|run| (NodeId(run.member), Incarnation(run.incarnation))).collect(),
        segments: each(&at("segments"), &message.segments, |path, segment| {
            let gateway = name(&format!("{path}.gateway_bridge"), &segment.gateway_bridge)?;
            Ok::<_, BadField>((gateway, table(path, segment)?))
        })?
        .into_iter()
        .collect(),
        passed_over: each(&at("passed_over"), &message.passed_over, |path, host| name(path, host))?
            .into_iter()
            .collect(),
    })
}

fn table(path: &str, segment: &Segment) -> Result<DfTable, BadField> {
    let path = format!("{path}.line_of_vid");
    if segment.line_of_vid.len() != VIDS {
        let why = format!("{} bytes: expected {VIDS}", segment.line_of_vid.len());
        return Err(bad(&path, &why));
    }
    let mut lines = Vec::with_capacity(VIDS);
    for vid in VlanId::all() {
        let number = segment.line_of_vid.get(usize::from(vid.get())).copied().unwrap_or(NO_LINE);
        if number == NO_LINE {
            continue;
        }
        let line = segment.lines.get(usize::from(number));
        let line = line.ok_or_else(|| bad(&path, &format!("VID {vid} has no line {number}")))?;
        let backup = Some(NodeId(line.backup)).filter(|backup| backup.0 != 0);
        lines.push((vid, DfPair { designated: NodeId(line.designated), backup }));
    }
    DfTable::new(lines).map_err(|error| bad(&path, &error))
}

/// Decodes the current and previous assignment from a `Rights` message.
///
/// # Errors
/// A field is invalid.
pub(super) fn decode_assignments(
    path: &str,
    message: &cluster::Rights,
) -> Result<Assignments, BadField> {
    let at = |field: &str| format!("{path}.{field}");
    let present = decode_assignment(&at("term"), required(&at("term"), message.term.as_ref())?)?;
    let previous = message
        .previous
        .as_ref()
        .map(|wire| decode_assignment(&at("previous"), wire))
        .transpose()?;
    Ok(Assignments::new(present, previous))
}
