/* What bindgen reads. The allow-list in build.rs decides what becomes visible. */
#define _GNU_SOURCE /* fopencookie */
#include <stdio.h>

#include <rte_alarm.h>
#include <rte_dev.h>
#include <rte_eal.h>
#include <rte_errno.h>
#include <rte_ethdev.h>
#include <rte_lcore.h>
#include <rte_log.h>
#include <rte_mbuf.h>
#include <rte_mempool.h>
#include <rte_version.h>

#include "nic.h"
#include "shim.h"
#include "vhost.h"

/* Macros that expand to expressions, which bindgen skips. */
static const uint64_t SLUICE_TX_FAST_FREE = RTE_ETH_TX_OFFLOAD_MBUF_FAST_FREE;
static const uint64_t SLUICE_TX_UDP_CHECKSUMS = RTE_ETH_TX_OFFLOAD_UDP_CKSUM;
static const uint64_t SLUICE_RX_UDP_CHECKSUMS =
	RTE_ETH_RX_OFFLOAD_UDP_CKSUM | RTE_ETH_RX_OFFLOAD_OUTER_UDP_CKSUM;
/* A flag of our own, since some drivers set DPDK's unasked. DPDK gives drivers the lowest free ones. */
static const uint64_t SLUICE_CHECKSUM_VERIFIED = RTE_MBUF_F_LAST_FREE;
static const uint64_t SLUICE_RSS_FLOWS =
	RTE_ETH_RSS_IP | RTE_ETH_RSS_UDP | RTE_ETH_RSS_TCP | RTE_ETH_RSS_SCTP;
static const uint64_t SLUICE_RSS_INNER = RTE_ETH_RSS_LEVEL_INNERMOST;
static const uint32_t SLUICE_DEV_INTR_LSC = RTE_ETH_DEV_INTR_LSC;
static const uint32_t SLUICE_DEV_INTR_RMV = RTE_ETH_DEV_INTR_RMV;
static const uint32_t SLUICE_SPEED_FIXED = RTE_ETH_LINK_SPEED_FIXED;
static const uint32_t SLUICE_FEC_OFF = RTE_ETH_FEC_MODE_CAPA_MASK(NOFEC);
static const uint32_t SLUICE_FEC_BASE_R = RTE_ETH_FEC_MODE_CAPA_MASK(BASER);
static const uint32_t SLUICE_FEC_RS = RTE_ETH_FEC_MODE_CAPA_MASK(RS);
