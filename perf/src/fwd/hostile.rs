//! Measures good traffic next to hostile traffic. Two ports are polled alternately, and an attacker sends continuously
//! on one, taking cycles from the other.
//!
//! The metric is the fraction of its rate that good traffic keeps, compared with a neighbour that sends the same amount
//! of ordinary traffic. The learner runs between measurements, as if it had its own core.

use std::time::Duration;

use bridge_model::types::InterfaceId;
use fwd::Pause;
use fwd::frame::{BURST, FrameBurst};
use fwd::mac::Isa;
use serde::Serialize;
use wire::ethernet;

use super::buffer::PoolFrame;
use super::flood::Devices;
use super::rig::{Rig, SceneError};
use crate::stats::{Summary, as_float, undisturbed};

const GOOD: InterfaceId = InterfaceId(0);
const HOSTILE: InterfaceId = InterfaceId(1);
/// Number of end hosts behind each port.
const MACS_PER_PORT: u32 = 1000;
/// Number of bursts per port in one run.
const BURSTS: usize = 8192 / BURST;

/// The traffic on the second port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Neighbor {
    /// Frames between known MACs, like the traffic whose rate is measured.
    Ordinary,
    /// Each frame has a new random source MAC and an unknown destination.
    RandomSources,
    /// Random sources, with storm control on the port.
    LimitedRandomSources,
    /// Random source MACs with storm control and back-pressure: the port is skipped for as many polls as the forwarder
    /// requests, as workers do for an access port. The other cases poll the port every time, like a trunk.
    PausedRandomSources,
    /// Source and destination MACs that a table hashed by CRC32 would put into one bucket, without storm control.
    Colliding,
    /// Broadcasts.
    Broadcasts,
    /// Broadcasts, and the port has storm control.
    LimitedBroadcasts,
}

impl Neighbor {
    /// All cases except `Ordinary`.
    pub const HOSTILE: [Self; 6] = [
        Self::RandomSources,
        Self::LimitedRandomSources,
        Self::PausedRandomSources,
        Self::Colliding,
        Self::Broadcasts,
        Self::LimitedBroadcasts,
    ];

    /// Returns the name used in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ordinary => "ordinary traffic",
            Self::RandomSources => "random sources to unknown destinations",
            Self::LimitedRandomSources => "random sources, with storm control",
            Self::PausedRandomSources => "random sources, with storm control and back-pressure",
            Self::Colliding => "addresses that collide under CRC32",
            Self::Broadcasts => "broadcast storm",
            Self::LimitedBroadcasts => "broadcast storm, with storm control",
        }
    }
}

/// Result for good traffic under one kind of attack.
#[derive(Clone, Debug, Serialize)]
pub struct HostilePoint {
    /// The traffic on the other port.
    pub neighbor: Neighbor,
    /// Cycles per good frame.
    pub good: Summary,
    /// Cycles spent on the other port, per good frame.
    pub hostile: Summary,
    /// The rate of good frames, as a fraction of their rate next to ordinary traffic.
    pub kept: Summary,
}

/// Measures every kind of attack `runs` times, alternating with ordinary traffic.
pub fn measure(isa: Isa, runs: usize) -> Result<Vec<HostilePoint>, SceneError> {
    let mut points = Vec::new();
    for neighbor in Neighbor::HOSTILE {
        let mut ordinary = Scene::new(Neighbor::Ordinary, isa)?;
        let mut attack = Scene::new(neighbor, isa)?;
        let (mut good, mut hostile, mut kept) = (Vec::new(), Vec::new(), Vec::new());
        for run in 0..=runs {
            let (usual, seen) = (ordinary.run()?, attack.run()?);
            // The first run warms everything up.
            if run > 0 {
                good.push(seen.0);
                hostile.push(seen.1);
                kept.push((usual.0 + usual.1) / (seen.0 + seen.1));
            }
        }
        let [good, hostile, kept] = [good, hostile, kept].map(Summary::of);
        points.push(HostilePoint { neighbor, good, hostile, kept });
    }
    Ok(points)
}

/// Sends `bursts` bursts on each port for instruction counting. Returns the number of frames sent.
pub fn count(neighbor: Neighbor, isa: Isa, bursts: usize) -> Result<u64, SceneError> {
    let mut scene = Scene::new(neighbor, isa)?;
    // An uncounted first run uses up the storm control tokens.
    scene.run()?;
    let before = scene.devices.sent;
    scene.run_by(bursts, Scene::counted_forwarding)?;
    Ok(scene.devices.sent - before)
}

fn site(neighbor: Neighbor) -> String {
    let storm = match neighbor {
        Neighbor::LimitedBroadcasts => "{broadcast: 1000}",
        Neighbor::LimitedRandomSources | Neighbor::PausedRandomSources => "{unknownUnicast: 1000}",
        _ => "{broadcast: unlimited, unknownUnicast: unlimited}",
    };
    format!(
        "
hosts: [{{name: gw}}]
bridges: [{{name: b}}]
accessPorts:
- {{name: good, bridge: b, host: gw, interface: good}}
- {{name: other, bridge: b, host: gw, interface: other, stormControl: {storm}}}
- {{name: server, bridge: b, host: gw, interface: server}}
- {{name: more, bridge: b, host: gw, interface: more}}
"
    )
}

#[derive(Debug)]
struct Scene {
    neighbor: Neighbor,
    rig: Rig,
    devices: Devices,
    burst: FrameBurst<PoolFrame>,
    colliding: Colliding,
    /// Number of frames generated so far.
    made: u64,
    /// The back-pressure that the last burst requested.
    pause: Pause,
    ticks: u64,
    learner_steps: u64,
}

/// Returns the MAC of end host `number` behind `port`.
fn host_mac(port: InterfaceId, number: u64) -> u64 {
    0x0200_0000_0000 | (u64::from(port.0) + 1) << 32 | number
}

const SERVER: InterfaceId = InterfaceId(2);

impl Scene {
    fn new(neighbor: Neighbor, isa: Isa) -> Result<Self, SceneError> {
        let interfaces = ["good", "other", "server", "more"].map(String::from);
        let rig = Rig::new(&site(neighbor), interfaces, 8 * MACS_PER_PORT as usize, isa)?;
        let mut scene = Self {
            neighbor,
            rig,
            devices: Devices::new(8 * BURST),
            burst: FrameBurst::new(),
            colliding: Colliding::new(),
            made: 0,
            pause: Pause::NONE,
            ticks: 0,
            learner_steps: 0,
        };
        for port in [GOOD, HOSTILE, SERVER] {
            for number in 0..u64::from(MACS_PER_PORT) {
                scene.push((host_mac(port, number), host_mac(GOOD, 0)));
                if scene.burst.is_full() {
                    scene.forward(port);
                }
            }
            scene.forward(port);
            scene.learn();
        }
        let (learned, end_hosts) = (scene.rig.control.learned(), 3 * u64::from(MACS_PER_PORT));
        if learned != end_hosts {
            return Err(SceneError::NotLearned { learned, stations: end_hosts });
        }
        Ok(scene)
    }

    fn push(&mut self, (source, destination): (u64, u64)) {
        let Some(mut frame) = self.devices.free.pop() else { return };
        let [_, _, a, b, c, d, e, f] = destination.to_be_bytes();
        let [_, _, g, h, i, j, k, l] = source.to_be_bytes();
        let bytes = u16::try_from(ethernet::MIN_FRAME_LEN).unwrap_or(60);
        frame.receive([a, b, c, d, e, f, g, h, i, j, k, l, 0x08, 0x00], bytes);
        let _ = self.burst.try_push(frame);
    }

    /// Returns the source and destination MACs of a port's next frame.
    fn addresses(&mut self, port: InterfaceId) -> (u64, u64) {
        self.made = self.made.wrapping_add(1);
        let word = scatter(self.made);
        let number = |word: u64| word % u64::from(MACS_PER_PORT);
        let known = (host_mac(port, number(word)), host_mac(SERVER, number(word >> 32)));
        if port == GOOD {
            return known;
        }
        match self.neighbor {
            Neighbor::Ordinary => known,
            Neighbor::RandomSources
            | Neighbor::LimitedRandomSources
            | Neighbor::PausedRandomSources => (individual(word), individual(scatter(word))),
            Neighbor::Colliding => {
                (self.colliding.address(word), self.colliding.address(scatter(word)))
            }
            Neighbor::Broadcasts | Neighbor::LimitedBroadcasts => (known.0, u64::MAX >> 16),
        }
    }

    #[inline]
    fn forward(&mut self, port: InterfaceId) -> u64 {
        self.ticks += 1;
        let begin = fwd::time_stamp();
        self.rig.forwarder.worker.poll_image();
        self.pause =
            self.rig.forwarder.worker.burst(&mut self.devices, port, &mut self.burst, self.ticks);
        self.rig.forwarder.worker.flush(&mut self.devices, self.ticks);
        fwd::time_stamp() - begin
    }

    /// Runs only the forwarder. Callgrind counts the instructions inside functions of this name.
    #[inline(never)]
    fn counted_forwarding(&mut self, port: InterfaceId) -> u64 {
        self.forward(port)
    }

    /// Runs one learner iteration. Time advances by only 1 ns, so that entries do not age during a measurement.
    fn learn(&mut self) {
        self.learner_steps += 1;
        self.rig.control.learner.poll(Duration::from_nanos(self.learner_steps));
    }

    /// Returns the cycles per good frame spent on the good port and on the other port. Fails unless every good frame is
    /// sent once.
    fn run(&mut self) -> Result<(f64, f64), SceneError> {
        self.run_by(BURSTS, Self::forward)
    }

    fn run_by(
        &mut self,
        bursts: usize,
        forward: impl Fn(&mut Self, InterfaceId) -> u64,
    ) -> Result<(f64, f64), SceneError> {
        let (mut good, mut hostile) = (Vec::with_capacity(bursts), Vec::with_capacity(bursts));
        let (mut sent, mut copies, mut pause) = (0, 0, Pause::NONE);
        for _ in 0..bursts {
            let before = (self.devices.sent, self.devices.copies);
            for _ in 0..BURST {
                let addresses = self.addresses(GOOD);
                self.push(addresses);
            }
            good.push(forward(self, GOOD));
            sent += self.devices.sent - before.0;
            copies += self.devices.copies - before.1;
            if self.neighbor == Neighbor::PausedRandomSources && pause.skip_poll() {
                continue;
            }
            for _ in 0..BURST {
                let addresses = self.addresses(HOSTILE);
                self.push(addresses);
            }
            hostile.push(forward(self, HOSTILE));
            pause = self.pause;
            self.learn();
        }
        let offered = (bursts * BURST) as u64;
        if sent != offered || copies != 0 || !self.rig.forwarder.is_balanced() {
            let (expected, expected_copies) = (offered, 0);
            return Err(SceneError::Lost { offered, sent, expected, copies, expected_copies });
        }
        let each = |bursts| undisturbed(bursts) / as_float(BURST as u64);
        let polled = as_float(hostile.len() as u64) / as_float(bursts as u64);
        Ok((each(good), each(hostile) * polled))
    }
}

/// Derives a unicast MAC from a random word.
const fn individual(word: u64) -> u64 {
    0x0200_0000_0000 | word & 0x00ff_ffff_ffff
}

/// The finaliser of `SplitMix64`.
const fn scatter(word: u64) -> u64 {
    let word = word.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

/// Generates MACs whose CRC32 values share their low 17 bits. CRC32 is linear, so an attacker can find such addresses
/// regardless of the table's seed: they are XOR combinations of bit patterns that leave those bits unchanged.
#[derive(Debug)]
struct Colliding(Vec<u64>);

impl Colliding {
    /// Number of freely chosen address bits. The first byte is fixed, to keep the address unicast.
    const BITS: u32 = 40;
    const MASK: u32 = 0x1_ffff;

    /// Computes a basis of the colliding bit patterns by Gaussian elimination.
    fn new() -> Self {
        // Pivots, indexed by the highest CRC bit that each changes.
        let mut pivots = [None; u32::BITS as usize];
        let mut basis = Vec::new();
        for bit in 0..Self::BITS {
            let (mut sum, mut address) = (crc_delta(1 << bit) & Self::MASK, 1_u64 << bit);
            while let Some(highest) = sum.checked_ilog2() {
                let Some(pivot) = pivots.get_mut(highest as usize) else { break };
                let Some((its_sum, its_address)) = *pivot else {
                    *pivot = Some((sum, address));
                    break;
                };
                (sum, address) = (sum ^ its_sum, address ^ its_address);
            }
            if sum == 0 {
                basis.push(address);
            }
        }
        Self(basis)
    }

    /// Returns the colliding MAC that the bits of `word` select.
    fn address(&self, word: u64) -> u64 {
        let chosen = self.0.iter().enumerate().filter(|(bit, _)| word >> bit & 1 != 0);
        0x0200_0000_0000 ^ chosen.fold(0, |sum, (_, address)| sum ^ address)
    }
}

/// The CRC32 (IEEE 802.3) of an address.
fn crc32(address: u64) -> u32 {
    let [_, _, bytes @ ..] = address.to_be_bytes();
    let mut crc = u32::MAX;
    for byte in bytes {
        crc ^= u32::from(byte);
        for _ in 0..8 {
            crc = crc >> 1 ^ (0xedb8_8320 & (crc & 1).wrapping_neg());
        }
    }
    !crc
}

/// Returns the CRC32 bits that flip when these address bits flip.
fn crc_delta(bits: u64) -> u32 {
    crc32(bits) ^ crc32(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bridge_model::types::MacAddr;

    #[test]
    fn crc32_matches_ieee_802_3() {
        // The standard check value of "123456789" needs nine bytes; this is the CRC of its first six.
        assert_eq!(crc32(0x3132_3334_3536), 0x0972_d361);
    }

    #[test]
    fn colliding_macs_are_distinct_and_share_low_crc_bits() {
        let colliding = Colliding::new();
        let addresses: std::collections::BTreeSet<u64> =
            (0..10_000).map(|number| colliding.address(scatter(number))).collect();
        assert!(addresses.len() > 9_900, "{}", addresses.len());
        let ends = |address: &u64| crc32(*address) & Colliding::MASK;
        let first = addresses.first().map(ends);
        assert!(addresses.iter().all(|address| Some(ends(address)) == first));
        assert!(addresses.iter().all(|address| !MacAddr::from_u64(*address).is_group()));
    }
}
