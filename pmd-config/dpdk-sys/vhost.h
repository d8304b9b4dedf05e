/* What Rust needs of librte_vhost beside its functions. */
#ifndef SLUICE_VHOST_H
#define SLUICE_VHOST_H

#include <rte_mbuf.h>
#include <rte_vhost.h>

/*
 * These decide which features a VM is offered. They are those of DPDK's ethdev driver: a running
 * VM can only connect again to a back end that offers what it has negotiated.
 */
static const uint64_t SLUICE_VHOST_FLAGS =
	RTE_VHOST_USER_NET_COMPLIANT_OL_FLAGS | RTE_VHOST_USER_NET_STATS_ENABLE;
static const uint64_t SLUICE_VHOST_SEGMENTATION =
	1ULL << VIRTIO_NET_F_HOST_TSO4 | 1ULL << VIRTIO_NET_F_HOST_TSO6;

static const uint64_t SLUICE_VHOST_CLIENT = RTE_VHOST_USER_CLIENT;

/*
 * rte_vhost_dequeue_burst, with the checksums finished that the VM left to its NIC. Super-frames get
 * DPDK's transmit flags and header lengths: every VM is offered UFO, and the GSO of legacy virtio.
 */
uint16_t sluice_vhost_receive(int vid, uint16_t ring, struct rte_mempool *pool,
			      struct rte_mbuf **mbufs, uint16_t count);

/* The flags of a frame with work left in it. */
static const uint64_t SLUICE_TX_CHECKSUM = RTE_MBUF_F_TX_L4_MASK;
static const uint64_t SLUICE_TX_UDP = RTE_MBUF_F_TX_UDP_CKSUM;
static const uint64_t SLUICE_TX_TCP_SEG = RTE_MBUF_F_TX_TCP_SEG;
/* The checksum of such a datagram is finished, although its flag is set. */
static const uint64_t SLUICE_TX_UFO = RTE_MBUF_F_TX_UDP_SEG;
static const uint64_t SLUICE_TX_IPV4 = RTE_MBUF_F_TX_IPV4;
static const uint64_t SLUICE_TX_IPV6 = RTE_MBUF_F_TX_IPV6;

/* The buffers of a VM with offloads. */
struct sluice_vhost_buffers {
	struct rte_mempool *ordinary;
	/* For super-frames alone. NULL unless some are expected, since other frames are copied out. */
	struct rte_mempool *large;
	/* Counts the frames for which that has failed. */
	uint64_t lost;
};

/*
 * As sluice_vhost_receive, but the checksums of long frames stay undone too, and super-frames wait in
 * the ring while buffers are short.
 */
uint16_t sluice_vhost_receive_offloaded(int vid, uint16_t ring, struct sluice_vhost_buffers *buffers,
					struct rte_mbuf **mbufs, uint16_t count);

/* rte_vhost_enqueue_burst for such frames among others. Their tags may have changed. */
uint16_t sluice_vhost_send_offloaded(int vid, uint16_t ring, struct rte_mbuf **mbufs,
				     uint16_t count);

#endif
