//! Converts log entries to and from `sluice.cluster.v1`.

use std::sync::Arc;

use bridge_model::replicated::{Action, Edit};
use bridge_model::topology::Topology;
use openraft::{CommittedLeaderId, EntryPayload};
use proto::cluster::{self, entry::Payload as Content};

use super::Payload;
use super::codec;
use super::convert::{Entry, LogId, Malformed, membership_from_proto, membership_to_proto};

pub fn entry_to_proto(entry: &Entry) -> cluster::Entry {
    let content = match &entry.payload {
        EntryPayload::Blank => Content::Blank(cluster::Blank {}),
        EntryPayload::Normal(Payload(command)) => Content::Command(codec::encode_command(command)),
        EntryPayload::Membership(membership) => {
            Content::Membership(membership_to_proto(membership))
        }
    };
    cluster::Entry {
        term: entry.log_id.leader_id.term,
        leader: entry.log_id.leader_id.node_id,
        index: entry.log_id.index,
        payload: Some(content),
    }
}

/// Roughly the number of objects that an entry writes or removes. Each takes far more memory than its encoding.
pub fn object_count(entry: &Entry) -> usize {
    let EntryPayload::Normal(Payload(command)) = &entry.payload else { return 0 };
    let of_site = |site: &Topology| {
        let ports = site.vlan_links.len() + site.access_ports.len() + site.tunnels.len();
        site.bridges.len() + ports + site.static_macs.len()
    };
    let of_edit = |edit: &Edit| if let Edit::Replace(site) = edit { of_site(site) } else { 1 };
    match &command.action {
        Action::Change(change) => change.edits.iter().map(of_edit).sum(),
        Action::Restore(site) => of_site(site),
        _ => 0,
    }
}

/// The log id of an entry, without decoding its payload.
pub fn log_id_of_entry(entry: &cluster::Entry) -> LogId {
    LogId::new(CommittedLeaderId::new(entry.term, entry.leader), entry.index)
}

/// Decodes an entry.
///
/// # Errors
/// The payload is missing or malformed.
pub fn entry_from_proto(entry: cluster::Entry) -> Result<Entry, Malformed> {
    let log_id = log_id_of_entry(&entry);
    let payload = match entry.payload.ok_or(Malformed::Missing("payload"))? {
        Content::Blank(cluster::Blank {}) => EntryPayload::Blank,
        Content::Command(command) => {
            EntryPayload::Normal(Payload(Arc::new(codec::decode_command(&command)?)))
        }
        Content::Membership(membership) => {
            EntryPayload::Membership(membership_from_proto(membership)?)
        }
    };
    Ok(Entry { log_id, payload })
}
