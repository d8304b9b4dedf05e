//! Verifies and counts every received frame.

use bridge_model::types::Tpid;
use rte_rs::direct::Access;
use wire::reserved::PROBE;

use crate::flow::Tagging;
use crate::inner::Inner;
use crate::lacp::{self, LacpFrame};
use crate::latency::Latency;
use crate::neighbor::NeighborFrame;
use crate::probe::Probe;
use crate::profile::Stream;
use crate::share::Share;
use crate::tally::Tally;
use crate::template::{Shape, Template, payload};
use crate::tunnel::{Opened, Tunnel};
use crate::window::{Arrival, Window};

/// The sink's expectations and receive state for one stream.
#[derive(Debug)]
struct Expected {
    to: usize,
    arrives: Tagging,
    /// Whether frames arrive on two uplinks.
    is_split: bool,
    /// Selects the runs of in-order frames that are verified in full.
    verified: Share,
    window: Window,
    /// Whether latency is recorded. Without a rate it would only reflect queue lengths.
    is_paced: bool,
    latency: Latency,
}

/// The sink's view of an interface.
#[derive(Clone, Copy, Debug)]
struct Ingress {
    /// The interface that its frames count as arriving on: itself or, for a second uplink, the first.
    counts_as: usize,
    /// The tunnel in which frames arrive.
    tunnel: Option<Tunnel>,
}

/// The receiving end of all streams.
#[derive(Debug)]
pub struct Sink {
    run: u8,
    expected: Vec<Expected>,
    /// The receiving interfaces, by index.
    ingresses: Vec<Ingress>,
    /// The stream of the frame just received if that was next in sequence, so that its successors try the fast path.
    last_received: Option<u8>,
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
struct Verified<'f> {
    probe: Probe,
    addresses: &'f [u8; 12],
    /// The VID or VNI.
    number: Option<u32>,
    /// The indices of the source and destination VTEPs; zeros without a tunnel.
    vteps: (u32, u32),
}

impl Verified<'_> {
    /// Whether the frame went between the VTEPs of its two MACs.
    #[inline(always)]
    fn has_right_vteps(&self, tunnel: &Tunnel) -> bool {
        let [_, _, a, b, c, d, _, _, e, f, g, h] = *self.addresses;
        let source = tunnel.their_vteps.select(self.probe.lane, u32::from_be_bytes([e, f, g, h]));
        let destination =
            tunnel.our_vteps.select(self.probe.lane, u32::from_be_bytes([a, b, c, d]));
        self.vteps == (source, destination)
    }
}

impl Sink {
    /// Creates the sink for run number `run`. All memory is allocated here.
    pub fn new(
        streams: &[Stream],
        run: u8,
        ticks_per_second: u64,
    ) -> Result<Self, hdrhistogram::CreationError> {
        let expected = streams.iter().map(|stream| {
            let latency = Latency::new(ticks_per_second)?;
            let Stream { to, arrives, .. } = *stream;
            let (is_paced, is_split) = (stream.rate.is_some(), stream.also_to.is_some());
            // Only a full verification tells a broadcast's copies for different peers apart.
            let has_replicas = stream.broadcast > 0.0 && stream.copies() != Some(1);
            let share = if has_replicas { 1.0 } else { stream.verified };
            let (verified, window) = (Share::new(share), Window::default());
            Ok(Expected { to, arrives, is_split, verified, window, is_paced, latency })
        });
        let ends = streams.iter().flat_map(|stream| {
            let also = stream.also_to.map(|(port, tunnel)| (port, Some(tunnel)));
            let ends = std::iter::once((stream.to, stream.arrives.tunnel())).chain(also);
            ends.map(|(port, tunnel)| (port, Ingress { counts_as: stream.to, tunnel }))
        });
        let mut ingresses = Vec::new();
        for (port, ingress) in ends {
            ingresses.extend(
                (ingresses.len()..=port).map(|counts_as| Ingress { counts_as, tunnel: None }),
            );
            ingresses[port] = ingress;
        }
        Ok(Self {
            run,
            expected: expected.collect::<Result<_, _>>()?,
            ingresses,
            last_received: None,
            tallies: vec![Tally::default(); streams.len()],
            corrupt: 0,
            foreign: 0,
            lacp_answer: None,
        })
    }

    /// Verifies and counts the frames that interface `port` received at `now`. An ARP or ND request for a tunnel
    /// endpoint is not counted; its reply is returned.
    #[inline(never)]
    pub fn verify(&mut self, port: usize, mut frames: &[&[u8]], now: u64) -> Option<NeighborFrame> {
        let unknown = Ingress { counts_as: port, tunnel: None };
        let Ingress { counts_as, tunnel } = self.ingresses.get(port).copied().unwrap_or(unknown);
        let (tunnel, mut answer) = (tunnel.as_ref(), None);
        while let [frame, rest @ ..] = frames {
            Access::Read.look_ahead(frames, 0);
            frames = rest;
            let seen = match tunnel {
                Some(tunnel) => decapsulate(tunnel, frame, self.run),
                None => read(frame, self.run),
            };
            match seen {
                Ok(seen) => self.count(counts_as, tunnel, &seen, now),
                Err(rejection) => answer = self.reject(rejection, port, tunnel, frame).or(answer),
            }
            if let Some(stream) = self.last_received.take() {
                frames = &frames[self.count_in_order(stream, tunnel, frames, now)..];
            }
        }
        answer
    }

    /// Fast path: counts the leading frames that are intact and next in sequence for `stream`, and returns their
    /// number.
    fn count_in_order(
        &mut self,
        stream: u8,
        tunnel: Option<&Tunnel>,
        frames: &[&[u8]],
        now: u64,
    ) -> usize {
        let (expected, run) = (&mut self.expected[usize::from(stream)], self.run);
        let row = InOrderRun {
            stream,
            sequence: expected.window.next(),
            now,
            latency: expected.is_paced.then_some(&mut expected.latency),
        };
        let (first, network) = (expected.arrives.number(0), Shape::of(expected.arrives).network());
        let has_number = |seen: &Verified<'_>| {
            seen.number == first.map(|first| first + u32::from(seen.probe.lane))
        };
        let count = match tunnel {
            _ if !expected.verified.hit() => {
                row.count(frames, |frame| glance(frame, network).filter(|probe| probe.run == run))
            }
            None => {
                row.count(frames, |frame| Some(read(frame, run).ok().filter(has_number)?.probe))
            }
            Some(tunnel) => row.count(frames, |frame| {
                let seen = decapsulate(tunnel, frame, run).ok().filter(has_number)?;
                seen.has_right_vteps(tunnel).then_some(seen.probe)
            }),
        };
        expected.window.extend(count as u64);
        self.tallies[usize::from(stream)].received += count as u64;
        count
    }

    /// Counts a frame that belongs to no stream, and returns the reply if it is an ARP or ND request.
    #[cold]
    fn reject(
        &mut self,
        rejection: Rejection,
        port: usize,
        tunnel: Option<&Tunnel>,
        frame: &[u8],
    ) -> Option<NeighborFrame> {
        match rejection {
            // Do not count a gateway's legacy loop probes as corrupt: they have the same `EtherType` as the generator's
            // frames.
            Rejection::Corrupt if frame.starts_with(&PROBE.octets()) => self.foreign += 1,
            Rejection::Corrupt => self.corrupt += 1,
            Rejection::Foreign => {
                if let Some(message) = tunnel.and_then(|tunnel| tunnel.handle_neighbor(frame)) {
                    return message.reply;
                }
                self.lacp_answer = lacp::answer(frame, port).or(self.lacp_answer);
                self.foreign += 1;
            }
            Rejection::Stale => {}
        }
        None
    }

    #[inline(always)]
    fn count(&mut self, port: usize, tunnel: Option<&Tunnel>, seen: &Verified<'_>, now: u64) {
        let Probe { stream, lane, sequence, .. } = seen.probe;
        let (index, is_group) = (usize::from(stream), seen.addresses[0] & 1 != 0);
        let (Some(expected), Some(tally)) =
            (self.expected.get_mut(index), self.tallies.get_mut(index))
        else {
            self.foreign += 1;
            return;
        };
        if lane == Probe::MALFORMED {
            tally.malformed_received += 1;
        } else if port != expected.to {
            let count = if is_group { &mut tally.copies } else { &mut tally.wrong_port };
            *count += 1;
        } else if seen.number != expected.arrives.number(lane) {
            tally.wrong_vlan += 1;
        } else if let Some(tunnel) = tunnel.filter(|tunnel| !seen.has_right_vteps(tunnel)) {
            let is_replica = is_group && tunnel.our_vteps.carries(lane, seen.vteps.1);
            let count = if is_replica { &mut tally.replicas } else { &mut tally.wrong_peer };
            *count += 1;
        } else {
            // Two uplinks each deliver a part of the sequence, so the fast path would only repeat work.
            if sequence == expected.window.next() && !expected.is_split {
                self.last_received = Some(stream);
            }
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
                expected.latency.record(seen.probe.due(now), now);
            }
        }
    }

    /// Total number of correctly received frames, over all streams.
    pub fn received(&self) -> u64 {
        self.tallies.iter().map(|tally| tally.received).sum()
    }

    /// The same with the replicas of broadcasts, which rates include.
    pub fn delivered(&self) -> u64 {
        self.tallies.iter().map(|tally| tally.received + tally.replicas).sum()
    }

    /// The latencies of each stream.
    pub fn latencies(&self) -> impl Iterator<Item = &Latency> {
        self.expected.iter().map(|expected| &expected.latency)
    }
}

/// The expected header values of consecutive frames of one stream.
struct InOrderRun<'l> {
    stream: u8,
    /// Sequence number of the first frame.
    sequence: u64,
    now: u64,
    latency: Option<&'l mut Latency>,
}

impl InOrderRun<'_> {
    /// Returns the number of leading `frames` that continue the sequence, and records their latencies.
    #[inline(never)]
    fn count(mut self, frames: &[&[u8]], verify: impl Fn(&[u8]) -> Option<Probe>) -> usize {
        for (index, &frame) in frames.iter().enumerate() {
            Access::Read.look_ahead(frames, index);
            let Some(probe) = verify(frame) else { return index };
            let is_next = probe.stream == self.stream
                && probe.sequence == self.sequence + index as u64
                && probe.lane != Probe::MALFORMED;
            if !is_next {
                return index;
            }
            if let Some(latency) = &mut self.latency {
                latency.record(probe.due(self.now), self.now);
            }
        }
        frames.len()
    }
}

/// Returns the probe of a frame whose Ethernet payload is at offset `network`, and verifies only the frame's length.
#[inline(always)]
fn glance(frame: &[u8], network: usize) -> Option<Probe> {
    let (header, packet) = frame.split_at_checked(network)?;
    let data = packet.get(Inner::of(u16::from_be_bytes(*header.last_chunk()?)).header_len()..)?;
    let probe = Probe::unchecked(data.first_chunk()?);
    (usize::from(probe.data_len & !Probe::HOLLOW) == data.len()).then_some(probe)
}

/// Whether `found` is the expected payload after `probe`, behind IP and UDP headers of `header_len` bytes.
#[inline(always)]
fn is_payload(found: &[u8], probe: &Probe, header_len: usize) -> bool {
    if usize::from(probe.data_len & !Probe::HOLLOW) != Probe::LEN + found.len() {
        return false;
    }
    if probe.is_hollow() || found.is_empty() {
        return true;
    }
    let expected = payload(header_len, found.len());
    // Compare the payload of the shortest frames without calling `memcmp`.
    if (16..=32).contains(&found.len()) {
        let ends = |bytes: &[u8]| {
            Some([*bytes.first_chunk()?, *bytes.last_chunk()?].map(u128::from_ne_bytes))
        };
        return ends(found) == expected.and_then(ends);
    }
    Some(found) == expected
}

/// Decapsulates and verifies a frame. An inner frame with a tag gets no VNI, and so counts as being in a wrong VLAN.
/// The UDP checksum is verified together with the payload.
#[inline(always)]
fn decapsulate<'f>(tunnel: &Tunnel, frame: &'f [u8], run: u8) -> Result<Verified<'f>, Rejection> {
    let opened @ Opened { vni, vteps, inner, .. } =
        tunnel.decapsulate(frame).ok_or(Rejection::Foreign)?;
    let seen = read(inner, run)?;
    if !seen.probe.is_hollow() && !opened.is_intact() {
        return Err(Rejection::Corrupt);
    }
    Ok(Verified { number: seen.number.is_none().then_some(vni), vteps, ..seen })
}

/// Parses a frame and verifies every byte of it.
#[inline(always)]
fn read(frame: &[u8], run: u8) -> Result<Verified<'_>, Rejection> {
    let (addresses, rest) = frame.split_first_chunk::<12>().ok_or(Rejection::Foreign)?;
    let (ether_type, rest) = ether_type(rest)?;
    let (number, ether_type, rest) = if Tpid::from_ether_type(ether_type).is_some() {
        let (tci, rest) = self::ether_type(rest)?;
        let (ether_type, rest) = self::ether_type(rest)?;
        (Some(u32::from(tci & 0x0fff)), ether_type, rest)
    } else {
        (None, ether_type, rest)
    };
    let stripped = Inner::strip(ether_type, rest).ok_or(Rejection::Foreign)?;
    let (wire, mut rest) = stripped.data.split_first_chunk().ok_or(Rejection::Corrupt)?;
    let probe = Probe::decode(addresses, stripped.digest, wire).ok_or(Rejection::Corrupt)?;
    if probe.run != run {
        return Err(Rejection::Stale);
    }
    // Only a minimum-length frame may have padding after the payload.
    if frame.len() <= Template::MIN_LEN {
        rest = rest.get(..usize::from(probe.data_len).wrapping_sub(Probe::LEN)).unwrap_or(rest);
    }
    if !is_payload(rest, &probe, stripped.header_len) {
        return Err(Rejection::Corrupt);
    }
    Ok(Verified { probe, addresses, number, vteps: (0, 0) })
}

/// Splits off a big-endian 16-bit field.
#[inline]
fn ether_type(bytes: &[u8]) -> Result<(u16, &[u8]), Rejection> {
    let (word, rest) = bytes.split_first_chunk().ok_or(Rejection::Foreign)?;
    Ok((u16::from_be_bytes(*word), rest))
}

#[cfg(test)]
mod tests;
