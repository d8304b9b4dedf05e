//! The store's redb tables and transactions.
//!
//! Every value is a record: a CRC32C followed by the payload. The checksum also covers the key,
//! which detects misplaced records. Transactions use two-phase commit, so a commit is complete on
//! disk before the header refers to it. A commit that fails verification is therefore corruption,
//! never a torn write.

use std::collections::BTreeMap;

use prost::Message;
use proto::cluster;
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};

use super::{Compressed, Damage, Identity, LogSize};
use crate::types::convert::{
    Entry, LogId, MembershipAt, Vote, log_id_from_proto, log_id_to_proto, membership_from_proto,
    membership_to_proto, vote_from_proto, vote_to_proto,
};
use crate::types::entry::{entry_from_proto, entry_to_proto, object_count};
use bridge_model::replicated::{ClusterId, NodeId};

/// The version of the file format that this release writes.
pub(super) const FORMAT: u32 = 1;

const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");
const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");
/// Key 0 holds the snapshot's metadata, and keys from 1 its data chunks.
const SNAPSHOT: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("snapshot");

const KEY_FORMAT: &str = "format";
const KEY_IDENTITY: &str = "identity";
const KEY_VOTE: &str = "vote";
const KEY_COMMITTED: &str = "committed";
const KEY_PURGED: &str = "purged";

/// A snapshot of the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub(crate) id: String,
    /// The last entry that the snapshot covers.
    pub(crate) last: Option<LogId>,
    pub(crate) membership: MembershipAt,
    /// The encoded state.
    pub(crate) data: Compressed,
}

/// One write operation.
#[derive(Debug)]
pub(super) enum Op {
    Identity(Identity),
    Vote(Vote),
    /// The commit index. Losing this write is harmless.
    Committed(Option<LogId>),
    /// New entries, as index and encoded entry.
    Append(Vec<(u64, Vec<u8>)>),
    /// Removes all entries from this index on.
    Truncate(u64),
    /// Removes all entries up to and including this one.
    Purge(LogId),
    /// Replaces the stored snapshot.
    Snapshot(std::sync::Arc<Snapshot>),
}

/// An entry and its size.
#[derive(Clone, Debug)]
pub(super) struct StoredEntry {
    pub(super) entry: Entry,
    pub(super) size: LogSize,
}

impl StoredEntry {
    /// `bytes` is the encoded length.
    pub(super) fn new(entry: Entry, bytes: usize) -> Self {
        Self { size: LogSize { bytes, objects: object_count(&entry) }, entry }
    }
}

/// The decoded contents of the store.
#[derive(Clone, Debug, Default)]
pub(super) struct Contents {
    pub(super) identity: Option<Identity>,
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    pub(super) purged: Option<LogId>,
    pub(super) entries: BTreeMap<u64, StoredEntry>,
    pub(super) snapshot: Option<std::sync::Arc<Snapshot>>,
}

pub(super) fn encode_entry(entry: &Entry) -> Vec<u8> {
    entry_to_proto(entry).encode_to_vec()
}

fn seal_record(key: &[u8], bytes: &[u8]) -> Vec<u8> {
    let crc = crc32c::crc32c_append(crc32c::crc32c(key), bytes);
    let mut record = Vec::with_capacity(4 + bytes.len());
    record.extend_from_slice(&crc.to_le_bytes());
    record.extend_from_slice(bytes);
    record
}

fn open_record<'a>(key: &[u8], record: &'a [u8], what: &str) -> Result<&'a [u8], Damage> {
    let (crc, bytes) = record
        .split_first_chunk::<4>()
        .ok_or_else(|| Damage::Found(format!("{what} is too short")))?;
    if u32::from_le_bytes(*crc) == crc32c::crc32c_append(crc32c::crc32c(key), bytes) {
        Ok(bytes)
    } else {
        Err(Damage::Found(format!("{what} does not match its checksum")))
    }
}

fn decode<M: Message + Default>(bytes: &[u8], what: &str) -> Result<M, Damage> {
    M::decode(bytes).map_err(|why| Damage::Found(format!("{what}: {why}")))
}

/// Applies all operations in one transaction, which is durable on return.
pub(super) fn write(database: &Database, ops: &[Op]) -> Result<(), redb::Error> {
    let mut transaction = database.begin_write()?;
    transaction.set_two_phase_commit(true);
    {
        let mut meta = transaction.open_table(META)?;
        let mut log = transaction.open_table(LOG)?;
        for op in ops {
            let (key, bytes) = match op {
                Op::Identity(identity) => {
                    let mut bytes = identity.cluster.0.to_vec();
                    bytes.extend_from_slice(&identity.node.0.to_le_bytes());
                    (KEY_IDENTITY, bytes)
                }
                Op::Vote(vote) => (KEY_VOTE, vote_to_proto(vote).encode_to_vec()),
                Op::Committed(Some(id)) => (KEY_COMMITTED, log_id_to_proto(id).encode_to_vec()),
                Op::Committed(None) => {
                    meta.remove(KEY_COMMITTED)?;
                    continue;
                }
                Op::Append(records) => {
                    for (index, bytes) in records {
                        let record = seal_record(&index.to_be_bytes(), bytes);
                        log.insert(*index, record.as_slice())?;
                    }
                    continue;
                }
                Op::Truncate(from) => {
                    log.retain_in(*from.., |_, _| false)?;
                    continue;
                }
                Op::Purge(id) => {
                    log.retain_in(..=id.index, |_, _| false)?;
                    (KEY_PURGED, log_id_to_proto(id).encode_to_vec())
                }
                Op::Snapshot(snapshot) => {
                    write_snapshot(&mut transaction.open_table(SNAPSHOT)?, snapshot)?;
                    continue;
                }
            };
            meta.insert(key, seal_record(key.as_bytes(), &bytes).as_slice())?;
        }
    }
    transaction.commit()?;
    Ok(())
}

fn write_snapshot(
    table: &mut redb::Table<'_, u64, &'static [u8]>,
    snapshot: &Snapshot,
) -> Result<(), redb::Error> {
    table.retain_in(.., |_, _| false)?;
    let head = cluster::SnapshotRequest {
        vote: None,
        last: snapshot.last.as_ref().map(log_id_to_proto),
        membership: Some(membership_to_proto(snapshot.membership.membership())),
        membership_at: snapshot.membership.log_id().as_ref().map(log_id_to_proto),
        id: snapshot.id.clone(),
        offset: snapshot.data.len() as u64,
        data: prost::bytes::Bytes::new(),
        done: true,
    };
    let values = std::iter::once(head.encode_to_vec()).chain(snapshot.data.pieces());
    for (at, bytes) in (0_u64..).zip(values) {
        table.insert(at, seal_record(&at.to_be_bytes(), &bytes).as_slice())?;
    }
    Ok(())
}

/// Creates the tables of a new file.
pub(super) fn create_tables(database: &Database) -> Result<(), redb::Error> {
    set_format(database, FORMAT)
}

/// Writes the file's format version.
pub(super) fn set_format(database: &Database, format: u32) -> Result<(), redb::Error> {
    let mut transaction = database.begin_write()?;
    transaction.set_two_phase_commit(true);
    {
        let mut meta = transaction.open_table(META)?;
        let bytes = format.to_le_bytes();
        meta.insert(KEY_FORMAT, seal_record(KEY_FORMAT.as_bytes(), &bytes).as_slice())?;
        transaction.open_table(LOG)?;
        transaction.open_table(SNAPSHOT)?;
    }
    transaction.commit()?;
    Ok(())
}

/// Whether the file was just created and has no tables.
pub(super) fn is_new(database: &Database) -> Result<bool, redb::Error> {
    Ok(database.begin_read()?.list_tables()?.next().is_none())
}

/// Reads and verifies the whole store.
pub(super) fn load(database: &Database) -> Result<Contents, Damage> {
    let transaction = database.begin_read().map_err(redb::Error::from)?;
    let meta = transaction.open_table(META).map_err(redb::Error::from)?;
    let get = |key: &'static str| -> Result<Option<Vec<u8>>, Damage> {
        let Some(value) = meta.get(key).map_err(redb::Error::from)? else { return Ok(None) };
        open_record(key.as_bytes(), value.value(), key).map(|bytes| Some(bytes.to_vec()))
    };
    let format = get(KEY_FORMAT)?.ok_or_else(|| Damage::Found("format is missing".to_owned()))?;
    let format = <[u8; 4]>::try_from(format.as_slice())
        .map(u32::from_le_bytes)
        .map_err(|_| Damage::Found("format is not a number".to_owned()))?;
    if format > FORMAT {
        return Err(Damage::Newer { found: format, known: FORMAT });
    }
    let read_log_id = |key| -> Result<Option<LogId>, Damage> {
        let Some(bytes) = get(key)? else { return Ok(None) };
        Ok(Some(log_id_from_proto(decode(&bytes, key)?)))
    };
    let mut contents = Contents {
        identity: get(KEY_IDENTITY)?.map(|bytes| decode_identity(&bytes)).transpose()?,
        vote: get(KEY_VOTE)?
            .map(|bytes| decode(&bytes, KEY_VOTE).map(vote_from_proto))
            .transpose()?,
        committed: read_log_id(KEY_COMMITTED)?,
        purged: read_log_id(KEY_PURGED)?,
        entries: BTreeMap::new(),
        snapshot: None,
    };
    load_log(&transaction, &mut contents)?;
    contents.snapshot = load_snapshot(&transaction)?.map(std::sync::Arc::new);
    check_consistency(&contents)?;
    Ok(contents)
}

fn decode_identity(bytes: &[u8]) -> Result<Identity, Damage> {
    let wrong = || Damage::Found("identity is too short".to_owned());
    let (cluster, node) = bytes.split_first_chunk::<16>().ok_or_else(wrong)?;
    let node = <[u8; 8]>::try_from(node).map_err(|_| wrong())?;
    Ok(Identity { cluster: ClusterId(*cluster), node: NodeId(u64::from_le_bytes(node)) })
}

fn load_log(transaction: &redb::ReadTransaction, contents: &mut Contents) -> Result<(), Damage> {
    let log = transaction.open_table(LOG).map_err(redb::Error::from)?;
    let mut due = contents.purged.map(|id| id.index.saturating_add(1));
    for item in log.iter().map_err(redb::Error::from)? {
        let (index, value) = item.map_err(redb::Error::from)?;
        let index = index.value();
        let what = format!("log entry {index}");
        if let Some(due) = due.filter(|&due| due != index) {
            return Err(Damage::Found(format!("log entry {due} is missing, {index} comes next")));
        }
        let bytes = open_record(&index.to_be_bytes(), value.value(), &what)?;
        let entry = entry_from_proto(decode(bytes, &what)?)
            .map_err(|why| Damage::of_malformed(&what, why))?;
        if entry.log_id.index != index {
            let says = entry.log_id.index;
            return Err(Damage::Found(format!("{what} says that it is {says}")));
        }
        contents.entries.insert(index, StoredEntry::new(entry, bytes.len()));
        due = Some(index.saturating_add(1));
    }
    Ok(())
}

fn load_snapshot(transaction: &redb::ReadTransaction) -> Result<Option<Snapshot>, Damage> {
    let table = transaction.open_table(SNAPSHOT).map_err(redb::Error::from)?;
    let mut head: Option<cluster::SnapshotRequest> = None;
    let mut data = Compressed::default();
    for (due, item) in (0_u64..).zip(table.iter().map_err(redb::Error::from)?) {
        let (at, value) = item.map_err(redb::Error::from)?;
        if at.value() != due {
            return Err(Damage::Found(format!("piece {due} of the snapshot is missing")));
        }
        let what = format!("piece {due} of the snapshot");
        let bytes = open_record(&due.to_be_bytes(), value.value(), &what)?;
        if due == 0 {
            head = Some(decode(bytes, &what)?);
        } else {
            data.append(bytes);
        }
    }
    let Some(head) = head else { return Ok(None) };
    if data.len() as u64 != head.offset {
        let (has, wants) = (data.len(), head.offset);
        return Err(Damage::Found(format!("the snapshot has {has} of {wants} bytes")));
    }
    let membership = membership_from_proto(head.membership.unwrap_or_default())
        .map_err(|why| Damage::Found(format!("the snapshot: {why}")))?;
    Ok(Some(Snapshot {
        id: head.id,
        last: head.last.map(log_id_from_proto),
        membership: MembershipAt::new(head.membership_at.map(log_id_from_proto), membership),
        data,
    }))
}

/// Checks that the log, the snapshot and the commit index are consistent.
fn check_consistency(contents: &Contents) -> Result<(), Damage> {
    let last = contents.entries.last_key_value().map(|(_, kept)| kept.entry.log_id);
    let last = last.or(contents.purged);
    let covered = contents.snapshot.as_ref().and_then(|snapshot| snapshot.last);
    if contents.purged > covered {
        let purged = contents.purged.map_or(0, |id| id.index);
        let what = format!("the log begins after {purged}, and no snapshot covers what was before");
        return Err(Damage::Found(what));
    }
    if contents.committed > last.max(covered) {
        let committed = contents.committed.map_or(0, |id| id.index);
        let what = format!("entry {committed} was committed, and the log ends before it");
        return Err(Damage::Found(what));
    }
    Ok(())
}
