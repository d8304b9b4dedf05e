//! Converts the whole replicated state, as held in a snapshot, to and from protobuf.

use std::sync::Arc;

use bridge_model::replicated::{
    AnsweredRequest, ClusterId, Drain, Drill, History, LogVersion, Members, NodeId, Object,
    Outcome, PendingConfirm, Replicated, Requests, Stamp, Tokens, WallTime,
};
use bridge_model::topology::{ObjectRef, Topology};
use bridge_model::types::{Revision, SharedMap};

use super::command::request_id;
use super::rotation::{cas_to_wire, decode_cas};
use super::{
    Read, decode_assignments, each, fixed_bytes, macs, member, ms, readable, record, required,
    token,
};
use crate::cluster;
use crate::failure::BadField;
use crate::field::{bad, optional_name};
use crate::resource;

impl From<&Topology> for cluster::Site {
    fn from(topology: &Topology) -> Self {
        Self { objects: topology.all_objects().iter().map(Into::into).collect() }
    }
}

/// Decodes a site from its message, without checking the site's limits.
///
/// # Errors
/// A field is invalid, or an object is listed twice.
pub fn site(path: &str, site: &cluster::Site) -> Result<Topology, BadField> {
    let mut topology = Topology::default();
    for (index, object) in site.objects.iter().enumerate() {
        let path = format!("{path}.objects[{index}]");
        let object = resource::read(&path, object)?;
        let reference = object.reference();
        if topology.put(object).is_some() {
            return Err(bad(&path, &format!("{reference} is listed twice")));
        }
    }
    Ok(topology)
}

impl From<&Replicated> for cluster::State {
    fn from(state: &Replicated) -> Self {
        let history = state.history.records().map(|record| (&**record).into()).collect();
        Self { history, ..without_history(state) }
    }
}

pub(super) fn without_history(state: &Replicated) -> cluster::State {
    // A fallback revision stamp. It is never used, because the state has a stamp for every object.
    let none = Stamp { created: Revision(0), changed: Revision(0) };
    let stamp = |object: ObjectRef| {
        let stamp = state.stamps.get(&object).unwrap_or(&none);
        cluster::Stamp { created: stamp.created.0, changed: stamp.changed.0 }
    };
    let objects = state.topology.all_objects();
    let trial = |trial: &PendingConfirm| cluster::Trial {
        revision: trial.revision.0,
        deadline_ms: ms(trial.deadline),
    };
    cluster::State {
        version: state.log_version.get(),
        cluster_id: state.cluster.0.to_vec().into(),
        revision: state.revision.0,
        clock_ms: ms(state.clock),
        rewound_index: state.rewound,
        site: Some(cluster::Site { objects: objects.iter().map(Into::into).collect() }),
        stamps: objects.iter().map(|object| stamp(object.reference())).collect(),
        history: Vec::new(),
        forgotten: state.history.oldest().0,
        requests: state.requests.iter().map(Into::into).collect(),
        trial: state.pending_confirm.as_ref().map(trial),
        members: state.members.iter().map(Into::into).collect(),
        further_addresses: state.further_addresses.iter().map(addresses_to_wire).collect(),
        expelled: state.members.expelled().map(|id| id.0).collect(),
        tokens: state.tokens.iter().map(Into::into).collect(),
        confirmed: state.confirmed.map_or(0, |revision| revision.0),
        rights: state.assignments.as_deref().map(Into::into),
        drained: state.drained.iter().map(drained_to_wire).collect(),
        drill: state.drill.as_ref().map(drill_to_wire),
        stored_macs: macs::stored_to_wire(&state.stored_macs),
        authorities: cas_to_wire(&state.ca_state),
        preparing_drain: state.preparing_drain.map(|(member, _)| member.0),
        preparing_drain_index: state.preparing_drain.map_or(0, |(_, index)| index),
        drill_index: state.drill.as_ref().map_or(0, |drill| drill.index),
    }
}

fn addresses_to_wire((id, further): (&NodeId, &Vec<String>)) -> cluster::FurtherAddresses {
    cluster::FurtherAddresses { id: id.0, addresses: further.clone() }
}

fn addresses(wire: &cluster::FurtherAddresses) -> (NodeId, Vec<String>) {
    (NodeId(wire.id), wire.addresses.clone())
}

fn drained_to_wire((id, drain): (&NodeId, &Drain)) -> cluster::Drained {
    let Drain { since, by, forced } = drain;
    cluster::Drained { id: id.0, since_ms: ms(*since), by: by.clone(), forced: *forced }
}

fn drained(wire: &cluster::Drained) -> (NodeId, Drain) {
    let since = WallTime(wire.since_ms);
    (NodeId(wire.id), Drain { since, by: wire.by.clone(), forced: wire.forced })
}

fn drill_to_wire(drill: &Drill) -> cluster::Drill {
    let gateway = drill.gateway.as_ref();
    cluster::Drill {
        id: drill.member.0,
        gateway_bridge: gateway.map_or_default(ToString::to_string),
    }
}

fn drill(path: &str, wire: &cluster::Drill, index: u64) -> Read<Drill> {
    let gateway = optional_name(&format!("{path}.gateway_bridge"), &wire.gateway_bridge)?;
    Ok(Drill { member: NodeId(wire.id), gateway, index })
}

impl From<&AnsweredRequest> for cluster::Remembered {
    fn from(remembered: &AnsweredRequest) -> Self {
        Self {
            request: Some((&remembered.request).into()),
            at_ms: ms(remembered.at),
            revision: remembered.revision.0,
            unchanged: remembered.outcome == Outcome::Unchanged,
            refused: remembered.outcome == Outcome::Refused,
        }
    }
}

fn remembered(path: &str, message: &cluster::Remembered) -> Read<AnsweredRequest> {
    let at_request = format!("{path}.request");
    Ok(AnsweredRequest {
        request: request_id(&at_request, required(&at_request, message.request.as_ref())?)?,
        at: WallTime(message.at_ms),
        revision: Revision(message.revision),
        outcome: match (message.unchanged, message.refused) {
            (_, true) => Outcome::Refused,
            (true, false) => Outcome::Unchanged,
            (false, false) => Outcome::Changed,
        },
    })
}

/// Decodes a state from its message.
///
/// # Errors
/// A field is invalid, or a newer version wrote the state.
pub fn state(path: &str, message: &cluster::State) -> Read<Replicated> {
    readable(path, message.version)?;
    let at = |field: &str| format!("{path}.{field}");
    let topology = site(&at("site"), required(&at("site"), message.site.as_ref())?)?;
    let history = each(&at("history"), &message.history, record)?.into_iter().map(Arc::new);
    let members = each(&at("members"), &message.members, member)?;
    let expelled = message.expelled.iter().copied().map(NodeId);
    let trial = |trial: &cluster::Trial| PendingConfirm {
        revision: Revision(trial.revision),
        deadline: WallTime(trial.deadline_ms),
    };
    Ok(Replicated {
        cluster: ClusterId(fixed_bytes(&at("cluster_id"), &message.cluster_id)?),
        clock: WallTime(message.clock_ms),
        rewound: message.rewound_index,
        revision: Revision(message.revision),
        stamps: stamps(&at("stamps"), &topology, &message.stamps)?,
        topology: Arc::new(topology),
        history: History::new(history, Revision(message.forgotten)),
        requests: Requests::new(each(&at("requests"), &message.requests, remembered)?),
        pending_confirm: message.trial.as_ref().map(trial),
        confirmed: Some(Revision(message.confirmed)).filter(|revision| revision.0 > 0),
        members: Members::new(members, expelled),
        further_addresses: message.further_addresses.iter().map(addresses).collect(),
        tokens: Tokens::new(each(&at("tokens"), &message.tokens, token)?),
        assignments: match &message.rights {
            None => None,
            Some(wire) => Some(Arc::new(decode_assignments(&at("rights"), wire)?)),
        },
        drained: message.drained.iter().map(drained).collect(),
        stored_macs: macs::stored(&at("stored_macs"), &message.stored_macs)?,
        ca_state: Arc::new(decode_cas(&at("authorities"), message.authorities.as_ref())?),
        preparing_drain: message
            .preparing_drain
            .map(|id| (NodeId(id), message.preparing_drain_index)),
        drill: match &message.drill {
            None => None,
            Some(wire) => Some(drill(&at("drill"), wire, message.drill_index)?),
        },
        log_version: LogVersion::from_wire(message.version),
    })
}

/// Decodes each object's creation and change revisions, which are listed in the order of the objects.
fn stamps(
    path: &str,
    topology: &Topology,
    stamps: &[cluster::Stamp],
) -> Result<SharedMap<ObjectRef, Stamp>, BadField> {
    let objects = topology.all_objects();
    if objects.len() != stamps.len() {
        let why = format!("{} of them for {} objects", stamps.len(), objects.len());
        return Err(bad(path, &why));
    }
    let stamp = |stamp: &cluster::Stamp| Stamp {
        created: Revision(stamp.created),
        changed: Revision(stamp.changed),
    };
    Ok(objects.iter().map(Object::reference).zip(stamps.iter().map(stamp)).collect())
}
