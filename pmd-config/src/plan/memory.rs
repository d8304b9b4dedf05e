//! Sizes the packet buffer pools and DPDK's memory.

use std::collections::BTreeMap;

use rte_rs::{Mempool, SuperFrames};

use super::{Plan, PlannedDevice, PlannedInterface, PlannedWorker};
use crate::amount::ByteSize;
use crate::check::Findings;
use crate::node::Memory;
use crate::probe::HostMemory;

/// A pool of packet buffers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedPool {
    /// The NUMA node of the pool's memory.
    pub numa: u32,
    /// Number of buffers.
    pub buffers: u32,
    /// Number of extra buffers, for control queues and for interfaces that are added later.
    pub spare: u32,
    /// Number of extra buffers for longer hand-over rings.
    pub hand_over: u32,
    /// Number of workers with a [stash](Mempool::with_stashes) of extra buffers: all or none.
    pub stashes: u32,
    /// Size of each worker's cache, in buffers.
    pub cache: u32,
    /// Frame capacity of each buffer in bytes, excluding headroom.
    pub data_room: u16,
    /// Memory of the pool without its extra buffers, including any super-frame buffers on the same node.
    pub size: ByteSize,
}

impl PlannedPool {
    /// Number of buffers, with all extra ones.
    pub fn capacity(&self) -> u32 {
        let extra = [self.spare, self.hand_over, self.stashes * Mempool::STASH];
        extra.into_iter().fold(self.buffers, u32::saturating_add)
    }

    /// The largest MTU that a buffer holds.
    pub(super) fn mtu_max(&self) -> u16 {
        u16::try_from(u64::from(self.data_room).saturating_sub(FRAME_OVERHEAD)).unwrap_or_default()
    }
}

/// The page type of packet memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Pages {
    /// Hugepages reserved by the kernel, which real devices need.
    Hugepages,
    /// Ordinary pages: work everywhere, but are not representative for performance.
    Ordinary,
}

/// The memory DPDK is given at start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedMemory {
    /// The page type.
    pub pages: Pages,
    /// Minimum memory that the plan needs.
    pub need: ByteSize,
    /// Memory given to DPDK; at least `need`.
    pub amount: ByteSize,
    /// Extra memory for interfaces that are added later. Lack of it never fails a start.
    pub spare: ByteSize,
    /// Whether the spare buffers also cover the NICs' extra queues. If not, no NIC gets control queues.
    pub has_control_buffers: bool,
    /// Capacity in frames of the ring from each worker to each other one.
    pub hand_over_ring: usize,
    /// Size of each pool for super-frames.
    pub super_frames: SuperFrames,
}

/// Size of a worker's mempool cache in buffers. DPDK lets the cache grow to 1.5 times this size before flushing it.
pub const CACHE: u32 = 256;
/// Frames per burst, and per transmit buffer of a (worker, device) pair.
const BURST: u64 = rte_rs::BURST as u64;
/// Buffers for frames in transit to and from the control threads.
const CONTROL_BUFFERS: u64 = 1024;
/// Bytes before every frame, for tags and tunnel headers (`RTE_PKTMBUF_HEADROOM`).
const HEADROOM: u64 = 128;
/// DPDK's overhead per buffer: the mbuf structure (two cache lines), the pool's header (one), and one line of padding
/// to spread buffers over memory channels.
const PER_BUFFER: u64 = 128 + 64 + 64;
/// Bytes beyond the MTU: Ethernet header, two VLAN tags, and the per-slot overhead of packet socket rings.
const FRAME_OVERHEAD: u64 = 14 + 8 + 80;
/// Buffers that the hand-over rings of one worker may hold: as many as memory allows, but at least the last.
const HAND_OVER_SHARES: [u64; 3] = [8192, 4096, HAND_OVER_SHARE_MIN];
const HAND_OVER_SHARE_MIN: u64 = 2048;
/// A share is divided among at least this many rings, so that few workers need fewer buffers.
const HAND_OVER_RINGS_MIN: u64 = 4;
/// NICs round receive buffer sizes to multiples of this length.
const ROOM_UNIT: u64 = 1024;
/// Minimum data room: fits MTU 1500, and every driver accepts it.
const ROOM_MIN: u64 = 2048;
/// Size of the smallest hugepage.
const HUGEPAGE: u64 = 2 << 20;
/// DPDK's base memory without any pool; 3 MiB were measured with ordinary memory.
const BASE: ByteSize = ByteSize::mib(8);
/// Fixed overhead of a pool: an 8 KiB cache for each of DPDK's 128 lcores, used or not.
const PER_POOL: u64 = 2 << 20;
/// Maximum number of devices for which a worker holds a full burst of pending transmit frames. With more devices, the
/// worker flushes early.
const FLOODED: u64 = 32;
/// Number of VMs for which buffers are planned. A VM holds none between bursts, so all VMs share these.
const BUSY_VMS: usize = 4;
/// Number of buffers in one NIC's rings per worker, including its [`extra_ring_buffers`]. Spare buffers are reserved in
/// multiples of this.
const NIC_RINGS: u64 = 2048 + 1536;
/// Number of additional NICs to reserve buffers for, if there are spare hugepages.
const SPARE_NICS: u64 = 4;
/// Extra DPDK heap for up to a thousand VMs and 32 ports added later, because ordinary memory cannot grow. Untouched
/// pages use no RAM.
const SPARE_HEAP: ByteSize = ByteSize::mib(192);

/// Returns the capacity of each hand-over ring if each worker's rings hold at most `share` buffers.
fn hand_over_ring(share: u64, workers: u64) -> u64 {
    share / workers.max(HAND_OVER_RINGS_MIN)
}

/// Returns the number of buffers that can be on their way to `interfaces` in the shortest hand-over rings. Each worker
/// without a queue of an interface uses one ring for it, and all interfaces share the rings.
fn hand_over_buffers<'a>(
    interfaces: impl Iterator<Item = &'a PlannedInterface>,
    workers: usize,
) -> u64 {
    let workers = workers as u64;
    let routes: u64 = interfaces.map(|one| workers.saturating_sub(one.queues.into())).sum();
    (routes * (HAND_OVER_SHARE_MIN / HAND_OVER_RINGS_MIN))
        .min(workers.saturating_sub(1) * HAND_OVER_SHARE_MIN)
}

/// Returns the number of buffers that can be in the rings of `interfaces` or in transit to their queues.
fn ring_buffers(interfaces: &[&PlannedInterface], workers: usize) -> u64 {
    let in_queues = |one: &PlannedInterface| {
        u64::from(one.queues) * (u64::from(one.rx_descriptors) + u64::from(one.tx_descriptors))
    };
    let queued: u64 = interfaces.iter().copied().map(in_queues).sum();
    queued + hand_over_buffers(interfaces.iter().copied(), workers)
}

/// Returns an upper bound of the buffers that a NIC holds outside its queue pairs. Its driver is not known yet: vmxnet3
/// fills a second ring per receive queue, and others have queues for control and non-IP frames.
fn extra_ring_buffers(interface: &PlannedInterface) -> u64 {
    if !matches!(interface.device, PlannedDevice::Pci { .. }) {
        return 0;
    }
    let (queues, ring) = (u64::from(interface.queues), u64::from(interface.rx_descriptors));
    (queues * ring).max(ring + (queues + 1) * u64::from(rte_rs::CONTROL_DESCRIPTORS))
}

/// The interfaces for which buffers are planned.
fn with_buffers(interfaces: &[PlannedInterface]) -> impl Iterator<Item = &PlannedInterface> {
    let is_vm = |one: &&PlannedInterface| matches!(one.device, PlannedDevice::VhostUser { .. });
    let others = interfaces.iter().filter(move |one| !is_vm(one));
    others.chain(interfaces.iter().filter(is_vm).take(BUSY_VMS))
}

/// Whether the pools of `plan` have enough buffers for the rings of the interfaces `wanted`, which replace the planned
/// interfaces.
pub(super) fn has_buffers_for(plan: &Plan, wanted: &[PlannedInterface]) -> bool {
    let planned: Vec<_> = with_buffers(&plan.interfaces).collect();
    // Use the smallest spare count of any pool, because all new interfaces may be on one NUMA node.
    let spare = plan.pools.iter().map(|pool| u64::from(pool.spare)).min().unwrap_or_default();
    let beside = |one| if plan.memory.has_control_buffers { extra_ring_buffers(one) } else { 0 };
    let keeping: Vec<_> = wanted.iter().filter(|one| one.device.keeps_buffers()).collect();
    let extra: u64 = keeping.iter().copied().map(beside).sum();
    ring_buffers(&keeping, plan.workers.len()) + extra
        <= ring_buffers(&planned, plan.workers.len()) + spare
}

/// Plans one pool per NUMA node that has an interface.
pub(super) fn pools(
    interfaces: &[PlannedInterface],
    workers: &[PlannedWorker],
    pages: Pages,
) -> Vec<PlannedPool> {
    // Each interface receives into buffers on its own node; a frame may leave through any other interface.
    let mut by_node: BTreeMap<u32, Vec<&PlannedInterface>> = BTreeMap::new();
    for interface in with_buffers(interfaces) {
        by_node.entry(interface.numa).or_default().push(interface);
    }
    let mtu = interfaces.iter().map(|interface| u64::from(interface.mtu)).max().unwrap_or(1500);
    let room = (mtu + FRAME_OVERHEAD).next_multiple_of(ROOM_UNIT).max(ROOM_MIN);
    let devices = (interfaces.len() as u64).min(FLOODED);
    // Buffers per worker: its cache, the burst in progress, and one burst per device, because a flood copies a frame to
    // every device at once. The burst in progress counts half, because the transmit buffers and the cache are never all
    // full at once; a larger figure would stop hosts that reserved exactly the hugepages that release 0.1.0 advised.
    let per_worker = u64::from(CACHE) * 3 / 2 + BURST / 2 + BURST * devices;
    let transit: u64 = per_worker * workers.len() as u64 + CONTROL_BUFFERS;
    // Frames received on one node can wait in the transmit rings of interfaces on other nodes.
    let tx_elsewhere: u64 = with_buffers(interfaces)
        .map(|interface| u64::from(interface.queues) * u64::from(interface.tx_descriptors))
        .sum();
    let nodes = by_node.len();
    by_node
        .into_iter()
        .map(|(numa, local)| {
            let of_rings = ring_buffers(&local, workers.len());
            let others = if nodes > 1 { tx_elsewhere } else { 0 };
            let buffers = (of_rings + others + transit).next_multiple_of(64);
            let super_frames = if has_tso(interfaces, numa) { SuperFrames::MIN.bytes() } else { 0 };
            PlannedPool {
                numa,
                buffers: u32::try_from(buffers).unwrap_or(u32::MAX),
                spare: 0,
                hand_over: 0,
                stashes: 0,
                cache: CACHE,
                data_room: u16::try_from(room).unwrap_or(u16::MAX),
                size: ByteSize(pages.pool_size(buffers, room) + super_frames),
            }
        })
        .collect()
}

/// Whether a VM with TSO has its buffers on node `numa`.
fn has_tso(interfaces: &[PlannedInterface], numa: u32) -> bool {
    let mut here = interfaces.iter().filter(|interface| interface.numa == numa);
    here.any(|one| matches!(one.device, PlannedDevice::VhostUser { tso: true, .. }))
}

impl Pages {
    /// Returns the size in bytes of a pool of `buffers` buffers with data room `room`.
    const fn pool_size(self, buffers: u64, room: u64) -> u64 {
        let per_buffer = self.buffer_footprint((PER_BUFFER + HEADROOM + room).next_multiple_of(64));
        // The pool's ring holds one pointer per buffer, rounded up to a power of two.
        let ring = (buffers + 1).next_power_of_two() * 8;
        buffers * per_buffer + ring + PER_POOL
    }

    /// Returns the memory used by a buffer of `bytes`. DPDK never lets a buffer that is shorter than a page cross a
    /// page boundary, so the rest of each page is wasted.
    const fn buffer_footprint(self, bytes: u64) -> u64 {
        let page = match self {
            Self::Hugepages => HUGEPAGE,
            Self::Ordinary => 4 << 10,
        };
        if bytes > page { bytes } else { page / (page / bytes) }
    }
}

/// The inputs of memory planning.
pub(super) struct Demand<'a> {
    /// The node file's `memory` setting.
    pub(super) asked: Memory,
    /// The interfaces, or one placeholder if the host has none.
    pub(super) interfaces: &'a [PlannedInterface],
    pub(super) workers: &'a [PlannedWorker],
    /// Whether any interface is a NIC that is present.
    pub(super) has_nics: bool,
}

/// Plans the pools and DPDK's memory.
pub(super) fn memory(
    demand: &Demand<'_>,
    host: &HostMemory,
    findings: &mut Findings,
) -> Option<(Vec<PlannedPool>, PlannedMemory)> {
    let sized = |pages| {
        let pools = pools(demand.interfaces, demand.workers, pages);
        let need = need(&pools, demand.interfaces);
        let amount = match demand.asked {
            // Add a sixteenth, because pools are split into pages and do not fill them completely.
            Memory::Auto => {
                ByteSize::mib((need.to_mib_ceil() + need.to_mib_ceil() / 16).next_multiple_of(2))
            }
            Memory::Amount(amount) => amount,
        };
        let ring = hand_over_ring(HAND_OVER_SHARE_MIN, demand.workers.len() as u64);
        let memory = PlannedMemory {
            pages,
            need,
            amount,
            spare: ByteSize(0),
            has_control_buffers: false,
            hand_over_ring: usize::try_from(ring).unwrap_or_default(),
            super_frames: SuperFrames::MIN,
        };
        (pools, memory)
    };
    let (mut pools, mut memory) = choose(demand, sized, host, findings)?;
    let PlannedMemory { pages, need, amount, .. } = memory;
    if amount < need {
        let buffers: u64 = pools.iter().map(|pool| u64::from(pool.buffers)).sum();
        findings.fail(
            "memory",
            format!("memory = \"{amount}\" is less than the {need} that {buffers} buffers take"),
            format!("set memory = \"auto\" or \"{need}\""),
        );
        return None;
    }
    if pages == Pages::Ordinary && amount > host.available {
        let fix = if demand.asked != Memory::Auto && need <= host.available {
            format!("set memory = \"auto\" or \"{need}\"")
        } else {
            "free memory, raise MemoryMax= of the service, or configure fewer interfaces".to_owned()
        };
        let text = format!("need {amount}, only {} is available without swapping", host.available);
        findings.fail("memory", text, fix);
        return None;
    }
    add_spare(demand, host, &mut pools, &mut memory);
    Some((pools, memory))
}

/// Returns the bytes by which all pools together may grow. They grow alike, and each only on its own node, so the node
/// with the fewest hugepages to spare sets the limit.
fn leftover(
    asked: Memory,
    host: &HostMemory,
    pools: &[PlannedPool],
    memory: &PlannedMemory,
) -> u64 {
    let PlannedMemory { pages, need, amount, .. } = *memory;
    let (used, granted) = match asked {
        Memory::Amount(_) => (need.0 + need.0 / 16, amount.0),
        Memory::Auto if pages == Pages::Ordinary => (amount.0, host.available.0),
        Memory::Auto => (amount.0, u64::MAX),
    };
    let left = granted.saturating_sub(used);
    if pages == Pages::Ordinary {
        return left;
    }
    let of_pools: u64 = pools.iter().map(|pool| pool.size.0).sum();
    // Only the other pools are certain to be on other nodes: a NIC's rings are on its own.
    let on_node = |pool: &PlannedPool| {
        let elsewhere = (of_pools - pool.size.0) / HUGEPAGE * HUGEPAGE;
        host.free_hugepages(pool.numa).0.saturating_sub(used - elsewhere)
    };
    let least = pools.iter().map(on_node).min().unwrap_or_default();
    left.min(least.saturating_mul(pools.len() as u64))
}

/// Adds buffers for the NICs' control queues if enough memory is left. At most half of the remainder goes to buffers
/// for later interfaces, then to longer hand-over rings, then to more buffers for super-frames, then to stashes.
fn add_spare(
    demand: &Demand<'_>,
    host: &HostMemory,
    pools: &mut [PlannedPool],
    memory: &mut PlannedMemory,
) {
    let pages = memory.pages;
    let left = leftover(demand.asked, host, pools, memory);
    let cost = |spare: u64| {
        let more = |pool: &PlannedPool| {
            let (buffers, room) = (u64::from(pool.buffers), pool.data_room.into());
            pages.pool_size(buffers + spare, room) - pages.pool_size(buffers, room)
        };
        let all: u64 = pools.iter().map(more).sum();
        all + all / 16
    };
    let most = if pages == Pages::Hugepages { SPARE_NICS } else { 1 };
    let mut sizes = (1..=most).rev().map(|nics| nics * NIC_RINGS * demand.workers.len() as u64);
    let control: u64 = demand.interfaces.iter().map(extra_ring_buffers).sum();
    memory.has_control_buffers = cost(control) <= left;
    let control = if memory.has_control_buffers { control } else { 0 };
    let limit = cost(control).midpoint(left);
    let spare = control + sizes.find(|more| cost(control + more) <= limit).unwrap_or_default();

    let workers = demand.workers.len() as u64;
    let planned = |pool: &PlannedPool| {
        let local = with_buffers(demand.interfaces).filter(|one| one.numa == pool.numa);
        hand_over_buffers(local, demand.workers.len())
    };
    let planned = pools.iter().map(planned).min().unwrap_or_default();
    let lacking = |ring: u64| (workers * workers.saturating_sub(1) * ring).saturating_sub(planned);
    let mut rings = HAND_OVER_SHARES.into_iter().map(|share| hand_over_ring(share, workers));
    let ring = rings.find(|ring| cost(spare + lacking(*ring)) <= limit);
    let hand_over = ring.map_or(0, lacking);
    memory.hand_over_ring =
        ring.and_then(|ring| usize::try_from(ring).ok()).unwrap_or(memory.hand_over_ring);
    let mut bytes = cost(spare + hand_over);

    let large = SuperFrames::for_workers(u32::try_from(workers).unwrap_or_default());
    let with_tso = pools.iter().filter(|pool| has_tso(demand.interfaces, pool.numa)).count() as u64;
    let growth = large.bytes() - SuperFrames::MIN.bytes();
    let mut room = limit.saturating_sub(bytes);
    if let Some(rest) = room.checked_sub(growth * pools.len() as u64) {
        memory.super_frames = large;
        bytes += growth * with_tso;
        room = rest;
    }

    let of_stashes =
        cost(spare + hand_over + workers * u64::from(Mempool::STASH)) - cost(spare + hand_over);
    let has_stashes = pages == Pages::Hugepages && of_stashes <= room;
    bytes += if has_stashes { of_stashes } else { 0 };
    if demand.asked == Memory::Auto {
        let heap = if pages == Pages::Ordinary { SPARE_HEAP.0 } else { 0 };
        memory.spare = ByteSize::mib(ByteSize(bytes + heap).to_mib_ceil().next_multiple_of(2));
    }
    for pool in pools {
        pool.spare = u32::try_from(spare).unwrap_or_default();
        pool.hand_over = u32::try_from(hand_over).unwrap_or_default();
        pool.stashes = if has_stashes { u32::try_from(workers).unwrap_or_default() } else { 0 };
    }
}

fn need(pools: &[PlannedPool], interfaces: &[PlannedInterface]) -> ByteSize {
    let of_pools: u64 = pools.iter().map(|pool| pool.size.0).sum();
    let of_devices: u64 = interfaces
        .iter()
        .map(|interface| u64::from(interface.queues) * interface.device.bytes_per_queue())
        .sum();
    ByteSize(BASE.0 + of_pools + of_devices)
}

/// Splits `amount` among the NUMA nodes. Memory outside the pools is counted on the first node.
pub(crate) fn shares(pools: &[PlannedPool], amount: ByteSize) -> Vec<(u32, ByteSize)> {
    let mut shares: Vec<_> = pools.iter().map(|pool| (pool.numa, pool.size)).collect();
    let of_pools: u64 = pools.iter().map(|pool| pool.size.0).sum();
    if let Some((_, first)) = shares.first_mut() {
        first.0 += amount.0.saturating_sub(of_pools);
    }
    shares
}

/// Returns the MiB of hugepages that DPDK takes at its start on each NUMA node, from node 0 on.
pub(crate) fn hugepages_by_node(plan: &Plan) -> Vec<u32> {
    let spare = plan.memory.spare.to_mib_ceil() / plan.pools.len().max(1) as u64;
    let mut by_node = Vec::new();
    for (numa, share) in shares(&plan.pools, plan.memory.amount) {
        // The pools are in the order of their nodes.
        by_node.resize(numa as usize, 0);
        by_node.push(u32::try_from(share.to_mib_ceil() + spare).unwrap_or(u32::MAX));
    }
    by_node
}

/// Chooses hugepages if there are enough, otherwise ordinary pages, unless a NIC needs hugepages.
fn choose(
    demand: &Demand<'_>,
    sized: impl Fn(Pages) -> (Vec<PlannedPool>, PlannedMemory),
    host: &HostMemory,
    findings: &mut Findings,
) -> Option<(Vec<PlannedPool>, PlannedMemory)> {
    let (pools, memory) = sized(Pages::Hugepages);
    let amount = memory.amount;
    let short: Vec<(u32, ByteSize, ByteSize)> = shares(&pools, amount)
        .into_iter()
        .map(|(numa, need)| (numa, need, host.free_hugepages(numa)))
        .filter(|(_, need, free)| free < need)
        .collect();
    let Some((numa, need, free)) = short.first().copied() else {
        let nodes: Vec<String> = pools.iter().map(|pool| pool.numa.to_string()).collect();
        let nodes = nodes.join(",");
        findings.ok("hugepages", format!("{amount} needed, enough free on NUMA {nodes}"));
        return Some((pools, memory));
    };
    let fix = short.iter().map(|(numa, need, free)| reserve(*numa, *need, *free, host));
    let mut fix = fix.collect::<Vec<_>>().join(" && ");
    // Reserving more hugepages than there is memory would starve the host.
    let lacking: u64 = short.iter().map(|(_, need, free)| need.0 - free.0).sum();
    if demand.asked != Memory::Auto && lacking > host.available.0 {
        fix = format!("set memory = \"auto\": only {} of RAM is available", host.available);
    }
    if demand.has_nics {
        findings.fail("hugepages", format!("need {need} on NUMA {numa}, free {free}"), fix);
        return None;
    }
    let (pools, memory) = sized(Pages::Ordinary);
    let reason = if host.has_hugepages() {
        format!("need {need} on NUMA {numa}, free {free}")
    } else {
        "none".to_owned()
    };
    findings.warn(
        "hugepages",
        format!(
            "{reason}: using {} of ordinary memory (functional, not a performance result)",
            memory.amount
        ),
        fix,
    );
    Some((pools, memory))
}

/// Returns the command that raises a node's free hugepages from `free` to at least `need`.
fn reserve(numa: u32, need: ByteSize, free: ByteSize, host: &HostMemory) -> String {
    const TWO_MIB: ByteSize = ByteSize::mib(2);
    let of_node = || host.hugepages.iter().filter(|pages| pages.numa == numa);
    // Use the smallest page size: the kernel can allocate those at any time, large ones only at boot.
    let page = of_node().map(|pages| pages.page).min().unwrap_or(TWO_MIB);
    let have = of_node().find(|pages| pages.page == page).map_or(0, |pages| pages.total);
    let more = ByteSize(need.0.saturating_sub(free.0)).0.div_ceil(page.0.max(1));
    let kib = page.0 / 1024;
    format!(
        "echo {} > /sys/devices/system/node/node{numa}/hugepages/hugepages-{kib}kB/nr_hugepages",
        have + more
    )
}
