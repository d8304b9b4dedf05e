//! Judges every frame that arrives.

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

/// What the sink expects of a stream, and what came of it.
#[derive(Debug)]
struct Expected {
    to: usize,
    arrives: Tagging,
    window: Window,
    /// Without a rate, a latency would tell how long the queues are.
    is_paced: bool,
    latency: Latency,
}

/// The receiving end of all streams.
#[derive(Debug)]
pub struct Sink {
    run: u16,
    expected: Vec<Expected>,
    /// By interface: frames there come in tunnels.
    tunnels: Vec<Option<Tunnel>>,
    /// The stream of the frame just received, unless it has a rate.
    last_received: Option<u16>,
    /// One for each stream.
    pub tallies: Vec<Tally>,
    /// Frames of ours that were changed on the way: whose they were cannot be trusted.
    pub corrupt: u64,
    /// Frames that nobody here sent.
    pub foreign: u64,
    /// What a LAG partner would answer to the last LACPDU among those.
    pub lacp_answer: Option<LacpFrame>,
}

/// Why a frame is not counted for a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Odd {
    Foreign,
    Corrupt,
    /// Of an earlier run.
    Stale,
}

/// What a frame says, once it is known to be intact.
struct Seen {
    probe: Probe,
    /// The VID or VNI.
    number: Option<u32>,
    is_group: bool,
}

impl Sink {
    /// For the frames of run number `run`. All its memory is allocated here.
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
            if let Some(place) = tunnels.get_mut(stream.to) {
                *place = stream.arrives.tunnel();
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

    /// Counts frames that interface number `port` received at `now`. A question for the MAC of a
    /// tunnel's end is not counted, and the answer comes back.
    #[inline(never)]
    pub fn judge(&mut self, port: usize, mut frames: &[&[u8]], now: u64) -> Option<ArpFrame> {
        let mut answer = None;
        while let [frame, rest @ ..] = frames {
            Access::Read.look_ahead(frames, 0);
            frames = rest;
            answer = self.judge_one(port, frame, now).or(answer);
            if let Some(stream) = self.last_received.take() {
                frames = &frames[self.follow(stream, frames)..];
            }
        }
        answer
    }

    /// Counts as many frames as are intact and the very next of a stream, which is the usual case.
    fn follow(&mut self, stream: u16, frames: &[&[u8]]) -> usize {
        let expected = &mut self.expected[usize::from(stream)];
        let row = Row {
            run: self.run,
            stream,
            sequence: expected.window.next(),
            first: expected.arrives.number(0).unwrap_or_default(),
        };
        let count = match (Shape::of(expected.arrives), expected.arrives.tunnel()) {
            (Shape::Untagged, _) => row.count(frames, |frame| untagged(frame, None)),
            (Shape::Tagged, _) => row.count(frames, tagged),
            (Shape::Vxlan, Some(tunnel)) => row.count(frames, |frame| {
                let (vni, inner) = tunnel.open_plain_vxlan(frame)?;
                untagged(inner, Some(vni))
            }),
            _ => 0,
        };
        expected.window.extend(count as u64);
        self.tallies[usize::from(stream)].received += count as u64;
        count
    }

    #[inline]
    fn judge_one(&mut self, port: usize, frame: &[u8], now: u64) -> Option<ArpFrame> {
        let seen = match self.tunnels.get(port) {
            Some(Some(tunnel)) => unwrap(tunnel, frame, self.run),
            _ => read(frame, self.run),
        };
        match seen {
            Ok(seen) => self.count(port, &seen, now),
            // A gateway's legacy probes for loops have the same EtherType.
            Err(Odd::Corrupt) if frame.starts_with(&PROBE.octets()) => self.foreign += 1,
            Err(Odd::Corrupt) => self.corrupt += 1,
            Err(Odd::Foreign) => {
                let tunnel = self.tunnels.get(port).copied().flatten();
                if let Some((_, answer)) = tunnel.and_then(|tunnel| tunnel.hear(frame)) {
                    return answer;
                }
                self.lacp_answer = lacp::answer(frame, port).or(self.lacp_answer);
                self.foreign += 1;
            }
            Err(Odd::Stale) => {}
        }
        None
    }

    #[inline]
    fn count(&mut self, port: usize, seen: &Seen, now: u64) {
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
            match expected.window.note(sequence) {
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

    /// Frames received as they should be, of all streams.
    pub fn received(&self) -> u64 {
        self.tallies.iter().map(|tally| tally.received).sum()
    }

    /// The latencies of each stream.
    pub fn latencies(&self) -> impl Iterator<Item = &Latency> {
        self.expected.iter().map(|expected| &expected.latency)
    }
}

/// Frames that follow each other in a stream.
#[derive(Clone, Copy)]
struct Row {
    run: u16,
    stream: u16,
    /// That of the first frame.
    sequence: u64,
    /// The VID or VNI of lane 0.
    first: u32,
}

/// A frame's addresses, its VID or VNI, and all from the probe on.
type Parts<'f> = (&'f [u8; 12], Option<u32>, &'f [u8]);

impl Row {
    /// How many of the frames, from the first on, belong to it.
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
            (is_next && is_payload(rest, probe.octets)).then_some(())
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
    Some((addresses, vni, behind(ETHER_TYPE, rest)?))
}

#[inline(always)]
fn tagged(frame: &[u8]) -> Option<Parts<'_>> {
    let (addresses, rest) = frame.split_first_chunk()?;
    let (tci, rest) = ether_type(behind(Tpid::CTag.ether_type(), rest)?).ok()?;
    Some((addresses, Some(u32::from(tci & 0x0fff)), behind(ETHER_TYPE, rest)?))
}

#[inline(always)]
fn behind(expected: u16, octets: &[u8]) -> Option<&[u8]> {
    let (found, rest) = ether_type(octets).ok()?;
    (found == expected).then_some(rest)
}

/// Whether this is what follows a probe with these `octets`.
#[inline(always)]
fn is_payload(found: &[u8], octets: u16) -> bool {
    /// That of the shortest frame, which is compared without a call.
    const SHORTEST: usize = Template::OCTETS_MIN - wire::ethernet::HEADER_LEN - Probe::LEN;
    const { assert!(SHORTEST == size_of::<u128>() + size_of::<u16>()) };
    if usize::from(octets) == Probe::LEN + SHORTEST {
        let ends = |bytes: &[u8]| {
            Some((
                u128::from_ne_bytes(*bytes.first_chunk()?),
                u16::from_ne_bytes(*bytes.last_chunk()?),
            ))
        };
        return found.len() == SHORTEST && ends(found) == payload(SHORTEST).and_then(ends);
    }
    usize::from(octets & !Probe::HOLLOW) == Probe::LEN + found.len()
        && (octets & Probe::HOLLOW != 0 || Some(found) == payload(found.len()))
}

/// Takes a frame out of its tunnel and reads it. One that has a tag in there is in no VLAN that it should be in.
#[inline]
fn unwrap(tunnel: &Tunnel, frame: &[u8], run: u16) -> Result<Seen, Odd> {
    let (vni, inner) = tunnel.open(frame).ok_or(Odd::Foreign)?;
    let seen = read(inner, run)?;
    Ok(Seen { number: seen.number.is_none().then_some(vni), ..seen })
}

/// Reads a frame and checks every octet of it.
#[inline]
fn read(frame: &[u8], run: u16) -> Result<Seen, Odd> {
    let (addresses, rest) = frame.split_first_chunk::<12>().ok_or(Odd::Foreign)?;
    let (ether_type, rest) = ether_type(rest)?;
    let (number, ether_type, rest) = if Tpid::from_ether_type(ether_type).is_some() {
        let (tci, rest) = self::ether_type(rest)?;
        let (ether_type, rest) = self::ether_type(rest)?;
        (Some(u32::from(tci & 0x0fff)), ether_type, rest)
    } else {
        (None, ether_type, rest)
    };
    if ether_type != ETHER_TYPE {
        return Err(Odd::Foreign);
    }
    let (wire, rest) = rest.split_first_chunk().ok_or(Odd::Corrupt)?;
    let probe = Probe::decode(addresses, wire).ok_or(Odd::Corrupt)?;
    if probe.run != run {
        return Err(Odd::Stale);
    }
    // Behind the payload there can be padding, and only in the shortest of frames.
    let len = usize::from(probe.octets).wrapping_sub(Probe::LEN);
    let unpadded = rest.get(..len).filter(|_| frame.len() <= Template::OCTETS_MIN);
    if !is_payload(unpadded.unwrap_or(rest), probe.octets) {
        return Err(Odd::Corrupt);
    }
    Ok(Seen { probe, number, is_group: addresses[0] & 1 != 0 })
}

/// The next 16 bits.
#[inline]
fn ether_type(octets: &[u8]) -> Result<(u16, &[u8]), Odd> {
    let (word, rest) = octets.split_first_chunk().ok_or(Odd::Foreign)?;
    Ok((u16::from_be_bytes(*word), rest))
}

#[cfg(test)]
mod tests;
