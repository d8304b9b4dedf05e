//! Test fixtures: network namespace, EAL, pool and sample frames.

use arrayvec::ArrayVec;
use nix::sched::{CloneFlags, unshare};
use rte_rs::{
    BURST, Device, DeviceConfig, DeviceSpec, Eal, EalOptions, LcoreThread, LinkState, Mbuf,
    Mempool, Parker, PoolOptions, RxQueue, TxQueue, Unparked, data_room_for_mtu,
};
use std::process::Command;
use std::time::{Duration, Instant};

/// Timeout for any wait in these tests, generous enough for a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

/// Moves the calling thread, and what it starts from now on, to a network namespace of its own. The
/// kernel removes it when the test exits.
pub(crate) fn enter_new_netns() {
    unshare(CloneFlags::CLONE_NEWNET).expect("tests of kernel devices run as root");
}

/// Runs `ip` with these arguments in the caller's network namespace.
#[track_caller]
pub(crate) fn ip(args: &str) {
    let output = Command::new("ip").args(args.split_whitespace()).output().unwrap();
    assert!(output.status.success(), "ip {args}: {}", String::from_utf8_lossy(&output.stderr));
}

/// The number of messages that the kernel has received on `interface`. A super-frame is one.
pub(crate) fn kernel_received(interface: &str) -> u64 {
    let table = std::fs::read_to_string("/proc/thread-self/net/dev").unwrap();
    let name = format!("{interface}:");
    let row = table.lines().find_map(|line| line.trim_start().strip_prefix(&name)).unwrap();
    row.split_whitespace().nth(1).unwrap().parse().unwrap()
}

pub(crate) fn is_linux_at_least(major: u32, minor: u32) -> bool {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
    let numbers = release.split(['.', '-']).map_while(|part| part.parse::<u32>().ok());
    numbers.ge([major, minor])
}

/// Checks that a thread can park on the idle queue of `to`, and that `frame` ends the park and is then received.
#[track_caller]
pub(crate) fn park_until_frame(world: &World, from: &mut Port, to: &mut Port, frame: &[u8]) {
    let parker = Parker::default();
    parker.enable().unwrap();
    assert!(Parker::supports(std::iter::once(&to.rx)));
    let park = |timeout| parker.park(std::iter::once(&to.rx), timeout);
    // The error that a socket keeps from a link that was down ends a park too.
    let deadline = Instant::now() + TIMEOUT;
    while park(Duration::from_millis(1)) == Unparked::Queue {
        assert!(Instant::now() < deadline, "the queue never becomes idle");
    }

    let mut burst: ArrayVec<Mbuf, BURST> = world.pool.frame(frame).into_iter().collect();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // The pause makes it likely that the other thread blocks. The outcome is the same if it does not.
            std::thread::sleep(Duration::from_millis(50));
            from.tx.transmit(&mut burst);
        });
        // Longer than a test may run, so that a lost wake-up fails it. A tap's signal may end the first park.
        assert!((0..2).any(|_| park(Duration::from_secs(3600)) == Unparked::Queue));
    });
    assert_eq!(crate::kernel_devices::account_for(to, 1), [frame]);
}

/// An EAL and a pool with buffers for frames of an MTU.
pub(crate) struct World {
    pub(crate) eal: Eal,
    pub(crate) pool: Mempool,
    pub(crate) mtu: u16,
    _lcore: Option<LcoreThread>,
}

impl World {
    pub(crate) fn new(mtu: u16) -> Self {
        let eal = Eal::start(&EalOptions::ordinary(128)).unwrap();
        let pool = Mempool::new(
            &eal,
            &PoolOptions {
                name: "test".to_owned(),
                mbufs: 4095,
                data_room: data_room_for_mtu(mtu),
                cache: 256,
                numa_node: None,
            },
        )
        .unwrap();
        Self { eal, pool, mtu, _lcore: None }
    }

    pub(crate) fn start(&self, spec: &DeviceSpec) -> Port {
        let mut device = Device::plug(&self.eal, spec).unwrap();
        let mut queues = device.start(&DeviceConfig::bridge(self.mtu), &self.pool).unwrap();
        Port { device, rx: queues.receive.remove(0), tx: queues.transmit.remove(0) }
    }

    /// Sends `frames` one by one, and waits until `to` has received all of them, in order and unchanged. Other frames,
    /// such as the kernel's own, are ignored.
    #[track_caller]
    pub(crate) fn cross(&self, from: &mut Port, to: &mut Port, frames: &[Vec<u8>]) {
        let (from, to) = (&mut from.tx, &mut to.rx);
        self.cross_queues(from, to, frames);
    }

    #[track_caller]
    pub(crate) fn cross_queues(&self, from: &mut TxQueue, to: &mut RxQueue, frames: &[Vec<u8>]) {
        let deadline = Instant::now() + TIMEOUT;
        let mut unsent = frames.iter();
        let mut expected = frames.iter();
        let mut next = expected.next();
        let mut out: ArrayVec<Mbuf, BURST> = ArrayVec::new();
        let mut got: ArrayVec<Mbuf, BURST> = ArrayVec::new();
        while let Some(wanted) = next {
            assert!(Instant::now() < deadline, "frame of {} octets did not arrive", wanted.len());
            if out.is_empty() {
                out.extend(unsent.next().map(|frame| self.pool.frame(frame).unwrap()));
            }
            from.transmit(&mut out);
            to.receive(&mut got);
            for mbuf in got.drain(..) {
                assert_eq!(mbuf.segments(), 1);
                // Every driver must leave headroom for tunnel headers.
                assert!(mbuf.headroom() >= 96, "{} octets in front", mbuf.headroom());
                if next.is_some_and(|wanted| mbuf.bytes() == wanted) {
                    next = expected.next();
                } else {
                    assert!(!is_ours(mbuf.bytes()), "changed on the way: {:02x?}", mbuf.bytes());
                }
            }
        }
    }
}

/// A started device with one queue in each direction.
pub(crate) struct Port {
    pub(crate) device: Device,
    pub(crate) rx: RxQueue,
    pub(crate) tx: TxQueue,
}

impl Port {
    /// Stops the device and unplugs it.
    pub(crate) fn close(self) {
        let Self { mut device, rx, tx } = self;
        drop((rx, tx));
        device.stop().unwrap();
    }

    /// Waits until the link has the given state.
    #[track_caller]
    pub(crate) fn wait_for(&mut self, link: LinkState) {
        let deadline = Instant::now() + TIMEOUT;
        while self.device.link() != link {
            assert!(Instant::now() < deadline, "the link stays {:?}", self.device.link());
            std::thread::yield_now();
        }
    }
}

/// The source address of the frames that tests send: locally administered, "Sluice".
const SOURCE: [u8; 6] = [0x02, b'S', b'l', b'u', b'i', b'c'];

fn is_ours(frame: &[u8]) -> bool {
    frame.get(6..12) == Some(&SOURCE[..])
}

/// Builds a frame of `frame_len` bytes with these tags (TPID, TCI). The length includes the header but not the FCS.
pub(crate) fn frame(frame_len: usize, tags: &[(u16, u16)]) -> Vec<u8> {
    let mut frame = vec![0x02, 0, 0, 0, 0, 0x01];
    frame.extend(SOURCE);
    for (tpid, tci) in tags {
        frame.extend(tpid.to_be_bytes());
        frame.extend(tci.to_be_bytes());
    }
    frame.extend(0x88b5_u16.to_be_bytes()); // local experimental EtherType
    let header = frame.len();
    frame.extend((header..frame_len).map(|at| u8::try_from(at * 7 % 251).unwrap()));
    frame
}

/// Sample frames of sizes up to the MTU: untagged, priority-tagged, single-tagged and double-tagged.
pub(crate) fn frames(mtu: u16) -> Vec<Vec<u8>> {
    let mtu = usize::from(mtu);
    [60, 64, 65, 127, 128, 512, 1514, mtu / 2, mtu + 14]
        .into_iter()
        .map(|frame_len| frame(frame_len, &[]))
        .chain([60, 64, mtu + 18].map(|frame_len| frame(frame_len, &[(0x8100, 0xa00a)])))
        .chain([frame(64, &[(0x8100, 0xe000)]), frame(64, &[(0x8100, 4094)])])
        .chain([64, mtu + 22].map(|frame_len| frame(frame_len, &[(0x8100, 100), (0x8100, 0x2007)])))
        .collect()
}

/// Like [`frames`], with an outer 802.1ad service tag.
pub(crate) fn service_tagged(mtu: u16) -> Vec<Vec<u8>> {
    let mtu = usize::from(mtu);
    vec![
        frame(64, &[(0x88a8, 7)]),
        frame(64, &[(0x88a8, 7), (0x8100, 0xb00c)]),
        frame(mtu + 22, &[(0x88a8, 7), (0x8100, 12)]),
    ]
}

/// A 1480-byte fragment of a UDP packet, starting at `offset`.
pub(crate) fn ip_fragment(offset: u16, more: bool) -> Vec<u8> {
    let mut ip =
        vec![0x45, 0, 0x05, 0xdc, 0x12, 0x34, 0, 0, 64, 17, 0, 0, 10, 0, 0, 1, 10, 0, 0, 2];
    let field = (offset / 8) | if more { 0x2000 } else { 0 };
    ip[6..8].copy_from_slice(&field.to_be_bytes());
    let sum: u32 = ip
        .as_chunks::<2>()
        .0
        .iter()
        .map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]])))
        .sum();
    let folded = u16::try_from((sum & 0xffff) + (sum >> 16)).unwrap();
    ip[10..12].copy_from_slice(&(!folded).to_be_bytes());
    let mut frame = frame(1514, &[]);
    frame[12..14].copy_from_slice(&[0x08, 0x00]);
    frame[14..34].copy_from_slice(&ip);
    frame
}
