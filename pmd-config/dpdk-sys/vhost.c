#include "vhost.h"

#include <stdbool.h>
#include <stddef.h>
#include <string.h>

#include <rte_ip.h>
#include <rte_net.h>
#include <rte_tcp.h>
#include <rte_udp.h>

_Static_assert(RTE_MBUF_L2_LEN_OFS == 0 && RTE_MBUF_L3_LEN_OFS == 7 && RTE_MBUF_L4_LEN_OFS == 16 &&
		       RTE_MBUF_TSO_SEGSZ_OFS == 24 && RTE_MBUF_TSO_SEGSZ_BITS == 16,
	       "rte-rs reads tx_offload");

enum {
	/* The most frames that the library takes in one call. */
	LIBRARY_BURST = 32,
	/* The frames that rte-rs requests after an empty poll. */
	IDLE_REQUEST = 2,
	/* The sum of a shorter frame costs less than taking the frame out of its burst. */
	OFFLOADED_LEN_MIN = 256,
	/* Buffers that a super-frame of 64 KiB can take. */
	SUPER_FRAME_BUFFERS = 33,
	/* Buffers that super-frames leave to other workers and to NICs. */
	RESERVED_BUFFERS = 256,
};

/*
 * The library finishes the checksums within tunnels and unknown protocols. Of plain TCP and UDP it
 * only says that the field holds the sum of the pseudo-header, not where the field is.
 */
static void
finish_checksum(struct rte_mbuf *frame)
{
	struct rte_net_hdr_lens lengths = {0};
	uint32_t transport = rte_net_get_ptype(frame, &lengths, RTE_PTYPE_ALL_MASK) & RTE_PTYPE_L4_MASK;
	if (transport != RTE_PTYPE_L4_TCP && transport != RTE_PTYPE_L4_UDP)
		return;

	int is_udp = transport == RTE_PTYPE_L4_UDP;
	uint32_t start = (uint32_t)lengths.l2_len + lengths.l3_len;
	uint32_t field = start + (is_udp ? offsetof(struct rte_udp_hdr, dgram_cksum)
					 : offsetof(struct rte_tcp_hdr, cksum));
	uint16_t sum;
	if (field + sizeof(sum) > frame->data_len ||
	    rte_raw_cksum_mbuf(frame, start, frame->pkt_len - start, &sum) != 0)
		return;

	/* In UDP a checksum of zero means that there is none (RFC 768). */
	uint16_t checksum = is_udp && sum == UINT16_MAX ? sum : (uint16_t)~sum;
	memcpy(rte_pktmbuf_mtod_offset(frame, void *, field), &checksum, sizeof(checksum));
}

/* Describes the work that is left in a frame. False if the frame is to be finished at once. */
static bool
leave_undone(struct rte_mbuf *frame)
{
	bool is_super = frame->ol_flags & RTE_MBUF_F_RX_LRO;
	if (!is_super && (frame->pkt_len < OFFLOADED_LEN_MIN || frame->nb_segs > 1))
		return false;

	struct rte_net_hdr_lens lengths = {0};
	uint32_t type = rte_net_get_ptype(frame, &lengths, RTE_PTYPE_ALL_MASK);
	uint64_t flags = RTE_ETH_IS_IPV4_HDR(type) ? RTE_MBUF_F_TX_IPV4 : RTE_MBUF_F_TX_IPV6;
	if ((type & RTE_PTYPE_L4_MASK) == RTE_PTYPE_L4_TCP)
		flags |= RTE_MBUF_F_TX_TCP_CKSUM | (is_super ? RTE_MBUF_F_TX_TCP_SEG : 0);
	else if ((type & RTE_PTYPE_L4_MASK) == RTE_PTYPE_L4_UDP)
		flags |= RTE_MBUF_F_TX_UDP_CKSUM | (is_super ? RTE_MBUF_F_TX_UDP_SEG : 0);
	else
		return false;
	if (lengths.l3_len >> RTE_MBUF_L3_LEN_BITS != 0 ||
	    lengths.l2_len + lengths.l3_len + lengths.l4_len > frame->data_len)
		return false;
	if (flags & RTE_MBUF_F_TX_UDP_SEG) {
		if (frame->pkt_len <= (uint32_t)lengths.l2_len + lengths.l3_len + frame->tso_segsz)
			return false;
		/* One checksum covers all fragments. */
		finish_checksum(frame);
	}

	frame->ol_flags = flags;
	frame->l2_len = lengths.l2_len;
	frame->l3_len = lengths.l3_len;
	frame->l4_len = lengths.l4_len;
	return true;
}

uint16_t
sluice_vhost_receive(int vid, uint16_t ring, struct rte_mempool *pool, struct rte_mbuf **mbufs,
		     uint16_t count)
{
	count = rte_vhost_dequeue_burst(vid, ring, pool, mbufs, count);
	for (uint16_t at = 0; at < count; at++) {
		struct rte_mbuf *frame = mbufs[at];
		if ((frame->ol_flags & RTE_MBUF_F_RX_LRO) && leave_undone(frame))
			continue;
		if ((frame->ol_flags & RTE_MBUF_F_RX_L4_CKSUM_MASK) == RTE_MBUF_F_RX_L4_CKSUM_NONE) {
			finish_checksum(frame);
			frame->ol_flags &= ~RTE_MBUF_F_RX_L4_CKSUM_MASK;
		}
	}
	return count;
}

/* Without those in the caches of threads, which rte_mempool_avail_count would walk. */
static unsigned int
free_buffers(const struct rte_mempool *pool)
{
	return rte_mempool_get_ops(pool->ops_index)->get_count(pool);
}

/* Whether this thread's cache has that many buffers. Unlike free_buffers, it reads no shared cache line. */
static bool
is_cached(struct rte_mempool *pool, unsigned int wanted)
{
	const struct rte_mempool_cache *cache = rte_mempool_default_cache(pool, rte_lcore_id());
	return cache != NULL && cache->len >= wanted;
}

/* Moves buffers into this thread's cache, so that the next poll of an idle VM finds them there. */
static void
fill_cache(struct rte_mempool *pool, unsigned int wanted)
{
	void *buffers[IDLE_REQUEST * SUPER_FRAME_BUFFERS];
	if (wanted <= RTE_DIM(buffers) && !is_cached(pool, wanted) &&
	    rte_mempool_get_bulk(pool, buffers, wanted) == 0)
		rte_mempool_put_bulk(pool, buffers, wanted);
}

uint16_t
sluice_vhost_receive_offloaded(int vid, uint16_t ring, struct sluice_vhost_buffers *buffers,
			       struct rte_mbuf **mbufs, uint16_t count)
{
	struct rte_mempool *ordinary = buffers->ordinary, *large = buffers->large;
	count = RTE_MIN(count, LIBRARY_BURST);
	/* The library loses a frame when buffers run out in the middle of it. In the ring it can wait. */
	if (!is_cached(ordinary, count * SUPER_FRAME_BUFFERS)) {
		unsigned int available = free_buffers(ordinary);
		if (available < RESERVED_BUFFERS + IDLE_REQUEST * SUPER_FRAME_BUFFERS)
			return 0;
		count = RTE_MIN(count, (available - RESERVED_BUFFERS) / SUPER_FRAME_BUFFERS);
		if (available >= 4 * RESERVED_BUFFERS)
			fill_cache(ordinary, count * SUPER_FRAME_BUFFERS);
	}
	/* The very longest frames take two. */
	bool are_large = large != NULL && is_cached(large, 2 * count);
	if (large != NULL && !are_large && free_buffers(large) >= 2 * LIBRARY_BURST) {
		are_large = true;
		if (count <= IDLE_REQUEST)
			fill_cache(large, 2 * count);
	}

	count = rte_vhost_dequeue_burst(vid, ring, are_large ? large : ordinary, mbufs, count);
	uint16_t kept = 0;
	for (uint16_t at = 0; at < count; at++) {
		struct rte_mbuf *frame = mbufs[at];
		if ((frame->ol_flags & RTE_MBUF_F_RX_LRO) && leave_undone(frame)) {
			mbufs[kept++] = frame;
			continue;
		}
		if (are_large) {
			frame = rte_pktmbuf_copy(frame, ordinary, 0, UINT32_MAX);
			rte_pktmbuf_free(mbufs[at]);
			if (frame == NULL)
				continue;
		}
		if ((frame->ol_flags & RTE_MBUF_F_RX_L4_CKSUM_MASK) == RTE_MBUF_F_RX_L4_CKSUM_NONE &&
		    !leave_undone(frame)) {
			finish_checksum(frame);
			frame->ol_flags = 0;
		}
		mbufs[kept++] = frame;
	}
	buffers->lost += count - kept;
	return kept;
}

/*
 * The library would replace the sender's sum of the pseudo-header by one without the length, and a
 * Linux guest that forwards the super-frame would then make segments with wrong checksums. It leaves
 * the sum alone if the headers are not in the first buffer, so an empty one goes in front.
 */
uint16_t
sluice_vhost_send_offloaded(int vid, uint16_t ring, struct rte_mbuf **mbufs, uint16_t count)
{
	struct rte_mbuf fronts[LIBRARY_BURST], *frames[LIBRARY_BURST];
	count = RTE_MIN(count, LIBRARY_BURST);
	for (uint16_t at = 0; at < count; at++) {
		struct rte_mbuf *frame = frames[at] = mbufs[at];
		if ((frame->ol_flags & RTE_MBUF_F_TX_L4_MASK) == 0)
			continue;

		struct rte_mbuf *front = frames[at] = &fronts[at];
		*front = *frame;
		front->next = frame;
		front->nb_segs++;
		front->data_len = 0;
		/* Tags come and go at the cost of the headroom. */
		front->l2_len += RTE_PKTMBUF_HEADROOM - frame->data_off;
	}
	return rte_vhost_enqueue_burst(vid, ring, frames, count);
}
