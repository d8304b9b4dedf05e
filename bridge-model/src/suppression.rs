//! Types shared by the workers and the protocol thread for ARP and ND suppression.

/// After answering a requester's ARP or ND request, suppression does not answer its request for the same address again
/// for this many seconds (rule S4). Linux takes up to 53 s to give up a wrong MAC and ask again.
pub const REPEAT_SECONDS: u64 = 60;

/// The way a worker handled an ARP or ND frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handling {
    /// The frame was bridged like any other.
    Bridged,
    /// The request was answered on behalf of the address's owner.
    Answered,
    /// The request repeated one that was already answered, so it was flooded.
    Repeated,
    /// The frame came from a local port, in reply to a refresh (rule S9). The other gateways have not seen it.
    Refreshed,
    /// The frame came from a tunnel, for the source of refreshes: a reply that another host has passed on, or its
    /// greeting (rule S11).
    Relayed,
}
