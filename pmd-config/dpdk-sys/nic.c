#include "nic.h"

#include <errno.h>
#include <netinet/in.h>
#include <string.h>

#include <rte_errno.h>
#include <rte_ethdev.h>
#include <rte_flow.h>
#include <rte_mbuf.h>

static int
create(uint16_t port, const struct rte_flow_item *pattern, uint16_t queue)
{
	const struct rte_flow_attr ingress = { .ingress = 1 };
	const struct rte_flow_action_queue target = { .index = queue };
	const struct rte_flow_action actions[] = {
		{ .type = RTE_FLOW_ACTION_TYPE_QUEUE, .conf = &target },
		{ .type = RTE_FLOW_ACTION_TYPE_END },
	};
	struct rte_flow_error error;

	if (rte_flow_create(port, &ingress, pattern, actions, &error) != NULL)
		return 0;
	return rte_errno > 0 ? -rte_errno : -EINVAL;
}

static int
ethernet_to_queue(uint16_t port, const struct sluice_match *match, uint16_t queue)
{
	struct rte_flow_item_eth spec, mask;
	const struct rte_flow_item pattern[] = {
		{ .type = RTE_FLOW_ITEM_TYPE_ETH, .spec = &spec, .mask = &mask },
		{ .type = RTE_FLOW_ITEM_TYPE_END },
	};

	memset(&spec, 0, sizeof(spec));
	memset(&mask, 0, sizeof(mask));
	memcpy(&spec.hdr.dst_addr, match->destination, RTE_ETHER_ADDR_LEN);
	if (!rte_is_zero_ether_addr(&spec.hdr.dst_addr))
		memset(&mask.hdr.dst_addr, 0xff, RTE_ETHER_ADDR_LEN);
	spec.hdr.ether_type = rte_cpu_to_be_16(match->ether_type);
	mask.hdr.ether_type = match->ether_type != 0 ? UINT16_MAX : 0;
	return create(port, pattern, queue);
}

static int
udp_to_queue(uint16_t port, const struct sluice_match *match, uint16_t queue)
{
	const struct rte_flow_item_ipv4 ipv4 = { .hdr.next_proto_id = IPPROTO_UDP };
	const struct rte_flow_item_ipv4 ipv4_mask = { .hdr.next_proto_id = UINT8_MAX };
	const struct rte_flow_item_udp udp = { .hdr.dst_port = rte_cpu_to_be_16(match->udp_port) };
	const struct rte_flow_item_udp udp_mask = { .hdr.dst_port = UINT16_MAX };
	struct rte_flow_item pattern[] = {
		{ .type = RTE_FLOW_ITEM_TYPE_ETH },
		{ .type = RTE_FLOW_ITEM_TYPE_IPV4 },
		{ .type = RTE_FLOW_ITEM_TYPE_UDP, .spec = &udp, .mask = &udp_mask },
		{ .type = RTE_FLOW_ITEM_TYPE_END },
	};

	if (match->ip_version == 6) {
		pattern[1].type = RTE_FLOW_ITEM_TYPE_IPV6;
	} else if (match->names_protocol) {
		pattern[1].spec = &ipv4;
		pattern[1].mask = &ipv4_mask;
	}
	return create(port, pattern, queue);
}

int
sluice_flow_to_queue(uint16_t port, const struct sluice_match *match, uint16_t queue)
{
	if (match->ip_version != 0)
		return udp_to_queue(port, match, queue);
	return ethernet_to_queue(port, match, queue);
}

void
sluice_flow_flush(uint16_t port)
{
	struct rte_flow_error error;

	rte_flow_flush(port, &error);
}

bool
sluice_link_is_up(uint16_t port, uint32_t *speed)
{
	struct rte_eth_link link;

	*speed = 0;
	if (rte_eth_link_get_nowait(port, &link) != 0 || link.link_status != RTE_ETH_LINK_UP)
		return false;
	if (link.link_speed != RTE_ETH_SPEED_NUM_UNKNOWN)
		*speed = link.link_speed;
	return true;
}

bool
sluice_has_libarchive(void)
{
#ifdef RTE_HAS_LIBARCHIVE
	return true;
#else
	return false;
#endif
}

int
sluice_first_port_of(const char *address)
{
	struct rte_dev_iterator iterator;
	uint16_t port;

	if (rte_eth_iterator_init(&iterator, address) != 0)
		return -ENODEV;
	port = rte_eth_iterator_next(&iterator);
	/* An iterator that has reached its end has cleaned up. */
	if (port == RTE_MAX_ETHPORTS)
		return -ENODEV;
	rte_eth_iterator_cleanup(&iterator);
	return port;
}

void
sluice_mbuf_join_bulk(struct rte_mbuf **mbufs, unsigned int count)
{
	/* A frame that does not fit stays as it is. */
	for (unsigned int i = 0; i < count; i++)
		rte_pktmbuf_linearize(mbufs[i]);
}

/* A NIC that knows the tunnel reports on the inner checksum, and perhaps on the outer one beside it. */
static bool
is_udp_verified(const struct rte_mbuf *frame)
{
	if (frame->packet_type & RTE_PTYPE_TUNNEL_MASK)
		return (frame->ol_flags & RTE_MBUF_F_RX_OUTER_L4_CKSUM_MASK) ==
		       RTE_MBUF_F_RX_OUTER_L4_CKSUM_GOOD;
	return (frame->packet_type & RTE_PTYPE_L4_MASK) == RTE_PTYPE_L4_UDP &&
	       (frame->ol_flags & RTE_MBUF_F_RX_L4_CKSUM_MASK) == RTE_MBUF_F_RX_L4_CKSUM_GOOD;
}

void
sluice_mbuf_mark_verified(struct rte_mbuf **mbufs, unsigned int count, uint64_t flag)
{
	for (unsigned int at = 0; at < count; at++)
		if (is_udp_verified(mbufs[at]))
			mbufs[at]->ol_flags |= flag;
}
