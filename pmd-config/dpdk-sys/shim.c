#include "shim.h"

#include <stddef.h>

#include <rte_errno.h>
#include <rte_ethdev.h>
#include <rte_lcore.h>
#include <rte_mbuf.h>
#include <rte_version.h>

/*
 * Rust reads these fields itself. src/mbuf.rs states the same numbers about its own type, so a
 * DPDK with another layout fails to build instead of corrupting frames.
 */
#define MBUF_FIELD(name, offset) _Static_assert(offsetof(struct rte_mbuf, name) == offset, #name)
_Static_assert(sizeof(struct rte_mbuf) == 128, "rte_mbuf is two cache lines");
MBUF_FIELD(buf_addr, 0);
MBUF_FIELD(data_off, 16);
MBUF_FIELD(refcnt, 18);
MBUF_FIELD(nb_segs, 20);
MBUF_FIELD(port, 22);
MBUF_FIELD(ol_flags, 24);
MBUF_FIELD(packet_type, 32);
MBUF_FIELD(pkt_len, 36);
MBUF_FIELD(data_len, 40);
MBUF_FIELD(vlan_tci, 42);
MBUF_FIELD(vlan_tci_outer, 52);
MBUF_FIELD(buf_len, 54);
MBUF_FIELD(pool, 56);
MBUF_FIELD(next, 64);
MBUF_FIELD(tx_offload, 72);
_Static_assert((RTE_MBUF_F_EXTERNAL | RTE_MBUF_F_INDIRECT) == 3ULL << 61, "flags of attached buffers");

int
sluice_mbuf_alloc_bulk(struct rte_mempool *pool, struct rte_mbuf **mbufs, unsigned int count)
{
	return rte_pktmbuf_alloc_bulk(pool, mbufs, count);
}

int
sluice_mempool_get(struct rte_mempool *pool, void **objects, unsigned int count)
{
	return rte_mempool_get_bulk(pool, objects, count);
}

void
sluice_mempool_put(struct rte_mempool *pool, void *const *objects, unsigned int count)
{
	rte_mempool_put_bulk(pool, objects, count);
}

int
sluice_mempool_file(const struct rte_mempool *pool, uintptr_t *base, size_t *len)
{
	const struct rte_mempool_memhdr *chunk;
	int file = -1;

	*len = 0;
	STAILQ_FOREACH(chunk, &pool->mem_list, next) {
		/* A chunk lies in one list of segments, and the EAL is told to keep each list in one file. */
		const struct rte_memseg *last = rte_mem_virt2memseg(RTE_PTR_ADD(chunk->addr, chunk->len - 1), NULL);
		size_t offset;

		if (last == NULL || rte_memseg_get_fd_offset(last, &offset) < 0)
			return -1;
		if (file >= 0 && file != rte_memseg_get_fd(last))
			return -1;
		file = rte_memseg_get_fd(last);
		*base = (uintptr_t)last->addr - offset;
		*len = RTE_MAX(*len, offset + last->len);
	}
	return file;
}

int
sluice_rte_errno(void)
{
	return rte_errno;
}

unsigned int
sluice_lcore_id(void)
{
	return rte_lcore_id();
}
