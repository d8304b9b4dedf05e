/* The parts of ethdev whose structures are full of unions and bit-fields. */
#ifndef SLUICE_NIC_H
#define SLUICE_NIC_H

#include <stdbool.h>
#include <stdint.h>

struct rte_mbuf;

/* Which frames a flow rule takes. A field that is zero matches anything. */
struct sluice_match {
	uint8_t destination[6];
	uint16_t ether_type;
	/* 4 or 6: UDP to `udp_port` over this version of IP. The two fields above are ignored then. */
	uint8_t ip_version;
	/* The rule also names UDP in the IPv4 header. Some drivers need that, and others refuse it. */
	bool names_protocol;
	uint16_t udp_port;
};

/* Makes a flow rule that sends frames to a receive queue: 0 or a negative errno. */
int sluice_flow_to_queue(uint16_t port, const struct sluice_match *match, uint16_t queue);

/* Removes all flow rules of a port. */
void sluice_flow_flush(uint16_t port);

/* rte_eth_link_get_nowait: whether the link is up, and its speed in Mbit/s or 0. */
bool sluice_link_is_up(uint16_t port, uint32_t *speed);

/* Whether DPDK was built with libarchive, through which it reads compressed firmware. */
bool sluice_has_libarchive(void);

/* The first port of a PCI device, whatever its driver has named it; negative if it has none. */
int sluice_first_port_of(const char *address);

/* Moves each chained frame into its first buffer, if it fits there. */
void sluice_mbuf_join_bulk(struct rte_mbuf **mbufs, unsigned int count);

/* Sets `flag` in each frame whose outermost UDP checksum the NIC has found correct. */
void sluice_mbuf_mark_verified(struct rte_mbuf **mbufs, unsigned int count, uint64_t flag);

#endif
