/*
 * What DPDK offers only as inline functions or as thread-local variables, exported for Rust.
 *
 * A call into this file is a real call (no optimiser sees across the two languages), so whatever
 * the packet path uses takes a whole burst.
 */
#ifndef SLUICE_SHIM_H
#define SLUICE_SHIM_H

#include <stddef.h>
#include <stdint.h>

struct rte_mbuf;
struct rte_mempool;

/* rte_pktmbuf_alloc_bulk: all `count` mbufs (returns 0) or none (a negative errno). */
int sluice_mbuf_alloc_bulk(struct rte_mempool *pool, struct rte_mbuf **mbufs, unsigned int count);

/* rte_mempool_get_bulk and rte_mempool_put_bulk, which do not touch the objects. */
int sluice_mempool_get(struct rte_mempool *pool, void **objects, unsigned int count);
void sluice_mempool_put(struct rte_mempool *pool, void *const *objects, unsigned int count);

/*
 * The file that holds all of a pool, or -1. `base` is where the file's start is mapped, and `len`
 * the end of the pool's last page in it.
 */
int sluice_mempool_file(const struct rte_mempool *pool, uintptr_t *base, size_t *len);

/* The most buffers in a worker's stash (stash.c): what two transmit rings of the default size free at once. */
#define SLUICE_STASH 2048

/* Registers the pool operations of stashes, and returns their index or a negative errno. */
int sluice_stash_register(void);

/* Gives the lcores 1 to `count` a stash in a pool that no thread uses yet. Returns 0 or a negative errno. */
int sluice_stash_add(struct rte_mempool *pool, int operations, unsigned int count);

/* rte_errno of the calling thread. */
int sluice_rte_errno(void);

/* rte_lcore_id of the calling thread; UINT32_MAX for a thread unknown to the EAL. */
unsigned int sluice_lcore_id(void);

#endif
