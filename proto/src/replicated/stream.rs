//! Encodes and decodes a state in pieces, with the same bytes as its whole message.
//!
//! The message of a full history takes hundreds of MiB, so it is never built. The changes stay packed, as compressed
//! runs of the field `Record.objects`.

use std::mem::take;
use std::sync::Arc;

use bridge_model::replicated::{Changes, History, ObjectChange, Packing, Record, Replicated};
use prost::Message;
use prost::bytes::{Buf, Bytes};
use prost::encoding::{self, DecodeContext, WireType};

use super::record::{object_change, record, without_objects};
use super::state::{state, without_history};
use super::{DecodeError, Read};
use crate::cluster;

/// The number of the field `State.history`.
const HISTORY: u32 = 7;
/// The number of the field `Record.objects`, which is that message's last.
const OBJECTS: u32 = 7;

/// Packs the changes of a history record as compressed protobuf.
#[derive(Clone, Copy, Debug)]
pub struct PackedProtobuf;

impl Packing for PackedProtobuf {
    fn pack(&self, changes: &[ObjectChange]) -> Box<[u8]> {
        let mut bytes = Vec::new();
        for change in changes {
            encoding::message::encode(OBJECTS, &cluster::record::Object::from(change), &mut bytes);
        }
        // A copy, because shrinking the buffer would leave a small block at the start of each large hole.
        lz4_flex::block::compress_prepend_size(&bytes).as_slice().into()
    }

    fn unpack(&self, bytes: &[u8]) -> Vec<ObjectChange> {
        let mut changes = Vec::new();
        // Only changes that are known to decode are kept packed.
        let _ = decode_apart::<cluster::Record>(Bytes::from(expand(bytes)), OBJECTS, |bytes| {
            changes.extend(read_change("", bytes).ok());
        });
        changes
    }
}

fn expand(block: &[u8]) -> Vec<u8> {
    lz4_flex::block::decompress_size_prepended(block).unwrap_or_default()
}

/// Passes the encoding of a state to `write`, piece by piece.
pub fn write_state(state: &Replicated, write: impl FnMut(&[u8])) {
    write_with_history(without_history(state), &state.history, write);
}

/// Like [`write_state`], but leaves out what a member that has run an older release may lack. The rest is equal on all
/// members.
pub fn write_common_state(state: &Replicated, write: impl FnMut(&[u8])) {
    let mut message = without_history(state);
    message.stored_macs.clear();
    for token in &mut message.tokens {
        token.issue_ms = 0;
    }
    write_with_history(message, &state.history, write);
}

fn write_with_history(mut rest: cluster::State, history: &History, mut write: impl FnMut(&[u8])) {
    // Fields are written in the order of their numbers. These come before the history.
    let head = cluster::State {
        version: take(&mut rest.version),
        cluster_id: take(&mut rest.cluster_id),
        revision: take(&mut rest.revision),
        clock_ms: take(&mut rest.clock_ms),
        site: take(&mut rest.site),
        stamps: take(&mut rest.stamps),
        ..cluster::State::default()
    };
    write(&head.encode_to_vec());
    for record in history.records() {
        let head = without_objects(record).encode_to_vec();
        let blocks: Vec<_> = record.objects.blocks(&PackedProtobuf).collect();
        let lens = blocks.iter().filter_map(|block| lz4_flex::block::uncompressed_size(block).ok());
        let len = head.len() + lens.map(|(len, _)| len).sum::<usize>();
        let mut key = Vec::new();
        encoding::encode_key(HISTORY, WireType::LengthDelimited, &mut key);
        encoding::encode_varint(len as u64, &mut key);
        write(&key);
        write(&head);
        for block in &blocks {
            write(&expand(block));
        }
    }
    write(&rest.encode_to_vec());
}

/// Decodes a state, and packs its history.
///
/// # Errors
/// The bytes are not a valid state, or a newer version wrote it.
pub fn read_state(bytes: impl Buf) -> Read<Replicated> {
    let mut records = Vec::new();
    let message = decode_apart(bytes, HISTORY, |bytes| {
        // Stop at the first fault. It is reported only if the version does not explain it.
        if records.last().is_none_or(Read::<Record>::is_ok) {
            records.push(read_record(&format!("state.history[{}]", records.len()), bytes));
        }
    });
    let state = state("state", &message?)?;
    let records = records.into_iter().map(|record| record.map(Arc::new));
    let history = History::new(records.collect::<Read<Vec<_>>>()?, state.history.oldest());
    Ok(Replicated { history, ..state })
}

fn read_record(path: &str, bytes: Bytes) -> Read<Record> {
    let mut objects = Vec::new();
    let head = record(path, &decode_apart(bytes, OBJECTS, |object| objects.push(object))?)?;
    let mut outcome = Ok(());
    let changes = objects.iter().enumerate().map_while(|(index, bytes)| {
        // Paths are costly to format, so only a fault gets one.
        let with_path = |_| read_change(&format!("{path}.objects[{index}]"), bytes.clone());
        let change = read_change("", bytes.clone()).or_else(with_path);
        change.map_err(|fault| outcome = Err(fault)).ok()
    });
    let objects = Changes::packed(changes, &PackedProtobuf);
    outcome.map(|()| Record { objects, ..head })
}

fn read_change(path: &str, bytes: Bytes) -> Read<ObjectChange> {
    Ok(object_change(path, &cluster::record::Object::decode(bytes).map_err(not_protobuf)?)?)
}

/// Decodes a message except for the repeated message field `number`, whose values go to `each` undecoded.
fn decode_apart<M: Message + Default>(
    mut bytes: impl Buf,
    number: u32,
    mut each: impl FnMut(Bytes),
) -> Read<M> {
    let mut message = M::default();
    while bytes.has_remaining() {
        let (found, wire_type) = encoding::decode_key(&mut bytes).map_err(not_protobuf)?;
        let context = DecodeContext::default();
        let merged = if found == number {
            let mut value = Bytes::new();
            encoding::bytes::merge(wire_type, &mut value, &mut bytes, context).map(|()| each(value))
        } else {
            message.merge_field(found, wire_type, &mut bytes, context)
        };
        merged.map_err(not_protobuf)?;
    }
    Ok(message)
}

fn not_protobuf(source: prost::DecodeError) -> DecodeError {
    DecodeError::Octets { what: "state", source }
}
