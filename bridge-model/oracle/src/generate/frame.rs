//! Generates the frames of end hosts and switches.

use super::{Random, VIDS, end_host};

const RESERVED: [u64; 13] = [
    0x0180_c200_0000,
    0x0180_c200_0001,
    0x0180_c200_0002,
    0x0180_c200_0003,
    0x0180_c200_0008,
    0x0180_c200_000e,
    0x0180_c200_0021,
    0x0180_c200_002f,
    0x0100_0ccc_cccc,
    0x0100_0ccc_cccd,
    0x0100_0ccd_cdcd,
    0x00e0_2b00_0004,
    PROBE,
];
const PROBE: u64 = 0x0353_4c50_5242;
/// Ordinary addresses that are adjacent to reserved ones.
const NEARLY_RESERVED: [u64; 5] =
    [0x0180_c200_0010, 0x0180_c200_0030, 0x0100_0ccc_ccce, 0x00e0_2b00_0005, 0x0353_4c50_5243];

fn destination(random: &mut Random) -> u64 {
    match random.below(16) {
        0..=8 => end_host(random.below(8) as u64).get().to_u64(),
        9 => 0xffff_ffff_ffff,
        10 => 0x0100_5e00_0001 + random.below(4) as u64,
        11 => random.word() & 0xfeff_ffff_ffff,
        12 => random.pick(&NEARLY_RESERVED),
        _ => random.pick(&RESERVED),
    }
}

fn source(random: &mut Random) -> u64 {
    match random.below(40) {
        0 => 0,
        1 => 0x0300_0000_0001,
        2 => random.word() & 0xfeff_ffff_ffff,
        _ => end_host(random.below(8) as u64).get().to_u64(),
    }
}

fn tags(random: &mut Random) -> Vec<u8> {
    let count = random.pick(&[0, 0, 0, 1, 1, 1, 1, 1, 2, 2, 3]);
    let mut bytes = Vec::new();
    for _ in 0..count {
        let tpid = random.pick(&[0x8100_u16, 0x8100, 0x8100, 0x8100, 0x88a8]);
        let raw = match random.below(10) {
            0 => 0,
            1 => 4095,
            2 => random.below(4096) as u16,
            _ => random.pick(&VIDS),
        };
        let tci = raw | (random.below(16) as u16) << 12;
        bytes.extend(tpid.to_be_bytes());
        bytes.extend(tci.to_be_bytes());
    }
    bytes
}

/// Returns a random frame, valid or malformed.
pub fn frame(random: &mut Random) -> Vec<u8> {
    let destination = destination(random);
    let mut frame = destination.to_be_bytes()[2..].to_vec();
    frame.extend(&source(random).to_be_bytes()[2..]);
    frame.extend(tags(random));
    let is_pvst = destination == 0x0100_0ccc_cccd && !random.one_in(4);
    let is_probe = destination == PROBE && !random.one_in(4);
    let ether_type = match (is_pvst, is_probe) {
        (true, _) => 50,
        (_, true) => 0x88b5,
        _ => random.pick(&[0x0800_u16, 0x0806, 0x88cc, 38]),
    };
    frame.extend(ether_type.to_be_bytes());
    if is_pvst {
        frame.extend([0xaa, 0xaa, 0x03, 0x00, 0x00, 0x0c, 0x01, 0x0b]);
    }
    let len = match random.below(20) {
        0 => 14 + random.below(46),
        1 => 1500 + 14 - 6 + random.below(16),
        2 => 1400 + 14 - 6 + random.below(16),
        3 => 9000 + 14 - 6 + random.below(16),
        4 => 64,
        _ => 60 + random.below(40),
    };
    let salt = random.word();
    let missing = len.saturating_sub(frame.len());
    frame.extend((0..missing).map(|at| (salt >> (at % 8 * 8)) as u8 ^ at as u8));
    if random.one_in(25) {
        frame.truncate(random.below(26));
    }
    frame
}
