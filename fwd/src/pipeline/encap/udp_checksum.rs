//! The outer UDP checksum of a VXLAN packet whose headers are in place.
//!
//! In both IP versions the addresses directly precede the UDP header, so one run of bytes covers the datagram and most
//! of the pseudo header.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use crate::checksum::{fold, protocol_and_length, sum};
use crate::frame::Frame;
use crate::image::Format;
use crate::mac::Scalar;

/// Returns the offsets of the IP addresses and of the UDP header.
#[inline(always)]
const fn offsets(format: Format) -> (usize, usize) {
    (format.ip_offset() + if format.is_ipv4() { 12 } else { 8 }, format.header_len() - 16)
}

/// Computes the checksum. `sum` gets the packet from its IP addresses on.
#[inline(always)]
pub(super) fn compute<F: Frame>(frame: &mut F, format: Format, sum: impl FnOnce(&[u8]) -> u64) {
    let ((addresses, udp), bytes) = (offsets(format), frame.bytes_mut());
    if bytes.len() < udp + 8 {
        return;
    }
    let sum = sum(bytes.get(addresses..).unwrap_or_default());
    // Inverting before the fold yields 0xffff instead of 0, which would mean "no checksum".
    let checksum = fold(!(sum + protocol_and_length(bytes.len() - udp)));
    put(bytes, udp, checksum);
}

/// Computes the checksum where speed does not matter.
pub(super) fn compute_scalar<F: Frame>(frame: &mut F, format: Format) {
    compute(frame, format, |bytes| sum(Scalar, bytes));
}

/// Computes the checksum of one copy of a flooded frame. `sum_inner` gets the inner frame, which all copies share.
#[inline(always)]
pub(super) fn compute_copy<F: Frame>(
    frame: &mut F,
    format: Format,
    sum_inner: impl FnOnce(&[u8]) -> u64,
) {
    compute(frame, format, |bytes| {
        let parts = bytes.split_at_checked(format.header_len() - offsets(format).0);
        parts.map_or(0, |(headers, inner)| sum(Scalar, headers) + sum_inner(inner))
    });
}

/// Leaves the checksum to the device, which needs the sum of the pseudo header in its place.
#[inline(always)]
pub(super) fn offload<F: Frame>(frame: &mut F, format: Format) {
    let ((addresses, udp), bytes) = (offsets(format), frame.bytes_mut());
    let Some(addresses) = bytes.get(addresses..udp) else { return };
    let pseudo = fold(sum(Scalar, addresses) + protocol_and_length(bytes.len() - udp));
    put(bytes, udp, pseudo);
    frame.offload_checksum(format.ip_offset(), udp - format.ip_offset());
}

/// Sets the checksum field of the UDP header at `udp` to a sum of little-endian words.
#[inline(always)]
fn put(bytes: &mut [u8], udp: usize, checksum: u16) {
    if let Some(field) = bytes.get_mut(udp + 6..udp + 8) {
        field.copy_from_slice(&checksum.to_le_bytes());
    }
}
