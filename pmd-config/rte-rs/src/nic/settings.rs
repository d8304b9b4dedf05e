//! What an operator can set on a NIC. The fields have the names of the node file's keys.

/// The settings of a NIC. What is `None` is left to the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent keys of the node file")]
pub struct NicSettings {
    /// Descriptors per receive queue.
    pub rx_descriptors: Option<u16>,
    /// Descriptors per transmit queue.
    pub tx_descriptors: Option<u16>,
    /// The only speed that the link may have, in Mbit/s.
    pub speed: Option<u32>,
    /// Whether the link is negotiated. Without that it needs a `speed`.
    pub autoneg: bool,
    /// Forward error correction.
    pub fec: Option<Fec>,
    /// PAUSE frames.
    pub flow_control: Option<FlowControl>,
    /// How a change of the link is noticed.
    pub link_detection: Option<LinkDetection>,
    /// Whether control frames get queues of their own, where the NIC has them.
    pub control_queue: bool,
    /// Whether the NIC verifies the UDP checksums of tunnels in the workers' place.
    pub rx_checksum: bool,
    /// Whether the NIC computes them.
    pub tx_checksum: bool,
    /// Whether RSS hashes the headers inside a tunnel packet.
    pub inner_rss: bool,
    /// Arguments for the driver, such as `mprq_en=1,rxqs_min_mprq=1`; may be empty.
    pub driver_args: String,
}

impl Default for NicSettings {
    fn default() -> Self {
        Self {
            rx_descriptors: None,
            tx_descriptors: None,
            speed: None,
            autoneg: true,
            fec: None,
            flow_control: None,
            link_detection: None,
            control_queue: true,
            rx_checksum: false,
            tx_checksum: false,
            inner_rss: false,
            driver_args: String::new(),
        }
    }
}

/// Forward error correction on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fec {
    /// None.
    Off,
    /// BASE-R, the Fire code (IEEE 802.3 clause 74).
    BaseR,
    /// Reed-Solomon (IEEE 802.3 clauses 91 and 108).
    Rs,
}

/// What a NIC does about PAUSE frames (IEEE 802.3 annex 31B).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlowControl {
    /// It neither sends nor obeys them.
    Off,
    /// It obeys them.
    Receive,
    /// It sends them.
    Transmit,
    /// It does both.
    Both,
}

/// How a change of a NIC's link is noticed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkDetection {
    /// The NIC is asked at every look.
    Poll,
    /// The NIC interrupts. One that cannot is polled.
    Interrupt,
}

impl NicSettings {
    /// Whether a full receive queue is to hold up the link, instead of losing its own frames.
    pub(crate) const fn sends_pause(&self) -> bool {
        matches!(self.flow_control, Some(FlowControl::Transmit | FlowControl::Both))
    }
}
