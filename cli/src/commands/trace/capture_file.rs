//! Takes one frame out of a pcap or pcapng file.

use std::fs::File;
use std::io::{self, Read, Write as _};
use std::ops::Range;
use std::path::Path;

use pcap_file::pcap::PcapReader;
use pcap_file::pcapng::blocks::{ENHANCED_PACKET_BLOCK, PACKET_BLOCK, SIMPLE_PACKET_BLOCK};
use pcap_file::pcapng::{PcapNgReader, PcapNgState, RawBlock};
use pcap_file::{DataLink, Endianness};

use crate::args::Captured;
use crate::failure::Failure;

/// Magic number of a pcapng file, the same in both byte orders.
const SECTION_HEADER: [u8; 4] = [0x0a, 0x0d, 0x0d, 0x0a];
/// Upper bound on the frame length that any port accepts.
const FRAME_BYTES_MAX: usize = 16_384;

/// Errors in extracting a frame from a capture file.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Problem {
    #[error("it is no pcap or pcapng file; if it is compressed, unpack it first")]
    Format,
    #[error("it is damaged or cut off after frame {0}; choose an earlier frame")]
    Damaged(u64),
    #[error("it has no such frame, only {0} in all")]
    Missing(u64),
    #[error("the link type is {0}, not Ethernet; capture on one interface, not on `any`")]
    LinkType(u32),
    #[error(
        "the frame has {0} bytes, more than any port takes; capture with GRO and TSO turned off"
    )]
    TooLong(usize),
}

/// A frame as stored in the file, possibly truncated.
#[derive(Debug, PartialEq, Eq)]
struct Record {
    bytes: Vec<u8>,
    /// Original length on the wire.
    len: usize,
}

impl Record {
    fn new(link: DataLink, bytes: &[u8], len: u32) -> Result<Self, Problem> {
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        match link {
            DataLink::ETHERNET if len > FRAME_BYTES_MAX => Err(Problem::TooLong(len)),
            // Truncate to the frame's length: the data of a pcapng simple packet block includes its padding.
            DataLink::ETHERNET => Ok(Self { bytes: bytes[..len.min(bytes.len())].into(), len }),
            other => Err(Problem::LinkType(other.into())),
        }
    }
}

/// Reads the selected frame. A truncated frame is padded with zeros to its original length.
pub(super) fn frame(captured: &Captured) -> Result<Vec<u8>, Failure> {
    let Captured { path, number } = captured;
    if path.is_dir() {
        let message = format!("{} is a directory: name a capture file in it", path.display());
        return Err(Failure::CaptureFile(message));
    }
    let unreadable = |source| Failure::Read { path: path.clone(), source };
    let mut input: Box<dyn Read> = if path == Path::new("-") {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path).map_err(unreadable)?)
    };
    let mut magic = Vec::new();
    input.by_ref().take(4).read_to_end(&mut magic).map_err(unreadable)?;
    let Record { mut bytes, len } = find(&magic, input, *number).map_err(|problem| {
        let message = format!("cannot take frame {number} of {}: {problem}", path.display());
        match problem {
            Problem::Missing(_) => Failure::NotFound { message },
            _ => Failure::CaptureFile(message),
        }
    })?;
    if bytes.len() < len {
        let kept = bytes.len();
        // Failure to print the warning must not stop the trace.
        _ = writeln!(
            io::stderr(),
            "warning: the file has {kept} of {len} bytes; the rest is zeros"
        );
        bytes.resize(len, 0);
    }
    Ok(bytes)
}

fn find(magic: &[u8], rest: impl Read, number: u64) -> Result<Record, Problem> {
    let input = magic.chain(rest);
    if magic == SECTION_HEADER { in_pcapng(input, number) } else { in_pcap(input, number) }
}

fn in_pcap(input: impl Read, number: u64) -> Result<Record, Problem> {
    let mut reader = PcapReader::new(input).map_err(|_| Problem::Format)?;
    let link = reader.header().datalink;
    let mut passed = 0;
    // Read raw packets, because the library rejects a frame that was longer than the snap length.
    while let Some(packet) = reader.next_raw_packet() {
        let packet = packet.map_err(|_| Problem::Damaged(passed))?;
        passed += 1;
        if passed == number {
            return Record::new(link, &packet.data, packet.orig_len);
        }
    }
    Err(Problem::Missing(passed))
}

fn in_pcapng(input: impl Read, number: u64) -> Result<Record, Problem> {
    let mut reader = PcapNgReader::new(input).map_err(|_| Problem::Format)?;
    let mut passed = 0;
    // Read raw blocks, because the library rejects a block for its options, such as a comment that is not UTF-8.
    while let Some(block) = reader.next_raw_block() {
        let (block, state) = block.map_err(|_| Problem::Damaged(passed))?;
        if !matches!(block.type_, ENHANCED_PACKET_BLOCK | PACKET_BLOCK | SIMPLE_PACKET_BLOCK) {
            continue;
        }
        if passed + 1 == number {
            let (link, data, len) = packet(&block, state).ok_or(Problem::Damaged(passed))?;
            return Record::new(link, data, len);
        }
        passed += 1;
    }
    Err(Problem::Missing(passed))
}

/// Returns the link type, the data and the original length of a packet block.
fn packet<'a>(block: &'a RawBlock<'_>, state: &PcapNgState) -> Option<(DataLink, &'a [u8], u32)> {
    let shift_in = |sum: u32, byte: &u8| sum << 8 | u32::from(*byte);
    let number = |field: Range<usize>| {
        let bytes = block.body.get(field)?.iter();
        Some(match state.endianness() {
            Endianness::Big => bytes.fold(0, shift_in),
            Endianness::Little => bytes.rfold(0, shift_in),
        })
    };
    let (interface, data, len) = if block.type_ == SIMPLE_PACKET_BLOCK {
        (0, block.body.get(4..)?, number(0..4)?)
    } else {
        let interface = number(if block.type_ == PACKET_BLOCK { 0..2 } else { 0..4 })?;
        (interface, block.body.get(20..)?.get(..number(12..16)? as usize)?, number(16..20)?)
    };
    Some((state.interfaces().get(interface as usize)?.linktype, data, len))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(words: &[u32]) -> Vec<u8> {
        words.iter().flat_map(|word| word.to_le_bytes()).collect()
    }

    /// Builds a pcap with snap length 4 and two frames, of 4 and 1514 bytes.
    fn pcap(link: u32) -> Vec<u8> {
        let header = [0xa1b2_c3d4, 0x0004_0002, 0, 0, 4, link];
        words(&[&header[..], &[0, 0, 4, 4, 1], &[0, 0, 4, 1514, 2]].concat())
    }

    /// Builds a pcapng with the same two frames, the second on another interface and after a non-packet block.
    /// The first has a comment that is not UTF-8.
    fn pcapng(link: u32) -> Vec<u8> {
        let blocks: [&[u32]; 6] = [
            &[0x0a0d_0d0a, 28, 0x1a2b_3c4d, 1, u32::MAX, u32::MAX, 28],
            &[1, 20, 1, 4, 20],
            &[6, 48, 0, 0, 0, 4, 4, 1, 0x0001_0001, 0xe9, 0, 48],
            &[1, 20, link, 4, 20],
            &[0x0bad, 16, 0, 16],
            &[6, 36, 1, 0, 0, 4, 1514, 2, 36],
        ];
        words(&blocks.concat())
    }

    fn take(file: &[u8], number: u64) -> Result<Record, Problem> {
        let (magic, rest) = file.split_at(file.len().min(4));
        find(magic, rest, number)
    }

    #[test]
    fn frames_are_numbered_from_one_in_pcap_and_pcapng() {
        for file in [pcap(1), pcapng(1)] {
            assert_eq!(take(&file, 1), Ok(Record { bytes: vec![1, 0, 0, 0], len: 4 }));
            assert_eq!(take(&file, 2), Ok(Record { bytes: vec![2, 0, 0, 0], len: 1514 }));
            assert_eq!(take(&file, 3), Err(Problem::Missing(2)));
            assert_eq!(take(&file[..file.len() - 1], 2), Err(Problem::Damaged(1)));
        }
    }

    #[test]
    fn non_ethernet_and_non_capture_files_are_rejected() {
        for file in [pcap(113), pcapng(113)] {
            assert_eq!(take(&file, 2), Err(Problem::LinkType(113)));
        }
        for file in [&b""[..], b"hosts: [{name: gw-a}, {name: gw-b}]", &SECTION_HEADER] {
            assert_eq!(take(file, 1), Err(Problem::Format));
        }
    }
}
