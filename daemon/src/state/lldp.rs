//! The LLDP neighbour table.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::types::{InterfaceId, Name};
use wire::ethernet::Header;
use wire::lldp::{LldpError, Neighbor};

/// Maximum number of neighbours. A trunk normally has one, so more than a few per interface are noise or an attack.
const LIMIT: usize = 256;

/// An entry of the LLDP neighbour table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NeighborEntry {
    /// The receiving interface.
    pub interface: InterfaceId,
    /// The receiving port, if known.
    pub port: Option<Name>,
    /// The content of the neighbour's last LLDP frame.
    pub neighbor: Neighbor,
    /// Arrival time of the last LLDP frame.
    pub last_seen: Duration,
}

/// Table key: the local interface, and the neighbour's chassis ID and port ID.
type Key = (InterfaceId, String, String);

/// The LLDP neighbours whose time to live has not expired.
#[derive(Clone, Debug, Default)]
pub struct Neighbors {
    entries: BTreeMap<Key, NeighborEntry>,
}

impl Neighbors {
    /// Processes an LLDP frame. Returns true if the neighbour is new.
    ///
    /// # Errors
    /// The frame is not a valid LLDP message.
    pub fn frame(
        &mut self,
        now: Duration,
        (interface, port): (InterfaceId, Option<Name>),
        frame: &[u8],
    ) -> Result<bool, LldpError> {
        let header = Header::parse(frame).map_err(|_| LldpError::NotLldp)?;
        let neighbor = Neighbor::parse(frame, &header)?;
        self.expire(now);
        let key = (interface, neighbor.chassis.text.clone(), neighbor.port.text.clone());
        // A time to live of 0 is a shutdown message.
        if neighbor.time_to_live.is_zero() {
            self.entries.remove(&key);
            return Ok(false);
        }
        if self.entries.len() >= LIMIT && !self.entries.contains_key(&key) {
            return Ok(false);
        }
        let entry = NeighborEntry { interface, port, neighbor, last_seen: now };
        Ok(self.entries.insert(key, entry).is_none())
    }

    /// Removes neighbours whose time to live has expired.
    pub fn expire(&mut self, now: Duration) {
        self.entries
            .retain(|_, entry| now.saturating_sub(entry.last_seen) < entry.neighbor.time_to_live);
    }

    /// Forgets the neighbours of an interface that was removed.
    pub fn forget(&mut self, interface: InterfaceId) {
        self.entries.retain(|_, entry| entry.interface != interface);
    }

    /// Iterates over the neighbours in interface order.
    pub fn iter(&self) -> impl Iterator<Item = &NeighborEntry> {
        self.entries.values()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PORT: InterfaceId = InterfaceId(3);

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// An LLDP frame of chassis `name`, port `eth0`, as IEEE 802.1AB lays it out.
    fn frame(name: &str, time_to_live: u8) -> Vec<u8> {
        let mut frame = vec![0x01, 0x80, 0xc2, 0, 0, 0x0e, 2, 0, 0, 0, 0, 9, 0x88, 0xcc];
        let mut tlv = |kind: u8, value: &[u8]| {
            frame.extend([kind << 1, u8::try_from(value.len()).unwrap()]);
            frame.extend(value);
        };
        tlv(1, &[&[7], name.as_bytes()].concat());
        tlv(2, b"\x05eth0");
        tlv(3, &[0, time_to_live]);
        tlv(0, &[]);
        frame
    }

    fn names(neighbors: &Neighbors) -> Vec<&str> {
        neighbors.iter().map(|entry| entry.neighbor.chassis.text.as_str()).collect()
    }

    #[test]
    fn lldp_neighbour_expires_exactly_at_its_ttl() {
        let mut neighbors = Neighbors::default();
        assert_eq!(neighbors.frame(at(0), (PORT, None), &frame("sw1", 120)), Ok(true));
        assert_eq!(neighbors.frame(at(30), (PORT, None), &frame("sw1", 120)), Ok(false));

        neighbors.expire(at(149));
        assert_eq!(names(&neighbors), ["sw1"]);
        neighbors.expire(at(150));
        assert_eq!(names(&neighbors), [""; 0]);
    }

    #[test]
    fn optional_tlvs_are_read_and_malformed_ones_are_skipped() {
        let mut frame = frame("sw1", 120);
        frame.truncate(frame.len() - 2);
        frame.extend([7 << 1, 4, 0, 0x1c, 0, 0x14]);
        frame.extend([8 << 1, 12, 5, 1, 192, 0, 2, 1, 2, 0, 0, 0, 1, 0]);
        frame.extend([8 << 1, 4, 17, 2, 0xfd, 0]);
        frame.extend([127 << 1, 6, 0x00, 0x80, 0xc2, 1, 0, 10]);
        frame.extend([127 << 1, 6, 0x00, 0x12, 0x0f, 4, 0x24, 0x00]);
        let mut neighbors = Neighbors::default();

        neighbors.frame(at(0), (PORT, None), &frame).unwrap();

        let lldp = &neighbors.iter().next().unwrap().neighbor;
        assert_eq!(lldp.capability_names().collect::<Vec<_>>(), ["bridge", "router"]);
        assert_eq!(lldp.management_addresses, [std::net::IpAddr::from([192, 0, 2, 1])]);
        assert_eq!((lldp.native_vid, lldp.max_frame_len), (Some(10), Some(9216)));
    }

    #[test]
    fn zero_ttl_removes_the_lldp_neighbour_at_once() {
        let mut neighbors = Neighbors::default();
        neighbors.frame(at(0), (PORT, None), &frame("sw1", 120)).unwrap();
        neighbors.frame(at(1), (PORT, None), &frame("sw1", 0)).unwrap();

        assert_eq!(names(&neighbors), [""; 0]);
    }

    #[test]
    fn full_lldp_table_ignores_new_neighbours_and_keeps_known_ones() {
        let mut neighbors = Neighbors::default();
        for index in 0..2 * LIMIT {
            neighbors.frame(at(0), (PORT, None), &frame(&format!("sw{index}"), 120)).unwrap();
        }

        assert_eq!(neighbors.entries.len(), LIMIT);
        assert_eq!(neighbors.frame(at(1), (PORT, None), &frame("sw0", 120)), Ok(false));
        assert!(names(&neighbors).contains(&"sw0"));
    }

    #[test]
    fn truncated_lldp_frame_is_rejected_and_adds_no_neighbour() {
        let mut neighbors = Neighbors::default();
        for length in 0..frame("sw1", 120).len() - 2 {
            assert!(neighbors.frame(at(0), (PORT, None), &frame("sw1", 120)[..length]).is_err());
        }

        assert_eq!(names(&neighbors), [""; 0]);
    }
}
