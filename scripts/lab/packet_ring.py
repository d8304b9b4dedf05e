"""A sniffer that needs no system call for a frame: the kernel's PACKET_RX_RING, version 2 (see packet(7))."""

import mmap
import socket
import struct
from collections.abc import Iterator

from .netns import inside

SLOTS = 1 << 16
_SLOT_OCTETS = 128  # the kernel's header, and the first 60 or so octets of the frame
_BLOCK_OCTETS = 1 << 16
# Of struct tpacket2_hdr: snaplen, mac, sec, nsec and vlan_tci.
_HEADER = struct.Struct("=8xIH2xIIH")

_SOL_PACKET = 263
_PACKET_RX_RING, _PACKET_STATISTICS, _PACKET_VERSION, _PACKET_IGNORE_OUTGOING = 5, 6, 10, 23
_TPACKET_V2 = 1
_TP_STATUS_KERNEL, _TP_STATUS_USER, _TP_STATUS_VLAN_VALID = 0, 1, 1 << 4
_ETH_P_ALL = 3


class PacketRing:
    """The beginning of every frame that a device receives, stamped by the kernel."""

    def __init__(self, namespace: str, device: str) -> None:
        octets = SLOTS * _SLOT_OCTETS
        with inside(namespace):
            self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
            self._socket.setsockopt(_SOL_PACKET, _PACKET_IGNORE_OUTGOING, 1)
            self._socket.setsockopt(_SOL_PACKET, _PACKET_VERSION, _TPACKET_V2)
            self._socket.setsockopt(_SOL_PACKET, _PACKET_RX_RING,
                                    struct.pack("=4I", _BLOCK_OCTETS, octets // _BLOCK_OCTETS, _SLOT_OCTETS, SLOTS))
            self._socket.bind((device, _ETH_P_ALL))
        self._ring = mmap.mmap(self._socket.fileno(), octets)
        self._statuses = memoryview(self._ring).cast("I")[::_SLOT_OCTETS // 4]
        self._next = 0

    def frames(self) -> Iterator[tuple[bytes, int | None, int]]:
        """Octets, the VID of a tag that the kernel has removed, and nanoseconds of the epoch.

        It ends after one lap of the ring at the latest, since a storm would never let it end.
        """
        ring, statuses = self._ring, self._statuses
        for _ in range(SLOTS):
            slot = self._next
            status = statuses[slot]
            if not status & _TP_STATUS_USER:
                return
            length, offset, seconds, nanoseconds, tci = _HEADER.unpack_from(ring, slot * _SLOT_OCTETS)
            start = slot * _SLOT_OCTETS + offset
            octets = ring[start:start + length]
            statuses[slot] = _TP_STATUS_KERNEL
            self._next = (slot + 1) % SLOTS
            yield octets, tci & 0xFFF if status & _TP_STATUS_VLAN_VALID else None, seconds * 1_000_000_000 + nanoseconds

    def overruns(self) -> int:
        """How many frames have found the ring full since the last call."""
        _, dropped = struct.unpack("=II", self._socket.getsockopt(_SOL_PACKET, _PACKET_STATISTICS, 8))
        return int(dropped)

    def close(self) -> None:
        self._statuses.release()
        self._ring.close()
        self._socket.close()
