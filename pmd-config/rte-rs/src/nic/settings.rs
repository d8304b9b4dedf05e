//! Operator settings of a NIC. The fields are named after the node file's keys.

/// The settings of a NIC. `None` selects the driver's default.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent keys of the node file")]
pub struct NicSettings {
    /// Descriptors per receive queue.
    pub rx_descriptors: Option<u16>,
    /// Descriptors per transmit queue.
    pub tx_descriptors: Option<u16>,
    /// The only speed that the link may have, in Mbit/s.
    pub speed: Option<u32>,
    /// Whether to autonegotiate the link. If off, `speed` is required.
    pub autoneg: bool,
    /// Forward error correction.
    pub fec: Option<Fec>,
    /// Handling of PAUSE frames.
    pub flow_control: Option<FlowControl>,
    /// How link changes are detected.
    pub link_detection: Option<LinkDetection>,
    /// Whether control frames get their own queues, if the NIC has enough.
    pub control_queue: bool,
    /// Whether the NIC, instead of the workers, verifies the UDP checksums of tunnel packets. By default it does
    /// if it can, and if its driver is known to say which checksum it has verified.
    pub rx_checksum: Option<bool>,
    /// Whether the NIC computes the UDP checksums of tunnel packets.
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
            rx_checksum: None,
            tx_checksum: false,
            inner_rss: false,
            driver_args: String::new(),
        }
    }
}

/// Forward error correction on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fec {
    /// No forward error correction.
    Off,
    /// BASE-R, the Fire code (IEEE 802.3 clause 74).
    BaseR,
    /// Reed-Solomon (IEEE 802.3 clauses 91 and 108).
    Rs,
}

/// How a NIC handles PAUSE frames (IEEE 802.3 annex 31B).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlowControl {
    /// Neither sends nor obeys PAUSE frames.
    Off,
    /// Obeys received PAUSE frames.
    Receive,
    /// Sends PAUSE frames.
    Transmit,
    /// Sends and obeys PAUSE frames.
    Both,
}

/// How changes of a NIC's link are detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkDetection {
    /// The NIC is polled whenever the link state is read.
    Poll,
    /// The NIC raises an interrupt. A NIC without link interrupts is polled.
    Interrupt,
}

impl NicSettings {
    /// Whether received frames may lie in buffers of the driver's own, as with mlx5's multi-packet queues. No device
    /// that sends such frames may use [`TransmitFree::OnePool`](crate::TransmitFree::OnePool).
    pub fn has_external_buffers(&self) -> bool {
        let mut arguments = self.driver_args.split(',');
        arguments.any(|one| one.strip_prefix("mprq_en=").is_some_and(|value| value != "0"))
    }

    /// Whether a full receive queue pauses the link instead of dropping frames.
    pub(crate) const fn sends_pause(&self) -> bool {
        matches!(self.flow_control, Some(FlowControl::Transmit | FlowControl::Both))
    }
}
