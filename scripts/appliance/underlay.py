"""VTEPs on the wire of an underlay NIC, played octet by octet."""

import socket
import struct
import threading
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address

from lab.capture import Port
from lab.netns import Lab
from lab.wire import ETHERTYPE_ARP, ETHERTYPE_IPV4, ETHERTYPE_IPV6, VXLAN_PORT, Frame, Tag, ethernet, mac_bytes

from .hardware import Cable, Nic

VNI = 5001

_PEER_MAC = "02:00:5e:00:00:02"
_SOLICITATION, _ADVERTISEMENT = 135, 136


def address(version: int, subnet: int, host: int) -> IPv4Address | IPv6Address:
    return ip_address(f"10.0.{subnet}.{host}" if version == 4 else f"2001:db8:{subnet}::{host}")


# The gateway's, by IP version.
VTEPS = {version: address(version, 255, 1) for version in (4, 6)}


def _checksum(octets: bytes) -> bytes:
    """RFC 1071, and never 0."""
    return struct.pack("!H", 0xFFFF - int.from_bytes(octets + bytes(len(octets) % 2), "big") % 0xFFFF)


def _with_checksum(addresses: bytes, protocol: int, payload: bytes, at: int) -> bytes:
    before, behind = payload[:at], payload[at + 2:]
    return before + _checksum(addresses + struct.pack("!HH", protocol, len(payload)) + before + behind) + behind


class Wire:
    """A NIC of the gateway, and the tap behind it."""

    def __init__(self, lab: Lab, name: str, model: str) -> None:
        namespace = lab.quiet_namespace(name)
        self.name, self.nic = name, Nic(name, model, Cable.tap(lab, namespace, "wire"))
        self.port = Port(namespace, "wire")
        lab.on_close(self.port.close)


@dataclass(frozen=True)
class Peer:
    """Host 2 of a subnet in which the gateway is host 1."""

    wire: Wire
    subnet: int
    tags: tuple[Tag, ...]
    version: int

    @property
    def name(self) -> str:
        return f"{self.wire.name}-v{self.version}" + ("-tagged" if self.tags else "")

    @property
    def ip(self) -> IPv4Address | IPv6Address:
        return address(self.version, self.subnet, 2)

    @property
    def station(self) -> str:
        """A MAC behind it."""
        return f"02:00:00:00:{self.subnet:02x}:{self.version:02x}"

    def wrap(self, gateway_mac: str, inner: bytes, checksum: bytes | None = None) -> bytes:
        """VXLAN to the gateway; with the correct checksum, unless another is given."""
        datagram = self.corrected(struct.pack("!HHHHII", 50000, VXLAN_PORT, 16 + len(inner), 0, 8 << 24, VNI << 8) + inner)
        datagram = datagram[:6] + (checksum or datagram[6:8]) + datagram[8:]
        return self._frame(gateway_mac, VTEPS[self.version].packed, socket.IPPROTO_UDP, datagram)

    def corrected(self, datagram: bytes) -> bytes:
        """A datagram between it and the gateway, with the checksum that it should have."""
        return _with_checksum(self.ip.packed + VTEPS[self.version].packed, socket.IPPROTO_UDP, datagram, 6)

    def datagrams(self) -> list[bytes]:
        """The UDP that it has got. Fragments are joined, and have to come in order."""
        found: list[bytes] = []
        addresses = VTEPS[self.version].packed + self.ip.packed
        for packet in (frame.payload for frame in self.wire.port.recorder.since() if frame.tags == self.tags):
            if packet[12:20] == addresses and int.from_bytes(packet[:20], "big") % 0xFFFF == 0:
                length, flags, protocol = struct.unpack_from("!2xH2xHxB", packet)
                offset, payload = flags & 0x1FFF, packet[20:length]
            elif packet[8:40] == addresses and packet[6] == socket.IPPROTO_FRAGMENT:
                protocol, offset, payload = packet[40], int.from_bytes(packet[42:44], "big") >> 3, packet[48:]
            elif packet[8:40] == addresses:
                protocol, offset, payload = packet[6], 0, packet[40:]
            else:
                continue
            if protocol == socket.IPPROTO_UDP:
                found.append(found.pop() + payload if offset else payload)
        return found

    def answer_neighbours(self, lab: Lab) -> None:
        """Answers ARP or neighbour solicitations until the lab ends."""
        stop = threading.Event()

        def serve() -> None:
            mark = 0
            while not stop.wait(0.1):
                for frame in self.wire.port.recorder.since(mark):
                    mark += 1
                    if answer := self._answer(frame):
                        self.wire.port.send(answer)

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()

        def end() -> None:
            stop.set()
            thread.join()

        lab.on_close(end)

    def _answer(self, frame: Frame) -> bytes | None:
        packet, own, mac = frame.payload, self.ip.packed, mac_bytes(_PEER_MAC)
        if frame.ethertype == ETHERTYPE_ARP and packet[24:28] == own:
            reply = packet[:6] + b"\0\2" + mac + own + packet[8:18]
            return bytes(ethernet(frame.source, _PEER_MAC, ETHERTYPE_ARP, reply, self.tags))
        if frame.ethertype == ETHERTYPE_IPV6 and packet[48:64] == own and packet[40] == _SOLICITATION:
            asker, solicited_override = packet[8:24], 0x60
            reply = struct.pack("!B3xB3x", _ADVERTISEMENT, solicited_override) + own + b"\2\1" + mac
            reply = _with_checksum(own + asker, socket.IPPROTO_ICMPV6, reply, 2)
            return self._frame(frame.source, asker, socket.IPPROTO_ICMPV6, reply)
        return None

    def _frame(self, mac: str, destination: bytes, protocol: int, payload: bytes) -> bytes:
        addresses = self.ip.packed + destination
        if self.version == 4:
            start = struct.pack("!BBHIBB", 0x45, 0, 20 + len(payload), 0, 255, protocol)
            ethertype, start = ETHERTYPE_IPV4, start + _checksum(start + addresses)
        else:
            ethertype, start = ETHERTYPE_IPV6, struct.pack("!IHBB", 6 << 28, len(payload), protocol, 255)
        return bytes(ethernet(mac, _PEER_MAC, ethertype, start + addresses + payload, self.tags))
