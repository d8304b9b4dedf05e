"""The frames and addresses that the parts with raw wires share."""

from scapy.layers.l2 import LLC, STP, Dot1Q, Dot3, Ether
from scapy.packet import Raw

ALL = "ff:ff:ff:ff:ff:ff"
SERVER, GUEST, FAR_GUEST = "52:54:00:00:10:01", "52:54:00:00:00:01", "52:54:00:00:02:01"
STP_GROUP = "01:80:c2:00:00:00"
_SWITCH = "52:54:00:00:99:01"
_ETHERTYPE = 0x88B5


def frame(*tags: Dot1Q, dst: str = ALL, src: str = SERVER, payload: bytes = bytes(range(100))) -> bytes:
    """A frame with these tags, outermost first."""
    packet = Ether(dst=dst, src=src)
    for tag in tags:
        packet /= tag
    packet.lastlayer().type = _ETHERTYPE
    return bytes(packet / Raw(payload))


def q(vid: int, pcp: int = 0, dei: int = 0) -> Dot1Q:
    """One 802.1Q tag."""
    return Dot1Q(vlan=vid, prio=pcp, id=dei)


def bpdu(flags: int = 0) -> bytes:
    """An RSTP BPDU, padded as a switch would."""
    packet = (Dot3(dst=STP_GROUP, src=_SWITCH) / LLC(dsap=0x42, ssap=0x42, ctrl=3)
              / STP(version=2, bpdutype=2, bpduflags=flags, rootmac=_SWITCH, bridgemac=_SWITCH)
              / Raw(b"\0"))
    packet.len = len(packet) - 14
    return bytes(packet).ljust(60, b"\0")
