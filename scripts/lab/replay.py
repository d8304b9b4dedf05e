"""The main job's traffic as capture files, which `net_pcap` replays into the site of perf/devices/sluice.

A file cannot answer, so it also holds the LACPDU or the ARP reply that the gateway waits for.
"""

import contextlib
import random
import socket
import struct
from ipaddress import ip_address
from pathlib import Path

from .wire import ETHERTYPE_ARP, ETHERTYPE_IPV4, ETHERTYPE_IPV6, VXLAN_PORT, PcapWriter, Tag, ethernet, mac_bytes

PAIRS, FIRST_VID, VLANS, PEERS = 5000, 100, 20, 50

_IMIX = (60, 566, 60, 60, 566, 60, 1514, 60, 566, 60, 566, 60)
_VTEP, _ROUTER = "192.0.2.1", "192.0.2.2"
# `net_pcap` numbers its devices in the last byte of their MACs.
_UPLINK_MAC, _ROUTER_MAC = "02:70:63:61:70:01", "02:fd:00:00:00:00"
_LAG_SYSTEM, _SWITCH_SYSTEM = "02:fe:00:00:00:02", "02:fe:00:00:00:01"
_ETHERTYPE_SLOW = 0x8809
_TRUNK, _PEER = 1, 2


def _checksum(data: bytes) -> bytes:
    """RFC 1071, for an even length."""
    return struct.pack("!H", 0xFFFF - int.from_bytes(data, "big") % 0xFFFF)


def _udp(source: str, destination: str, ports: tuple[int, int], payload: bytes) -> tuple[int, bytes]:
    """Returns the EtherType and the IP packet."""
    addresses, length = ip_address(source).packed + ip_address(destination).packed, 8 + len(payload)
    header = struct.pack("!HHH", *ports, length)
    datagram = header + _checksum(addresses + struct.pack("!HH", socket.IPPROTO_UDP, length) + header + payload) + payload
    if ":" in source:
        return ETHERTYPE_IPV6, struct.pack("!IHBB", 6 << 28, length, socket.IPPROTO_UDP, 64) + addresses + datagram
    header = struct.pack("!BBHIBB", 0x45, 0, 20 + length, 0, 64, socket.IPPROTO_UDP)
    return ETHERTYPE_IPV4, header + _checksum(header + addresses) + addresses + datagram


def _frame(pair: int, source: int, destination: int, tags: tuple[Tag, ...] = ()) -> bytes:
    is_v6, sides = pair % 2, (source, destination)
    macs = [f"02:00:00:0{side}:{pair >> 8:02x}:{pair & 255:02x}" for side in sides]
    addresses = [f"fd00:{side}::{pair:x}" if is_v6 else f"10.{side}.{pair >> 8}.{pair & 255}" for side in sides]
    payload = bytes(max(0, _IMIX[pair // 2 % len(_IMIX)] - (62 if is_v6 else 42)))
    return bytes(ethernet(macs[1], macs[0], *_udp(addresses[0], addresses[1], (7000, 7000), payload), tags))


def _from_trunk(pair: int) -> bytes:
    return _frame(pair, _TRUNK, _PEER, (Tag(FIRST_VID + pair % VLANS),))


def _from_peer(pair: int) -> bytes:
    vxlan = struct.pack("!II", 8 << 24, (FIRST_VID + pair % VLANS) << 8) + _frame(pair, _PEER, _TRUNK)
    peer = f"198.18.0.{1 + pair // VLANS % PEERS}"
    return bytes(ethernet(_UPLINK_MAC, _ROUTER_MAC, *_udp(peer, _VTEP, (50000 + pair, VXLAN_PORT), vxlan)))


def _lacpdu() -> bytes:
    """Says that the switch collects and distributes, and that it knows the gateway's first port with the key 1."""
    port, state = 0x8001, 0x3D
    ends = [struct.pack("!BBH6sHHHB3x", kind, 20, 0x8000, mac_bytes(system), 1, 0x8000, port, state)
            for kind, system in ((1, _SWITCH_SYSTEM), (2, _LAG_SYSTEM))]
    payload = (b"\1\1" + b"".join(ends) + b"\3\x10").ljust(110, b"\0")
    return bytes(ethernet("01:80:c2:00:00:02", _SWITCH_SYSTEM, _ETHERTYPE_SLOW, payload))


def _arp_reply() -> bytes:
    ends = mac_bytes(_ROUTER_MAC) + ip_address(_ROUTER).packed + mac_bytes(_UPLINK_MAC) + ip_address(_VTEP).packed
    return bytes(ethernet(_UPLINK_MAC, _ROUTER_MAC, ETHERTYPE_ARP, struct.pack("!HHBBH", 1, ETHERTYPE_IPV4, 6, 4, 2) + ends))


def write(folder: Path, queues: int) -> None:
    """Writes pPORT-QUEUE.pcap. All queues get the same frames in another order, so that workers meet in every table entry."""
    for port, (build, answer) in enumerate(((_from_trunk, _lacpdu()), (_from_peer, _arp_reply()))):
        frames = [build(pair) for pair in range(PAIRS)]
        for queue in range(queues):
            random.Random(f"{port}-{queue}").shuffle(frames)
            with contextlib.closing(PcapWriter(folder / f"p{port}-{queue}.pcap")) as file:
                for frame in [answer, *frames] if queue == 0 else frames:
                    file.write(0, frame)
