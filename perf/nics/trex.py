"""A stateless profile for TRex with the traffic of loadgen.toml. It has not been run.

Port 0 is cabled to the gateway's trunk, and port 1 to its uplink.
"""

import struct
from typing import Any

from trex_stl_lib.api import IP, UDP, Dot1Q, Ether, Raw, STLPktBuilder, STLStream, STLTXCont

PAIRS, VLANS, PEERS, FIRST_VID = 1000, 4, 4, 100
IMIX = (60, 566, 60, 60, 566, 60, 1514, 60, 566, 60, 566, 60)
GATEWAY = "192.0.2.1"


def _frame(pair: int, is_from_peer: bool) -> Any:
    vid = FIRST_VID + pair % VLANS
    sides = (2, 1) if is_from_peer else (1, 2)
    macs = [f"02:00:00:0{side}:{pair >> 8:02x}:{pair & 255:02x}" for side in sides]
    addresses = [f"10.{side}.{pair >> 8}.{pair & 255}" for side in sides]
    header, packet = Ether(src=macs[0], dst=macs[1]), IP(src=addresses[0], dst=addresses[1]) / UDP(sport=7000, dport=7000)
    packet /= Raw(bytes(IMIX[pair % len(IMIX)] - len(header / packet)))
    if not is_from_peer:
        return header / Dot1Q(vlan=vid) / packet
    # TRex fills in the outer MACs of its port.
    outer = Ether() / IP(src=f"198.18.0.{1 + pair // VLANS % PEERS}", dst=GATEWAY) / UDP(sport=50000 + pair, dport=4789)
    return outer / Raw(struct.pack("!II", 8 << 24, vid << 8) + bytes(header / packet))


class Gateway:
    def get_streams(self, direction: int = 0, **_: object) -> list[Any]:
        return [STLStream(packet=STLPktBuilder(pkt=_frame(pair, direction == 1)), mode=STLTXCont(pps=1))
                for pair in range(PAIRS)]


def register() -> Gateway:
    return Gateway()
