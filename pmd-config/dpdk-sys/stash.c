/*
 * Stashes: a stack of free buffers for each worker, between its cache and the pool's ring.
 *
 * DPDK's cache holds at most 768 buffers, and is emptied into a first-in, first-out ring when it
 * overflows. A driver that frees a backlog at once would then receive into the pool's coldest
 * buffers. DPDK's own stacks are shared by all threads, behind a lock or as a linked list.
 */
#include "shim.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <rte_lcore.h>
#include <rte_mempool.h>

struct stash {
	/* Other threads read this, to count the free buffers. */
	_Alignas(2 * RTE_CACHE_LINE_SIZE) unsigned int len;
	void *buffers[SLUICE_STASH];
};

struct stashes {
	const struct rte_mempool_ops *ring;
	unsigned int count;
	struct stash of[];
};

/* Lcore 0 is the main thread, and a thread without an lcore has the largest number. */
static struct stash *
own(struct stashes *all)
{
	unsigned int worker = rte_lcore_id() - 1;

	return worker < all->count ? &all->of[worker] : NULL;
}

static int
put(struct rte_mempool *pool, void *const *buffers, unsigned int count)
{
	struct stashes *all = pool->pool_config;
	struct stash *stash = own(all);

	if (stash == NULL || count > SLUICE_STASH - stash->len)
		return all->ring->enqueue(pool, buffers, count);
	memcpy(&stash->buffers[stash->len], buffers, count * sizeof(*buffers));
	__atomic_store_n(&stash->len, stash->len + count, __ATOMIC_RELAXED);
	return 0;
}

static int
get(struct rte_mempool *pool, void **buffers, unsigned int count)
{
	struct stashes *all = pool->pool_config;
	struct stash *stash = own(all);
	unsigned int warm;

	if (stash == NULL)
		return all->ring->dequeue(pool, buffers, count);
	warm = RTE_MIN(count, stash->len);
	if (warm < count && all->ring->dequeue(pool, buffers, count - warm) != 0)
		return -ENOBUFS;
	/* The warm buffers go last, because a cache hands out its last ones first. */
	memcpy(&buffers[count - warm], &stash->buffers[stash->len - warm], warm * sizeof(*buffers));
	__atomic_store_n(&stash->len, stash->len - warm, __ATOMIC_RELAXED);
	return 0;
}

static unsigned int
count_free(const struct rte_mempool *pool)
{
	const struct stashes *all = pool->pool_config;
	unsigned int count = all->ring->get_count(pool);

	for (unsigned int worker = 0; worker < all->count; worker++)
		count += __atomic_load_n(&all->of[worker].len, __ATOMIC_RELAXED);
	return count;
}

/* DPDK demands this function, but stashes are only added to a pool that exists. */
static int
refuse_new_pool(__rte_unused struct rte_mempool *pool)
{
	return -ENOTSUP;
}

int
sluice_stash_register(void)
{
	static const struct rte_mempool_ops operations = {
		.name = "sluice_stash",
		.alloc = refuse_new_pool,
		.enqueue = put,
		.dequeue = get,
		.get_count = count_free,
	};

	return rte_mempool_register_ops(&operations);
}

int
sluice_stash_add(struct rte_mempool *pool, int operations, unsigned int count)
{
	struct stashes *all = aligned_alloc(_Alignof(struct stashes), sizeof(*all) + count * sizeof(all->of[0]));

	if (all == NULL)
		return -ENOMEM;
	all->ring = rte_mempool_get_ops(pool->ops_index);
	all->count = count;
	memset(all->of, 0, count * sizeof(all->of[0]));
	pool->pool_config = all;
	pool->ops_index = operations;
	return 0;
}
