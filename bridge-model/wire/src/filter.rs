//! Packet filters in classic BPF, as libpcap compiles them from pcap-filter(7) expressions.
//!
//! Workers run a filter on every frame of a capture, so it is interpreted here, without a call into C. Jumps
//! go only forward, which bounds a run by the length of the program.

use crate::bytes::array;
use crate::ethernet::{ADDRESSES_LEN, MAX_TAGS, TAG_LEN, has_tag_at};

/// One instruction, laid out as `struct bpf_insn`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C)]
pub struct Instruction {
    /// The class, and the size and mode or the operation.
    pub code: u16,
    /// Number of instructions to skip if a jump's condition is true.
    pub if_true: u8,
    /// Number of instructions to skip if a jump's condition is false.
    pub if_false: u8,
    /// The constant operand.
    pub k: u32,
}

const CLASS: u16 = 0x07;
const LOAD: u16 = 0x00;
const LOAD_X: u16 = 0x01;
const STORE: u16 = 0x02;
const STORE_X: u16 = 0x03;
const ARITHMETIC: u16 = 0x04;
const JUMP: u16 = 0x05;
const RETURN: u16 = 0x06;
/// Opcode flag: the operand of an arithmetic instruction or a jump is the index register.
const BY_X: u16 = 0x08;
/// Opcode that returns the accumulator.
const RETURN_A: u16 = 0x16;
const COPY_A_TO_X: u16 = 0x07;
const COPY_X_TO_A: u16 = 0x87;

/// Whether a filter sees VLAN tags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tags {
    /// The filter sees the frame as on the wire.
    Shown,
    /// Tags are skipped, so that `arp` also matches on a trunk.
    Hidden,
}

/// Reasons for rejecting a BPF program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidFilter {
    /// The program has too many instructions to run in a worker.
    #[error("it compiles to {0} instructions, and at most {max} are run: simplify it", max = Filter::MAX_INSTRUCTIONS)]
    TooLong(usize),
    /// The program jumps backwards.
    #[error("it needs a loop, which a worker does not run: use `proto` in place of `protochain`")]
    Loop,
}

/// A validated BPF program, which is guaranteed to terminate.
#[derive(Clone, Debug)]
pub struct Filter {
    program: Box<[Instruction]>,
    tags: Tags,
}

impl Filter {
    /// Maximum program length.
    pub const MAX_INSTRUCTIONS: usize = 4096;

    /// Validates `program` and creates the filter.
    pub fn new(program: Vec<Instruction>, tags: Tags) -> Result<Self, InvalidFilter> {
        if program.len() > Self::MAX_INSTRUCTIONS {
            return Err(InvalidFilter::TooLong(program.len()));
        }
        if program.iter().any(|it| it.code == JUMP && it.k.cast_signed() < 0) {
            return Err(InvalidFilter::Loop);
        }
        Ok(Self { program: program.into(), tags })
    }

    /// Whether the frame matches. As in libpcap, a read past its end or a division by zero is no match.
    pub fn matches(&self, frame: &[u8]) -> bool {
        let is_hidden = |tag: &usize| {
            self.tags == Tags::Hidden && has_tag_at(frame, ADDRESSES_LEN + tag * TAG_LEN)
        };
        let hidden = (0..MAX_TAGS).take_while(is_hidden).count() * TAG_LEN;
        let mut machine = Machine { frame, hidden, a: 0, x: 0, memory: [0; 16] };
        machine.run(&self.program).is_some_and(|result| result != 0)
    }
}

struct Machine<'f> {
    frame: &'f [u8],
    /// Length of the tags after the addresses that are hidden from the program.
    hidden: usize,
    a: u32,
    x: u32,
    memory: [u32; 16],
}

impl Machine<'_> {
    fn run(&mut self, mut program: &[Instruction]) -> Option<u32> {
        loop {
            let (&Instruction { code, if_true, if_false, k }, rest) = program.split_first()?;
            let operand = if code & BY_X == 0 { k } else { self.x };
            program = rest;
            match code & CLASS {
                LOAD => self.a = self.load(code, k)?,
                LOAD_X => self.x = self.load(code, k)?,
                STORE => *self.memory.get_mut(k as usize)? = self.a,
                STORE_X => *self.memory.get_mut(k as usize)? = self.x,
                ARITHMETIC => self.a = calculate(code, self.a, operand)?,
                JUMP if code == JUMP => program = rest.get(k as usize..)?,
                JUMP => {
                    let skip = if compare(code, self.a, operand)? { if_true } else { if_false };
                    program = rest.get(usize::from(skip)..)?;
                }
                RETURN => return Some(if code == RETURN_A { self.a } else { k }),
                _ if code == COPY_A_TO_X => self.x = self.a,
                _ if code == COPY_X_TO_A => self.a = self.x,
                _ => return None,
            }
        }
    }

    fn load(&self, code: u16, k: u32) -> Option<u32> {
        let at = match code & 0xe0 {
            0x00 => return Some(k),
            0x20 => k as usize,
            0x40 => self.x.checked_add(k)? as usize,
            0x60 => return self.memory.get(k as usize).copied(),
            0x80 => return u32::try_from(self.frame.len().saturating_sub(self.hidden)).ok(),
            // The length of the IPv4 header that begins at `k`.
            0xa0 => return self.read(k as usize).map(|[first]| u32::from(first & 0xf) * 4),
            _ => return None,
        };
        match code & 0x18 {
            0x00 => self.read(at).map(u32::from_be_bytes),
            0x08 => self.read(at).map(|half| u16::from_be_bytes(half).into()),
            0x10 => self.read(at).map(|[byte]| byte.into()),
            _ => None,
        }
    }

    fn read<const N: usize>(&self, at: usize) -> Option<[u8; N]> {
        if at >= ADDRESSES_LEN {
            return array(self.frame, at + self.hidden);
        }
        let mut bytes = [0; N];
        for (at, byte) in (at..).zip(&mut bytes) {
            *byte = *self.frame.get(if at < ADDRESSES_LEN { at } else { at + self.hidden })?;
        }
        Some(bytes)
    }
}

fn calculate(code: u16, a: u32, operand: u32) -> Option<u32> {
    match code & 0xf0 {
        0x00 => Some(a.wrapping_add(operand)),
        0x10 => Some(a.wrapping_sub(operand)),
        0x20 => Some(a.wrapping_mul(operand)),
        0x30 => a.checked_div(operand),
        0x40 => Some(a | operand),
        0x50 => Some(a & operand),
        0x60 => Some(a.unbounded_shl(operand)),
        0x70 => Some(a.unbounded_shr(operand)),
        0x80 => Some(a.wrapping_neg()),
        0x90 => a.checked_rem(operand),
        0xa0 => Some(a ^ operand),
        _ => None,
    }
}

fn compare(code: u16, a: u32, operand: u32) -> Option<bool> {
    match code & 0xf0 {
        0x10 => Some(a == operand),
        0x20 => Some(a > operand),
        0x30 => Some(a >= operand),
        0x40 => Some(a & operand != 0),
        _ => None,
    }
}
