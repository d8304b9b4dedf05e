//! Verifies and counts every received frame.

use bridge_model::types::Tpid;
use rte_rs::direct::Access;
use wire::reserved::PROBE;

use crate::flow::Tagging;
use crate::lacp::{self, LacpFrame};
use crate::latency::Latency;
use crate::probe::{ETHER_TYPE, Probe};
use crate::profile::Stream;
use crate::tally::Tally;
use crate::template::{Shape, Template, payload};
use crate::tunnel::{ArpFrame, Tunnel};
use crate::window::{Arrival, Window};

/// The sink's expectations and receive state for one stream.
#[derive(Debug)]
struct Expected {
    to: usize,
    arrives: Tagging,
    window: Window,
    /// Whether latency is recorded. Without a rate it would only reflect queue lengths.
    is_paced: bool,
    latency: Latency,
}

/// The receiving end of all streams.
#[derive(Debug)]
pub struct Sink {
    run: u16,
    expected: Vec<Expected>,
    /// The tunnel in which frames arrive, by interface.
    tunnels: Vec<Option<Tunnel>>,
    /// The stream of the frame just received, whose next frames may take the fast path; `None` for a rate-limited
    /// stream.
    last_received: Option<u16>,
    /// The counts of each stream.
    pub tallies: Vec<Tally>,
    /// Our frames that were corrupted in transit, and so cannot be attributed to a stream.
    pub corrupt: u64,
    /// Received frames that did not come from the generator.
    pub foreign: u64,
    /// The reply to the last LACPDU received.
    pub lacp_answer: Option<LacpFrame>,
}

/// The reason why a frame is not counted for a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rejection {
    Foreign,
    Corrupt,
    /// The frame belongs to an earlier run.
    Stale,
}

/// The contents of a verified frame.
struct Verified {
    probe: Probe,
    /// The VID or VNI.
    number: Option<u32>,
    is_group: bool,
}

impl Sink {
    /// Creates the sink for run number `run`. All memory is allocated here.
    pub fn new(
        streams: &[Stream],
        run: u16,
        ticks_per_second: u64,
    ) -> Result<Self, hdrhistogram::CreationError> {
        let expected = streams.iter().map(|stream| {
            let latency = Latency::new(ticks_per_second)?;
            let Stream { to, arrives, .. } = *stream;
            let is_paced = stream.rate.is_some();
            Ok(Expected { to, arrives, window: Window::default(), is_paced, latency })
        });
        let ports = streams.iter().map(|stream| stream.to + 1).max().unwrap_or_default();
        let mut tunnels = vec![None; ports];
        for stream in streams {
            if let Some(slot) = tunnels.get_mut(stream.to) {
                *slot = stream.arrives.tunnel();
            }
        }
        Ok(Self {
            run,
            expected: expected.collect::<Result<_, _>>()?,
            tunnels,
            last_received: None,
            tallies: vec![Tally::default(); streams.len()],
            corrupt: 0,
            foreign: 0,
            lacp_answer: None,
        })
    }

    /// Verifies and counts the frames that interface `port` received at `now`. An ARP request for a tunnel endpoint is
    /// not counted; its reply is returned.
    #[inline(never)]
    pub fn verify(&mut self, port: usize, mut frames: &[&[u8]], now: u64) -> Option<ArpFrame> {
        let mut answer = None;
        while let [frame, rest @ ..] = frames {
            Access::Read.look_ahead(frames, 0);
            frames = rest;
            answer = self.verify_one(port, frame, now).or(answer);
            if let Some(stream) = self.last_received.take() {
                frames = &frames[self.count_in_order(stream, frames)..];
            }
        }
        answer
    }

    /// Fast path: counts the leading frames that are intact and next in sequence for `stream`, and returns their
    /// number.
    fn count_in_order(&mut self, stream: u16, frames: &[&[u8]]) -> usize {
        let expected = &mut self.expected[usize::from(stream)];
        let row = InOrderRun {
            run: self.run,
            stream,
            sequence: expected.window.next(),
            first: expected.arrives.number(0).unwrap_or_default(),
        };
        let count = match (Shape::of(expected.arrives), expected.arrives.tunnel()) {
            (Shape::Untagged, _) => row.count(frames, |frame| untagged(frame, None)),
            (Shape::Tagged, _) => row.count(frames, tagged),
            (Shape::Vxlan, Some(tunnel)) => row.count(frames, |frame| {
                let (vni, inner) = tunnel.decapsulate_fast(frame)?;
                untagged(inner, Some(vni))
            }),
            _ => 0,
        };
        expected.window.extend(count as u64);
        self.tallies[usize::from(stream)].received += count as u64;
        count
    }

    #[inline]
    fn verify_one(&mut self, port: usize, frame: &[u8], now: u64) -> Option<ArpFrame> {
        let seen = match self.tunnels.get(port) {
            Some(Some(tunnel)) => decapsulate(tunnel, frame, self.run),
            _ => read(frame, self.run),
        };
        match seen {
            Ok(seen) => self.count(port, &seen, now),
            // Do not count a gateway's legacy loop probes as corrupt: they have the same `EtherType` as the generator's
            // frames.
            Err(Rejection::Corrupt) if frame.starts_with(&PROBE.octets()) => self.foreign += 1,
            Err(Rejection::Corrupt) => self.corrupt += 1,
            Err(Rejection::Foreign) => {
                let tunnel = self.tunnels.get(port).copied().flatten();
                if let Some((_, answer)) = tunnel.and_then(|tunnel| tunnel.handle_arp(frame)) {
                    return answer;
                }
                self.lacp_answer = lacp::answer(frame, port).or(self.lacp_answer);
                self.foreign += 1;
            }
            Err(Rejection::Stale) => {}
        }
        None
    }

    #[inline]
    fn count(&mut self, port: usize, seen: &Verified, now: u64) {
        let Probe { stream, lane, sequence, stamp, .. } = seen.probe;
        let index = usize::from(stream);
        let (Some(expected), Some(tally)) =
            (self.expected.get_mut(index), self.tallies.get_mut(index))
        else {
            self.foreign += 1;
            return;
        };
        if lane == Probe::MALFORMED {
            tally.malformed_received += 1;
        } else if port != expected.to {
            let count = if seen.is_group { &mut tally.copies } else { &mut tally.wrong_port };
            *count += 1;
        } else if seen.number != expected.arrives.number(lane) {
            tally.wrong_vlan += 1;
        } else {
            match expected.window.record(sequence) {
                Arrival::InOrder => tally.received += 1,
                Arrival::Reordered => {
                    tally.received += 1;
                    tally.reordered += 1;
                }
                Arrival::Duplicate => {
                    tally.duplicates += 1;
                    return;
                }
                Arrival::Late => {
                    tally.late += 1;
                    return;
                }
            }
            if expected.is_paced {
                expected.latency.record(stamp, now);
            } else {
                self.last_received = Some(stream);
            }
        }
    }

    /// Total number of correctly received frames, over all streams.
    pub fn received(&self) -> u64 {
        self.tallies.iter().map(|tally| tally.received).sum()
    }

    /// The latencies of each stream.
    pub fn latencies(&self) -> impl Iterator<Item = &Latency> {
        self.expected.iter().map(|expected| &expected.latency)
    }
}

/// The expected header values of consecutive frames of one stream.
#[derive(Clone, Copy)]
struct InOrderRun {
    run: u16,
    stream: u16,
    /// Sequence number of the first frame.
    sequence: u64,
    /// The VID or VNI of the stream's first VLAN.
    first: u32,
}

/// A frame's MACs, its VID or VNI, and its bytes from the probe on.
type Parts<'f> = (&'f [u8; 12], Option<u32>, &'f [u8]);

impl InOrderRun {
    /// Returns the number of leading `frames` that continue the sequence.
    #[inline(never)]
    fn count(self, frames: &[&[u8]], split: impl Fn(&[u8]) -> Option<Parts<'_>>) -> usize {
        let belongs = |frame, sequence| {
            let (addresses, number, rest) = split(frame)?;
            let (wire, rest) = rest.split_first_chunk()?;
            let probe = Probe::decode(addresses, wire)?;
            let is_next = (probe.run, probe.stream) == (self.run, self.stream)
                && probe.sequence == sequence
                && probe.lane != Probe::MALFORMED
                && number.is_none_or(|number| number == self.first + u32::from(probe.lane));
            (is_next && is_payload(rest, probe.data_len)).then_some(())
        };
        for (index, frame) in frames.iter().enumerate() {
            Access::Read.look_ahead(frames, index);
            if belongs(frame, self.sequence + index as u64).is_none() {
                return index;
            }
        }
        frames.len()
    }
}

#[inline(always)]
fn untagged(frame: &[u8], vni: Option<u32>) -> Option<Parts<'_>> {
    let (addresses, rest) = frame.split_first_chunk()?;
    Some((addresses, vni, strip_type(ETHER_TYPE, rest)?))
}

#[inline(always)]
fn tagged(frame: &[u8]) -> Option<Parts<'_>> {
    let (addresses, rest) = frame.split_first_chunk()?;
    let (tci, rest) = ether_type(strip_type(Tpid::CTag.ether_type(), rest)?).ok()?;
    Some((addresses, Some(u32::from(tci & 0x0fff)), strip_type(ETHER_TYPE, rest)?))
}

#[inline(always)]
fn strip_type(expected: u16, bytes: &[u8]) -> Option<&[u8]> {
    let (found, rest) = ether_type(bytes).ok()?;
    (found == expected).then_some(rest)
}

/// Whether `found` is the expected payload after a probe with this `data_len`.
#[inline(always)]
fn is_payload(found: &[u8], data_len: u16) -> bool {
    /// Payload length of the shortest frame, which is compared without calling `memcmp`.
    const SHORTEST: usize = Template::MIN_LEN - wire::ethernet::HEADER_LEN - Probe::LEN;
    const { assert!(SHORTEST == size_of::<u128>() + size_of::<u16>()) };
    if usize::from(data_len) == Probe::LEN + SHORTEST {
        let ends = |bytes: &[u8]| {
            Some((
                u128::from_ne_bytes(*bytes.first_chunk()?),
                u16::from_ne_bytes(*bytes.last_chunk()?),
            ))
        };
        return found.len() == SHORTEST && ends(found) == payload(SHORTEST).and_then(ends);
    }
    usize::from(data_len & !Probe::HOLLOW) == Probe::LEN + found.len()
        && (data_len & Probe::HOLLOW != 0 || Some(found) == payload(found.len()))
}

/// Decapsulates and verifies a frame. An inner frame with a tag gets no VNI, and so counts as being in a wrong VLAN.
#[inline]
fn decapsulate(tunnel: &Tunnel, frame: &[u8], run: u16) -> Result<Verified, Rejection> {
    let (vni, inner) = tunnel.decapsulate(frame).ok_or(Rejection::Foreign)?;
    let seen = read(inner, run)?;
    Ok(Verified { number: seen.number.is_none().then_some(vni), ..seen })
}

/// Parses a frame and verifies every byte of it.
#[inline]
fn read(frame: &[u8], run: u16) -> Result<Verified, Rejection> {
    let (addresses, rest) = frame.split_first_chunk::<12>().ok_or(Rejection::Foreign)?;
    let (ether_type, rest) = ether_type(rest)?;
    let (number, ether_type, rest) = if Tpid::from_ether_type(ether_type).is_some() {
        let (tci, rest) = self::ether_type(rest)?;
        let (ether_type, rest) = self::ether_type(rest)?;
        (Some(u32::from(tci & 0x0fff)), ether_type, rest)
    } else {
        (None, ether_type, rest)
    };
    if ether_type != ETHER_TYPE {
        return Err(Rejection::Foreign);
    }
    let (wire, rest) = rest.split_first_chunk().ok_or(Rejection::Corrupt)?;
    let probe = Probe::decode(addresses, wire).ok_or(Rejection::Corrupt)?;
    if probe.run != run {
        return Err(Rejection::Stale);
    }
    // Only a minimum-length frame may have padding after the payload.
    let len = usize::from(probe.data_len).wrapping_sub(Probe::LEN);
    let unpadded = rest.get(..len).filter(|_| frame.len() <= Template::MIN_LEN);
    if !is_payload(unpadded.unwrap_or(rest), probe.data_len) {
        return Err(Rejection::Corrupt);
    }
    Ok(Verified { probe, number, is_group: addresses[0] & 1 != 0 })
}

/// Splits off a big-endian 16-bit field.
#[inline]
fn ether_type(bytes: &[u8]) -> Result<(u16, &[u8]), Rejection> {
    let (word, rest) = bytes.split_first_chunk().ok_or(Rejection::Foreign)?;
    Ok((u16::from_be_bytes(*word), rest))
}

#[cfg(test)]
mod tests;
