"""A virtio-net driver behind a vhost-user socket: one pair of split rings (virtio 1.2, sections 2.7 and 5.1).

A *message* is a virtio header and its frame. The driver relies on a back end that polls and uses buffers in order,
as DPDK's does, so each descriptor keeps its buffer and its place in the ring.
"""

import mmap
import os
import socket
import struct
from collections.abc import Iterator

from .netns import PATIENCE

CSUM, GUEST_CSUM, GUEST_TSO4, GUEST_TSO6, HOST_TSO4, HOST_TSO6 = (1 << bit for bit in (0, 1, 7, 8, 11, 12))
GSO, HOST_UFO = 1 << 6, 1 << 14
OFFLOADS = CSUM | GUEST_CSUM | GUEST_TSO4 | GUEST_TSO6 | HOST_TSO4 | HOST_TSO6
_MERGEABLE, _PROTOCOL_FEATURES, _VERSION_1 = 1 << 15, 1 << 30, 1 << 32
# Flags, type of segmentation, length of the headers, MSS, start and offset of the checksum, number of buffers.
HEADER = struct.Struct("<BBHHHHH")

_GET_FEATURES, _SET_FEATURES, _SET_OWNER, _SET_MEM_TABLE = 1, 2, 3, 5
_SET_NUM, _SET_ADDR, _SET_BASE, _SET_KICK, _SET_CALL, _SET_ENABLE = 8, 9, 10, 12, 13, 18
_WRITABLE = 2
_PAGE = 4096
# Where a ring's parts are in its half of the memory.
_AVAILABLE, _USED, _BUFFERS, _HALF = 0x4000, 0x5000, 0x8000, 6 << 20
# The address of the memory for the back end, which takes 0 for none.
_BASE = 1 << 30


class _Ring:
    def __init__(self, memory: memoryview, number: int, size: int, buffer_len: int) -> None:
        self.number, self.size, self.buffer_len = number, size, buffer_len
        self.address = _BASE + number * _HALF
        half = memory[number * _HALF:][:_HALF]
        self.descriptors = half[:_AVAILABLE].cast("I")
        # Both begin with their flags and their index.
        self.available, self.used = half[_AVAILABLE:_USED].cast("H"), half[_USED:_BUFFERS].cast("H")
        self.used_lens = half[_USED + 8:_BUFFERS].cast("I")[::2]
        self.buffers = half[_BUFFERS:][:size * buffer_len]
        self.kick, self.call = os.eventfd(0, os.EFD_NONBLOCK), os.eventfd(0, os.EFD_NONBLOCK)
        self.available[0] = 1  # no interrupts
        for slot in range(size):
            struct.pack_into("<QIH", half, 16 * slot, self.address + _BUFFERS + slot * buffer_len, buffer_len,
                             0 if number else _WRITABLE)
            self.available[2 + slot] = slot


def listen(path: str) -> socket.socket:
    """The socket that a back end connects to, as QEMU makes it with `server=on`."""
    return socket.create_server(path, family=socket.AF_UNIX)


def _shared_memory(flags: int = os.MFD_HUGETLB) -> tuple[int, memoryview]:
    """A file and its contents, on hugepages if there are any."""
    file = None
    try:
        file = os.memfd_create("guest", flags)
        os.ftruncate(file, 2 * _HALF)
        return file, memoryview(mmap.mmap(file, 2 * _HALF))
    except OSError:
        if file is not None:
            os.close(file)
        if not flags:
            raise
        return _shared_memory(0)


class Driver:
    """Negotiates those of `offloads` that the back end offers. It receives into pages, as Linux does."""

    def __init__(self, listener: socket.socket, offloads: int = OFFLOADS, receive_buffers: int = 1024) -> None:
        with listener:
            listener.settimeout(PATIENCE)
            self._socket, _ = listener.accept()
        self._socket.settimeout(PATIENCE)
        self._tell(_SET_OWNER)
        self.offloads = self._offered() & offloads
        self._tell(_SET_FEATURES, struct.pack("<Q", self.offloads | _MERGEABLE | _PROTOCOL_FEATURES | _VERSION_1))
        file, memory = _shared_memory()
        self._tell(_SET_MEM_TABLE, struct.pack("<5Q", 1, _BASE, 2 * _HALF, _BASE, 0), file)
        os.close(file)
        self._rx, self._tx = _Ring(memory, 0, receive_buffers, _PAGE), _Ring(memory, 1, 64, 17 * _PAGE)
        self._rx.available[1] = self._rx.size
        self._received = 0
        self.interrupt = self._rx.call
        for ring in (self._rx, self._tx):
            self._start(ring)
        self._offered()  # the back end has read everything before

    def close(self) -> None:
        self._socket.close()
        for ring in (self._rx, self._tx):
            os.close(ring.kick)
            os.close(ring.call)

    def _tell(self, request: int, payload: bytes = b"", *files: int) -> None:
        socket.send_fds(self._socket, [struct.pack("<III", request, 1, len(payload)) + payload], files)

    def _offered(self) -> int:
        self._tell(_GET_FEATURES)
        return int.from_bytes(self._socket.recv(20)[12:], "little")

    def _start(self, ring: _Ring) -> None:
        number, at = ring.number, ring.address
        self._tell(_SET_NUM, struct.pack("<II", number, ring.size))
        self._tell(_SET_BASE, struct.pack("<II", number, 0))
        self._tell(_SET_ADDR, struct.pack("<5Q", number, at, at + _USED, at + _AVAILABLE, 0))
        self._tell(_SET_CALL, struct.pack("<Q", number), ring.call)
        self._tell(_SET_KICK, struct.pack("<Q", number), ring.kick)
        self._tell(_SET_ENABLE, struct.pack("<II", number, 1))

    def want_interrupts(self, wanted: bool) -> None:
        """Whether the back end is to write to `interrupt` when it has delivered something."""
        self._rx.available[0] = not wanted

    def free_buffer(self) -> memoryview | None:
        """Where the next message goes, unless the ring is full."""
        ring = self._tx
        if (ring.available[1] - ring.used[1]) & 0xffff == ring.size:
            return None
        start = ring.available[1] % ring.size * ring.buffer_len
        return ring.buffers[start:start + ring.buffer_len]

    def submit(self, length: int) -> None:
        """Sends the message in the free buffer."""
        ring = self._tx
        ring.descriptors[ring.available[1] % ring.size * 4 + 2] = length
        ring.available[1] = (ring.available[1] + 1) & 0xffff

    def fill(self, message: bytes) -> None:
        """Writes one message into every transmit buffer."""
        for start in range(0, len(self._tx.buffers), self._tx.buffer_len):
            self._tx.buffers[start:start + len(message)] = message

    def send(self, message: bytes) -> None:
        buffer = self.free_buffer()
        if buffer is None:
            raise BlockingIOError("the back end does not empty the transmit ring")
        buffer[:len(message)] = message
        self.submit(len(message))

    def arrivals(self) -> Iterator[tuple[memoryview, memoryview]]:
        """The messages that have arrived, each in two pieces that are valid until the next is asked for."""
        ring, last = self._rx, self._rx.used[1]
        while self._received != last:
            slot = self._received % ring.size
            start = slot * _PAGE
            count = ring.buffers[start + 10]
            end = start + (count - 1) * _PAGE + ring.used_lens[(slot + count - 1) % ring.size]
            yield ring.buffers[start:end], ring.buffers[:max(0, end - len(ring.buffers))]
            self._received = (self._received + count) & 0xffff
            ring.available[1] = (self._received + ring.size) & 0xffff
