//! What workers notice while the right to forward moves, and for a moment after (redundancy rules 6 and 7): for which
//! stations the fabric sends here, and which flooded frames come twice.
//!
//! The control thread begins and ends it. At other times it costs one load for each burst and each flooded frame, from a
//! line that nobody writes. Must not know: leases, hosts, why it watches.

use std::num::NonZeroU64;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use bridge_model::switchover::Side;
use bridge_model::types::Fid;
use wire::ethernet::ADDRESSES_LEN;

use crate::live::{spread, station};

/// Places for stations that are awaited, and in how many of them one is looked for.
const STATIONS: usize = 4 * Aftermath::MAX_STATIONS;
const PROBES: usize = 16;
/// Of a station: a frame for it has come. It is the group bit, which no station has.
const REACHED: u64 = 1 << 40;
/// Places for flooded frames: of two in one place the later one is remembered.
const FLOODS: usize = 1 << 14;
/// So much of a frame tells it from others. The checksums of IP, TCP and UDP are among it.
const TELLING: usize = 64;

/// See the module. About 900 KiB.
#[derive(Debug)]
pub struct Aftermath {
    /// In ticks; 0 while nobody watches.
    period: AtomicU64,
    /// 0: free. Filled by one thread at a time.
    stations: Box<[AtomicU64]>,
    /// `fingerprint:47 | number of the period:16 | side:1`.
    floods: Box<[AtomicU64]>,
    /// By fid.
    duplicates: Box<[AtomicU32]>,
}

impl Default for Aftermath {
    fn default() -> Self {
        let cells = |count| (0..count).map(|_| AtomicU64::new(0)).collect();
        Self {
            period: AtomicU64::new(0),
            stations: cells(STATIONS),
            floods: cells(FLOODS),
            duplicates: (0..=u16::MAX).map(|_| AtomicU32::new(0)).collect(),
        }
    }
}

impl Aftermath {
    /// So many stations can be awaited.
    pub const MAX_STATIONS: usize = 1 << 14;

    /// Workers watch from now on. Equal frames from the fabric and from elsewhere are one and the same if they come
    /// within `period` ticks, and never if they are twice as far apart.
    pub fn begin(&self, period: u64) {
        self.period.store(period, Relaxed);
    }

    /// Whether they do.
    #[inline]
    pub fn is_watched(&self) -> bool {
        self.period().is_some()
    }

    /// They watch no more, and all is forgotten.
    pub fn end(&self) {
        self.period.store(0, Relaxed);
        self.stations.iter().chain(&self.floods).for_each(|cell| cell.store(0, Relaxed));
        self.duplicates.iter().for_each(|count| count.store(0, Relaxed));
    }

    /// Has workers look out for a frame from the fabric to this station, from now on. One that finds no room is never reached.
    pub fn expect(&self, fid: Fid, mac: u64) {
        let station = station(fid, mac);
        if let Some((cell, _)) = self.place(station) {
            cell.store(station, Relaxed);
        }
    }

    /// Whether one has come since. Of frames that come in long bursts only some are looked at.
    pub fn is_reached(&self, fid: Fid, mac: u64) -> bool {
        self.place(station(fid, mac)).is_some_and(|(_, word)| word & REACHED != 0)
    }

    /// How many frames of a learning domain were flooded twice: as they came from the fabric, and from elsewhere.
    pub fn duplicates(&self, fid: Fid) -> u32 {
        self.duplicates.get(fid.index()).map_or(0, |count| count.load(Relaxed))
    }

    /// The period, while workers watch.
    #[inline]
    pub(crate) fn period(&self) -> Option<NonZeroU64> {
        NonZeroU64::new(self.period.load(Relaxed))
    }

    /// A frame has come from the fabric for an individual address.
    pub(crate) fn arrived(&self, fid: Fid, mac: u64) {
        let station = station(fid, mac);
        if let Some((cell, _)) = self.place(station).filter(|(_, word)| *word == station) {
            // Not if the watch has ended meanwhile.
            let _ = cell.compare_exchange(station, station | REACHED, Relaxed, Relaxed);
        }
    }

    /// A frame is flooded in the period of this number. Its bridge does not see `pop` octets of tags.
    pub(crate) fn flooded(
        &self,
        (fid, side): (Fid, Side),
        (frame, pop): (&[u8], usize),
        period: u64,
    ) {
        let print = fingerprint(fid, frame, pop);
        let Some(cell) = self.floods.get(spread(print) % FLOODS) else { return };
        let word = |period: u64, side: u64| print << 17 | (period & 0xffff) << 1 | side;
        let (before, other) = (cell.swap(word(period, side as u64), Relaxed), side as u64 ^ 1);
        if before == word(period, other) || before == word(period.wrapping_sub(1), other) {
            cell.store(0, Relaxed);
            self.duplicates.get(fid.index()).map(|count| count.fetch_add(1, Relaxed));
        }
    }

    /// The cell that has a station, or else the one that it would get, and what is in it.
    fn place(&self, station: u64) -> Option<(&AtomicU64, u64)> {
        let cells =
            (spread(station)..).take(PROBES).filter_map(|at| self.stations.get(at % STATIONS));
        let mut words = cells.map(|cell| (cell, cell.load(Relaxed)));
        words.find(|(_, word)| *word == 0 || word & !REACHED == station)
    }
}

/// The same of a frame with and without tags, and padded or not.
fn fingerprint(fid: Fid, frame: &[u8], pop: usize) -> u64 {
    let (addresses, rest) = frame.split_at(frame.len().min(ADDRESSES_LEN));
    let mut octets = [0; TELLING];
    let untagged = addresses.iter().chain(rest.get(pop..).unwrap_or_default());
    octets.iter_mut().zip(untagged).for_each(|(to, octet)| *to = *octet);
    let mix = |print: u64, word: &[u8; 8]| {
        (print ^ u64::from_le_bytes(*word)).wrapping_mul(0xbf58_476d_1ce4_e5b9).rotate_left(29)
    };
    octets.as_chunks().0.iter().fold(u64::from(fid.0), mix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_many_stations_as_may_be_awaited_are_told_apart() {
        let aftermath = Aftermath::default();
        let stations = || (0x0200_0000_0000..).take(Aftermath::MAX_STATIONS);
        stations().for_each(|mac| aftermath.expect(Fid(7), mac));
        stations().for_each(|mac| aftermath.arrived(Fid(7 + u16::from(mac % 3 != 0)), mac));
        assert!(stations().all(|mac| aftermath.is_reached(Fid(7), mac) == (mac % 3 == 0)));
        aftermath.end();
        assert!(!stations().any(|mac| aftermath.is_reached(Fid(7), mac)));
    }
}
