"""A crash and a drain among 100 external VTEPs and 50,000 silent end hosts, and among a tenth of each.

One UDP socket plays the VTEPs, and the kernel stamps what it and the switch receive. The streams of the drain cross a real
Linux VTEP.
"""

import concurrent.futures
import contextlib
import dataclasses
import json
import socket
import struct
import time
from collections.abc import Callable, Iterator

from .. import timers
from ..netns import LabError, inside, wait_until
from ..netns import run as execute
from ..parts import Part, Tier
from ..report import Report
from .pair import GATEWAYS, REARMED_SECONDS, Pair

PART = Part(command="soak silent", tier=Tier.LONG)
_LIMIT_SECONDS = 3
_VXLAN_PORT, _FIRST_VTEP, _VNI_OFFSET = 4789, 20, 10_000
_LINUX, _SINK = "k-4", "k-5"
_SO_RCVBUFFORCE, _SO_TIMESTAMPNS, _IP_PKTINFO, _ETH_P_ALL = 33, 35, 8, 3
_BROADCAST, _RARP, _DATA = b"\xff" * 6, b"\x80\x35", b"\x88\xb5"
_SERVER, _GUEST, _STREAM_SERVER, _STREAM_GUEST = range(4)
_STREAM_VLANS = 20


def _mac(kind: int, number: int) -> bytes:
    return struct.pack("!BBI", 0x52, kind, number)


def _frame(to: bytes, source: bytes, vid: int | None = None) -> bytes:
    return (to + source + (struct.pack("!HH", 0x8100, vid) if vid else b"") + _DATA).ljust(64, b"\0")


@dataclasses.dataclass(frozen=True)
class Size:
    vlans: int
    vteps: int
    macs: int

    def __str__(self) -> str:
        return f"{self.vlans} VLANs, {self.vteps} VTEPs, {self.macs} MACs"

    @property
    def numbers(self) -> range:
        """Each number stands for one server and one guest, in the same VLAN."""
        return range(self.macs // 2)

    def vid(self, number: int) -> int:
        return 2 + number % self.vlans

    def home(self, number: int) -> int:
        """The VTEP of a guest. Those of one VLAN are on as many VTEPs as they can be."""
        return (number + number // self.vlans) % self.vteps


class LargePair(Pair):
    HOSTS = GATEWAYS

    def __init__(self, report: Report, size: Size) -> None:
        super().__init__(report)
        self.size = size
        self.linux = self.fabric.kernel_host(_LINUX, 4, capture=False, quiet=True)
        self.sink = self.fabric.kernel_host(_SINK, 5, capture=False, quiet=True)
        self.vteps = [f"10.255.0.{_FIRST_VTEP + number}" for number in range(size.vteps)]
        self.addresses = [self.fabric.legs[name].address(4) for name in GATEWAYS]
        execute("ip", "-n", self.sink.namespace, "-batch", "-",
                input="".join(f"address add {address}/24 dev {self.sink.device}\n" for address in self.vteps))

    def document(self) -> str:
        vids = [self.size.vid(number) for number in range(self.size.vlans)]
        remotes = [self.linux.address(4), *self.vteps]
        return json.dumps({
            "hosts": [self.fabric.legs[name].host() for name in GATEWAYS],
            "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": GATEWAYS, "bfd": {"interval": "1s", "multiplier": 5}}],
            "tunnels": [{"name": f"hv-{number}", "zone": "dc", "remote": remote, "vnis": "all"}
                        for number, remote in enumerate(remotes)],
            "bridges": [{"name": f"b{vid}", "vni": _VNI_OFFSET + vid} for vid in vids],
            "vlanLinks": [{"gatewayBridge": "gw", "vid": vid, "bridge": f"b{vid}"} for vid in vids],
            **self.physical()})

    def settle(self) -> bool:
        for gateway in self.gateways.values():
            gateway.wait_programmed(120)
        time.sleep(REARMED_SECONDS)
        if not wait_until(self.is_redundant, 120, 0.5):
            raise LabError("the pair is not redundant")
        return True

    def forwarded(self, name: str) -> set[int]:
        ranges = [one for port in self.gateways[name].read("ports")["ports"] for one in port.get("forwardingVids", [])]
        return {vid for one in ranges for vid in range(one["first"], one["last"] + 1)}


class Scene:
    def __init__(self, report: Report, pair: LargePair, stack: contextlib.ExitStack) -> None:
        self.report, self.pair, self.size, self.stack = report, pair, pair.size, stack
        self.server = self._packets(pair.stations, "server")
        self.vteps = self._socket(pair.sink.namespace, socket.AF_INET, socket.SOCK_DGRAM)
        self.vteps.setsockopt(socket.IPPROTO_IP, _IP_PKTINFO, 1)
        self.vteps.bind(("0.0.0.0", _VXLAN_PORT))

    def _socket(self, namespace: str, family: int, kind: int) -> socket.socket:
        """A socket that holds a whole takeover, so that nobody reads beside it."""
        with inside(namespace):
            opened = self.stack.enter_context(socket.socket(family, kind))
        opened.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 1 << 29)
        opened.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMPNS, 1)
        return opened

    def _packets(self, namespace: str, device: str) -> socket.socket:
        opened = self._socket(namespace, socket.AF_PACKET, socket.SOCK_RAW)
        with inside(namespace):
            opened.bind((device, _ETH_P_ALL))
        return opened

    @staticmethod
    def _received(opened: socket.socket) -> Iterator[tuple[float, bytes, int]]:
        """The waiting packets, each with its time and, for UDP, the number of its VTEP."""
        with contextlib.suppress(BlockingIOError):
            while True:
                data, ancillary, _, _ = opened.recvmsg(128, 128, socket.MSG_DONTWAIT)
                extra = {kind: value for _, kind, value in ancillary}
                seconds, nanoseconds = struct.unpack("qq", extra[_SO_TIMESTAMPNS])
                yield seconds + nanoseconds / 1e9, data, extra.get(_IP_PKTINFO, b"\0")[-1] - _FIRST_VTEP

    def populate(self) -> None:
        """Each end host sends one frame, and is silent from then on."""
        size = self.size
        for number in size.numbers:
            header = struct.pack("!II", 8 << 24, _VNI_OFFSET + size.vid(number) << 8)
            source = struct.pack("I4s4s", 0, socket.inet_aton(self.pair.vteps[size.home(number)]), bytes(4))
            packet = header + _frame(_BROADCAST, _mac(_GUEST, number))
            for gateway in self.pair.addresses:
                self.vteps.sendmsg([packet], [(socket.IPPROTO_IP, _IP_PKTINFO, source)], 0, (gateway, _VXLAN_PORT))
            # Unicast, because a broadcast would be copied for every VTEP.
            self.server.send(_frame(_mac(_GUEST, number), _mac(_SERVER, number), size.vid(number)))
            if number % 20 == 0:
                time.sleep(0.01)
        time.sleep(2)

    def crash(self) -> Callable[[], object]:
        size, (old, _) = self.size, GATEWAYS
        vids = self.pair.forwarded(old)
        moved = [number for number in size.numbers if size.vid(number) in vids]
        homes: dict[int, set[int]] = {vid: set() for vid in vids}
        for number in moved:
            homes[size.vid(number)].add(size.home(number))
        for opened in (self.server, self.vteps):
            sum(1 for _ in self._received(opened))
        began = time.time()
        restart: Callable[[], object] = self.pair.kill(old)
        time.sleep(2 * _LIMIT_SECONDS)
        # What came before the kill are the old forwarder's repeats.
        to_switch: dict[bytes, float] = {}
        for at, frame, _ in self._received(self.server):
            if frame[12:14] == _RARP and at > began:
                to_switch.setdefault(frame[6:12], at - began)
        to_vteps: dict[tuple[int, bytes], float] = {}
        for at, packet, vtep in self._received(self.vteps):
            if packet[20:22] == _RARP and at > began:
                to_vteps.setdefault((vtep, packet[14:20]), at - began)
        self._judge("guests to the switch", [to_switch.get(_mac(_GUEST, number)) for number in moved])
        self._judge("servers to the VTEPs with guests", [to_vteps.get((vtep, _mac(_SERVER, number))) for number in moved
                                                         for vtep in homes[size.vid(number)]])
        return restart

    def _judge(self, what: str, times: list[float | None]) -> None:
        seen = [one for one in times if one is not None] or [0]
        self.report.check(f"crash: {len(seen)} of {len(times)} {what}, from {min(seen):.2f} to {max(seen):.2f} s",
                          None not in times and max(seen) <= _LIMIT_SECONDS)

    def drain(self) -> None:
        """Drains the gateway that has all VLANs, while frames go to silent servers and silent guests."""
        vids = [self.size.vid(number * self.size.vlans // _STREAM_VLANS) for number in range(_STREAM_VLANS)]
        guests = {vid: self._linux_guest(vid) for vid in vids}
        for vid, guest in guests.items():
            for number in (2 * vid, 2 * vid + 1):
                guest.send(_frame(_BROADCAST, _mac(_STREAM_GUEST, number)))
                self.server.send(_frame(_BROADCAST, _mac(_STREAM_SERVER, number), vid))
        time.sleep(2)
        stalls, sent = timers.Stalls(), 0
        with concurrent.futures.ThreadPoolExecutor(1) as beside:
            drain, end = beside.submit(self.pair.drain, GATEWAYS[1]), time.monotonic() + 15
            while time.monotonic() < end or not drain.done():
                # Even numbers talk, and odd ones only listen.
                for vid, guest in guests.items():
                    guest.send(_frame(_mac(_STREAM_SERVER, 2 * vid + 1), _mac(_STREAM_GUEST, 2 * vid)))
                    self.server.send(_frame(_mac(_STREAM_GUEST, 2 * vid + 1), _mac(_STREAM_SERVER, 2 * vid), vid))
                    sent += 2
                time.sleep(0.05)
            drain.result()
        time.sleep(1)
        ends = [(self.server, _STREAM_SERVER), *((guest, _STREAM_GUEST) for guest in guests.values())]
        arrived = sum(frame[:2] == _mac(kind, 0)[:2] for opened, kind in ends for _, frame, _ in self._received(opened))
        timers.check_lossless(self.report, f"drain, {sent} frames to silent end hosts", max(0, sent - arrived), stalls.seconds())
        self.report.check("and none arrives twice", arrived <= sent, arrived)

    def _linux_guest(self, vid: int) -> socket.socket:
        space, device = self.pair.linux.namespace, f"vx{vid}"
        execute("ip", "-n", space, "link", "add", device, "up", "type", "vxlan", "id", _VNI_OFFSET + vid, "local",
                self.pair.linux.address(4), "dstport", _VXLAN_PORT)
        for gateway in self.pair.addresses:
            execute("bridge", "-n", space, "fdb", "append", "00:00:00:00:00:00", "dev", device, "dst", gateway)
        return self._packets(space, device)


def run(report: Report) -> None:
    for size in (Size(200, 10, 5000), Size(2000, 100, 50_000)):
        report.title(f"{size}, with a lease of {timers.LEASE_SECONDS} s")
        with LargePair(report, size) as pair, contextlib.ExitStack() as stack:
            pair.form()
            scene = Scene(report, pair, stack)
            scene.populate()
            restart = scene.crash()
            restart()
            pair.settle()
            scene.drain()
