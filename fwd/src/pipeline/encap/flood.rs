//! Head-end replication in bulk: one loop makes the copies of a flooded frame for all peers of one format.
//!
//! All that the copies share is worked out before the loop. A copy that needs more than its headers, such as fragments
//! or a drop reason, takes the path for single frames.
#![expect(clippy::inline_always, reason = "compiled for each format")]

use super::flow::Flow;
use super::flow_of;
use super::headers::{Route, clamp_inner_mss, padded_len};
use crate::counters::TxMeta;
use crate::frame::{Frame, Io};
use crate::image::Format;
use crate::pipeline::egress::{Egress, Outgoing};

impl<F: Frame> Egress<F> {
    /// Sends a copy of a frame to each of `peers` that is up.
    #[inline(never)]
    pub(in crate::pipeline) fn copy_to_peers<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: &F,
        mut peers: &[u32],
        out: &mut Outgoing<'_>,
    ) {
        let image = out.image;
        let flow = *out.flow.get_or_insert_with(|| flow_of(frame, out.rx_meta.pop()));
        while let [first, others @ ..] = peers
            && let Some(to) = image.bridge_ports.get(*first as usize)
        {
            let path =
                image.peer(to).and_then(|(peer, _)| peer.paths.get(peer.path_index(flow.hash())));
            if let Some(path) = path {
                peers = path.format.specialise(
                    #[inline(always)]
                    |format| self.copy_as(format, io, frame.bytes(), flow, peers, out),
                );
            }
            if peers.len() > others.len() {
                std::hint::cold_path();
                (peers, out.to) = (others, to);
                if image.is_usable(to) {
                    self.forward_copy_to_tunnel(io, frame, out);
                }
            }
        }
    }

    /// Sends copies to the leading `peers` that are up and have a route of this format. Returns the others.
    #[inline(always)]
    fn copy_as<'p, I: Io<Frame = F>>(
        &mut self,
        format: Format,
        io: &mut I,
        frame: &[u8],
        flow: Flow,
        peers: &'p [u32],
        out: &mut Outgoing<'_>,
    ) -> &'p [u32] {
        let (image, pop, mark, now) = (out.image, out.rx_meta.pop(), out.mark(), out.ingress.now);
        let len = padded_len(frame.len(), pop);
        let packet_len = u16::try_from(format.header_len() + len).unwrap_or(u16::MAX);
        let mut rest = peers;
        while let [index, others @ ..] = rest
            && let Some(to) = image.bridge_ports.get(*index as usize)
            && let Some((peer, vni)) = image.peer(to)
            && peer.is_up()
            && let Ok(route) = Route::find(peer, flow, len)
            && route.path.format == format
            && let Some(mut copy) = io.allocate(frame)
        {
            let is_padded = frame.len() == pop + len || copy.pad_to(pop + len);
            if !(is_padded && route.push_headers(format, &mut copy, pop, len, || (vni, mark))) {
                std::hint::cold_path();
                self.discard(io, copy);
                break;
            }
            if to.push.clamps() {
                clamp_inner_mss(&mut copy, format, image.fid(out.class.word.fid()).clamp_mtu);
            }
            if route.path.udp_checksum {
                self.put_checksum(
                    io,
                    &mut copy,
                    format,
                    (to.port(), route.interface),
                    &mut out.payload_sum,
                );
            }
            let tx_meta = TxMeta::new(to.wide().tunnel_counters(), packet_len);
            self.queue(io, copy, tx_meta, route.interface, now);
            rest = others;
        }
        self.counters.count_copies((peers.len() - rest.len()) as u64);
        rest
    }
}
