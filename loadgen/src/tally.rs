//! Per-stream frame counters.

use std::ops::AddAssign;

use serde::Serialize;

/// Frame counts of a stream. Every well-formed frame that was sent is either `received` or lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Tally {
    /// Frames that the device accepted.
    pub sent: u64,
    /// Frames that were due but not sent in time, because the device or the generator was too slow.
    pub unsent: u64,
    /// Frames that arrived intact, on the right interface, with the right tag, and for the first time.
    pub received: u64,
    /// Frames that arrived again.
    pub duplicates: u64,
    /// Received frames that were overtaken by a later one.
    pub reordered: u64,
    /// Frames too far behind to be distinguished from duplicates; they count as lost.
    pub late: u64,
    /// Frames that arrived with a wrong, missing or extra VLAN tag; they count as lost.
    pub wrong_vlan: u64,
    /// Frames that arrived at another interface; they count as lost unless they also arrived at the right one.
    pub wrong_port: u64,
    /// Frames that were tunnelled to a peer that their destination MAC is not behind, as unknown unicast is.
    pub wrong_peer: u64,
    /// Copies of broadcasts for further peers of their VNI. The copy for one peer counts as `received`.
    pub replicas: u64,
    /// Copies of broadcasts that arrived at other interfaces, which is allowed.
    pub copies: u64,
    /// Malformed frames sent, which no bridge may forward.
    pub malformed_sent: u64,
    /// Malformed frames that arrived anyway.
    pub malformed_received: u64,
}

impl Tally {
    /// Number of frames that were never received correctly.
    pub const fn lost(&self) -> u64 {
        self.sent.saturating_sub(self.received)
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.sent += other.sent;
        self.unsent += other.unsent;
        self.received += other.received;
        self.duplicates += other.duplicates;
        self.reordered += other.reordered;
        self.late += other.late;
        self.wrong_vlan += other.wrong_vlan;
        self.wrong_port += other.wrong_port;
        self.wrong_peer += other.wrong_peer;
        self.replicas += other.replicas;
        self.copies += other.copies;
        self.malformed_sent += other.malformed_sent;
        self.malformed_received += other.malformed_received;
    }
}
