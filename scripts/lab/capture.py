"""Captures: what was really on a wire, and waiting for it instead of sleeping."""

import collections
import dataclasses
import functools
import select
import socket
import struct
import threading
import time

from .netns import inside
from .socket_filter import ignore_host_messages
from .wire import PROBES, QUERIER, Frame, PcapWriter, mac_bytes

_ETH_P_ALL = 0x0003
_SOL_PACKET = 263
_PACKET_ADD_MEMBERSHIP = 1
_PACKET_MR_PROMISC = 1
_PACKET_AUXDATA = 8
_PACKET_IGNORE_OUTGOING = 23
_PACKET_OUTGOING = 4
_VLAN_VALID = 1 << 4
_VLAN_TPID_VALID = 1 << 6
_AT_ONCE = 4096  # frames in one look: a storm has no end
_PROBES = mac_bytes(PROBES)
_LLDP = mac_bytes("01:80:c2:00:00:0e")
_LLDP_WITHDRAWN = bytes.fromhex("060200000000")  # a time to live of 0, and the end
_QUERY = bytes.fromhex("000001" + QUERIER.replace(":", ""))  # the end of either all-hosts MAC, and the source's prefix
_INNER_ADDRESSES_END = 90  # in the longest tunnel headers


def _is_routine(raw):
    """Whether it is a gateway's probe, LLDP frame or multicast query, the last also in a tunnel."""
    return (raw.startswith(_PROBES) or _QUERY in raw[:_INNER_ADDRESSES_END]
            or raw.startswith(_LLDP) and (b"Sluice " in raw or _LLDP_WITHDRAWN in raw))


@dataclasses.dataclass
class Seen:
    """A captured frame: in which direction, and its bytes."""

    direction: str
    raw: bytes

    @functools.cached_property
    def frame(self):
        """What it says. Read when somebody asks: a switch that did so for each frame would be a slow one."""
        return Frame.read(self.raw)


class Recorder:
    """An append-only list of captured frames that can be waited on, without the probes and LLDP that gateways send
    all the time, and their multicast queries. The file has these, too."""

    def __init__(self, name, pcap=None, catch_up=lambda: None):
        """`catch_up` adds what has arrived and is not recorded yet, so that a look never misses a frame that was there."""
        self.name = name
        self._catch_up = catch_up
        self._seen = []
        self._total = 0
        self.routine = collections.deque(maxlen=64)  # the newest probes, claims, LLDP frames and queries
        self._changed = threading.Condition()
        self._pcap = PcapWriter(pcap) if pcap else None

    def add(self, direction, raw):
        with self._changed:
            self._total += 1
            if self._pcap:
                self._pcap.write(time.time(), raw)
            if _is_routine(raw):
                self.routine.append(raw)
            else:
                self._seen.append(Seen(direction, raw))
                self._changed.notify_all()

    def mark(self):
        """A place in the capture to look from later."""
        self._catch_up()
        with self._changed:
            return len(self._seen)

    def total(self):
        """How many frames were captured, the routine ones included."""
        self._catch_up()
        return self._total

    def since(self, mark=0, direction=None):
        """The frames captured after a mark."""
        self._catch_up()
        with self._changed:
            return [seen.frame for seen in self._seen[mark:]
                    if direction in (None, seen.direction)]

    def wait(self, wanted, seconds=20.0, mark=0, direction=None):
        """The first frame after a mark that `wanted(frame)` accepts, or None in time."""
        deadline = time.monotonic() + seconds
        at = mark
        with self._changed:
            while True:
                while at < len(self._seen):
                    seen = self._seen[at]
                    at += 1
                    if direction in (None, seen.direction) and wanted(seen.frame):
                        return seen.frame
                left = deadline - time.monotonic()
                if left <= 0 or not self._changed.wait(left):
                    if at >= len(self._seen):
                        return None

    def forget(self):
        """Drops what was captured so far (the file keeps it); older marks are void."""
        with self._changed:
            self._seen.clear()

    def close(self):
        if self._pcap:
            self._pcap.close()


class Port:
    """One device in a namespace: sends whole frames and records every frame that arrives, except host messages.

    The kernel takes the outer tag off a received frame and reports it beside the data; it is put
    back here, so what is recorded is what was on the wire.
    """

    def __init__(self, namespace, device, pcap=None, both_directions=False):
        self.device = device
        self.recorder = Recorder(device, pcap, self._drain)
        self._draining = threading.Lock()
        with inside(namespace):
            # Protocol 0: nothing is received before the socket is bound to its device.
            self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
            self._socket.setsockopt(_SOL_PACKET, _PACKET_AUXDATA, 1)
            if not both_directions:
                self._socket.setsockopt(_SOL_PACKET, _PACKET_IGNORE_OUTGOING, 1)
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 << 20)
            ignore_host_messages(self._socket)
            index = socket.if_nametoindex(device)
            self._socket.setsockopt(_SOL_PACKET, _PACKET_ADD_MEMBERSHIP,
                                    struct.pack("iHH8s", index, _PACKET_MR_PROMISC, 0, b""))
            self._socket.bind((device, _ETH_P_ALL))
        self._closing = False
        self._socket.settimeout(0.2)
        self._thread = threading.Thread(target=self._receive, name=f"capture {device}",
                                        daemon=True)
        self._thread.start()

    def send(self, raw):
        """Puts these exact octets on the wire."""
        self._socket.send(bytes(raw))

    def _receive(self):
        while not self._closing and self._is_readable(0.2) is not None:
            self._drain()

    def _is_readable(self, seconds):
        """None once the socket is closed."""
        waiting = select.poll()
        try:
            waiting.register(self._socket, select.POLLIN)
        except ValueError:
            return None
        return bool(waiting.poll(seconds * 1000))

    def _drain(self):
        with self._draining:
            for _ in range(_AT_ONCE):
                if self._closing or not self._is_readable(0):
                    return
                try:
                    data, ancillary, _, address = self._socket.recvmsg(65536, 128)
                except OSError:
                    return  # its device went down, which is said once
                direction = "out" if address[2] == _PACKET_OUTGOING else "in"
                self.recorder.add(direction, _with_tag(data, ancillary))

    def close(self):
        self._closing = True
        self._thread.join(2)
        self._socket.close()
        self.recorder.close()


def _with_tag(data, ancillary):
    for level, kind, value in ancillary:
        if (level, kind) == (_SOL_PACKET, _PACKET_AUXDATA) and len(value) >= 20:
            status, _, _, _, _, tci, tpid = struct.unpack_from("IIIHHHH", value)
            if status & _VLAN_VALID:
                tpid = tpid if status & _VLAN_TPID_VALID else 0x8100
                return data[:12] + struct.pack("!HH", tpid, tci) + data[12:]
    return data
