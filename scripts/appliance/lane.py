"""Frames between a trunk and an access port of the gateway, compared octet by octet."""

import itertools
import socket
import struct
import threading
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

from lab.capture import Port
from lab.netns import Lab, wait_until
from lab.wire import ETHERTYPE_IPV4, VXLAN_PORT, Tag, ethernet

from .channel import PATIENCE
from .hardware import Cable, Nic

VLAN = (Tag(10),)
QINQ = (Tag(30), Tag(7))

_SERVER, _CLIENT = "02:00:00:00:00:0a", "02:00:00:00:00:0b"
_EXPERIMENTAL = 0x88B5
_NUMBERS = itertools.count()
# For a frame on a lane that is up.
_FRAME_SECONDS = 30.0


@dataclass(frozen=True)
class Passage:
    """A frame as it is sent on one wire, and as it has to arrive on another."""

    source: Port
    sent: bytes
    target: Port
    expected: bytes


class Lane:
    """Two NICs of the gateway, NAME-t for a trunk and NAME-a for an access port, and the wires behind them."""

    def __init__(self, lab: Lab, name: str, trunk_model: str, access_model: str | None = None) -> None:
        self.name, self.trunk, self.access = name, f"{name}-t", f"{name}-a"
        namespace = lab.quiet_namespace(name)
        self.nics = [Nic(self.trunk, trunk_model, Cable.tap(lab, namespace, "trunk")),
                     Nic(self.access, access_model or trunk_model, Cable.tap(lab, namespace, "access"))]
        self._trunk, self._access = Port(namespace, "trunk"), Port(namespace, "access")
        lab.on_close(self._trunk.close)
        lab.on_close(self._access.close)
        # The tags that the site links to the access port's bridge.
        self.tags: Sequence[Tag] = VLAN

    def comes_up(self) -> bool:
        """Sends frames until one has crossed each way."""
        def crosses(passage: Passage) -> bool:
            passage.source.send(passage.sent)
            return passage.target.recorder.wait(lambda frame: frame.raw == passage.expected, 0.5) is not None
        return all(wait_until(lambda passage=passage: crosses(passage), PATIENCE) for passage in self.both_ways(46))

    def faults_at(self, *payload_lens: int) -> str:
        """Sends one frame of each length each way. Empty if each arrives unchanged and once."""
        return self.faults([passage for length in payload_lens for passage in self.both_ways(length)])

    def flows(self, count: int) -> list[Passage]:
        """UDP flows that differ in their source port alone, as those of one VXLAN tunnel do; from each side in turn."""
        return [passage for port in range(49152, 49152 + count) for passage in self._passages(ETHERTYPE_IPV4, _datagram(port))]

    def refuses(self, payload_len: int) -> bool:
        """Whether a frame of this length is dropped each way, while one that follows it arrives."""
        passages = self.both_ways(payload_len)
        marks = [passage.target.recorder.mark() for passage in passages]
        send(passages)
        return not self.faults_at(46) and all(
            len(frame.raw) < 100 for passage, mark in zip(passages, marks, strict=True)
            for frame in passage.target.recorder.since(mark))

    def faults(self, passages: Sequence[Passage]) -> str:
        send(passages)
        return self.faults_of_sent(passages)

    def faults_of_sent(self, passages: Sequence[Passage]) -> str:
        def arrived() -> Counter[bytes]:
            return Counter(frame.raw for port in (self._trunk, self._access) for frame in port.recorder.since())

        wait_until(lambda: arrived().keys() >= {passage.expected for passage in passages}, _FRAME_SECONDS, 0.1)
        # A duplicate would come before a frame that is sent later.
        last = self.both_ways(46)
        send(last)
        wait_until(lambda: arrived().keys() >= {passage.expected for passage in last}, _FRAME_SECONDS, 0.1)
        counts = arrived()
        wrong = Counter((len(passage.sent), passage.source.device, counts[passage.expected]) for passage in [*passages, *last]
                        if counts[passage.expected] != 1)
        return "\n".join(f"{self.name}: {frames} frames of {length} octets from the {side} side arrived {times} times"
                         for (length, side, times), frames in wrong.items())

    def both_ways(self, payload_len: int) -> list[Passage]:
        """Two frames that were never sent before."""
        payload = struct.pack("!Q", next(_NUMBERS)) + bytes(range(256)) * (payload_len // 256 + 1)
        return self._passages(_EXPERIMENTAL, payload[:payload_len])

    def _passages(self, ethertype: int, payload: bytes) -> list[Passage]:
        return [Passage(self._trunk, ethernet(_CLIENT, _SERVER, ethertype, payload, self.tags),
                         self._access, ethernet(_CLIENT, _SERVER, ethertype, payload)),
                Passage(self._access, ethernet(_SERVER, _CLIENT, ethertype, payload),
                         self._trunk, ethernet(_SERVER, _CLIENT, ethertype, payload, self.tags))]


def send(passages: Sequence[Passage]) -> None:
    for passage in passages:
        passage.source.send(passage.sent)


def _datagram(source_port: int) -> bytes:
    # In the place of the VXLAN header, the number 255 would read as a host message, which captures leave out.
    payload = struct.pack("!Q", next(_NUMBERS)).rjust(64, b"\0")
    udp = struct.pack("!HHHH", source_port, VXLAN_PORT, 8 + len(payload), 0) + payload
    start = struct.pack("!BBHIBB", 0x45, 0, 20 + len(udp), 0, 64, socket.IPPROTO_UDP)
    addresses = socket.inet_aton("192.0.2.1") + socket.inet_aton("192.0.2.2")
    checksum = -int.from_bytes(start + addresses, "big") % 0xFFFF
    return start + struct.pack("!H", checksum) + addresses + udp


class Traffic:
    """Numbered frames both ways on some lanes, for the body of a `with`."""

    _INTERVAL_SECONDS = 0.1

    def __init__(self, lanes: Sequence[Lane]) -> None:
        self._sent: dict[Lane, list[Passage]] = {lane: [] for lane in lanes}
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._send, daemon=True)

    def __enter__(self) -> "Traffic":
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()

    @property
    def count(self) -> int:
        return sum(map(len, self._sent.values()))

    def faults(self) -> str:
        """Empty if every frame has arrived once."""
        return "\n".join(filter(None, (lane.faults_of_sent(sent) for lane, sent in self._sent.items())))

    def _send(self) -> None:
        while not self._stop.is_set():
            for lane, sent in self._sent.items():
                sent += (passages := lane.both_ways(46))
                send(passages)
            self._stop.wait(self._INTERVAL_SECONDS)
