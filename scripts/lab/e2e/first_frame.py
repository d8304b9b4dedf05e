"""A frame that an end host sends as its link comes up, before the gateway has polled that link."""

import fcntl
import socket
import struct

from ..expectations import is_balanced
from ..netns import PATIENCE, inside, wait_until
from ..report import Report
from .frames import frame, q
from .rig import Rig

_SITE = """\
hosts: [{name: gw-a}]
bridges: [{name: web}]
gatewayBridges: [{name: gw}]
trunks: [{name: t1, gatewayBridge: gw, host: gw-a, interface: t1}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}]
accessPorts:
  - {name: veth, bridge: web, host: gw-a, interface: veth}
  - {name: tap, bridge: web, host: gw-a, interface: tap}
"""
_SIOCGIFFLAGS, _SIOCSIFFLAGS, _IFF_UP = 0x8913, 0x8914, 0x1
_IFREQ = struct.Struct("16sH22x")


def run(report: Report) -> None:
    report.title("The first frame after a link comes up")
    with Rig(report, ("t1", "veth"), taps=("tap",)) as rig:
        rig.start(_SITE, 3)
        _first_frame(report, rig, rig.peers, "veth", "52:54:00:00:01:01")
        _first_frame(report, rig, rig.space, "tap", "52:54:00:00:01:02")
        report.eventually("the accounting difference is 0", rig.gateway.accounting, is_balanced)


def _first_frame(report: Report, rig: Rig, namespace: str, port: str, mac: str) -> None:
    gateway, trunk = rig.gateway, rig.ports["t1"]
    with inside(namespace):
        sender = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    with sender:
        _set_link(sender, port, up=False)
        is_down = wait_until(lambda: _is_down(rig, port), PATIENCE)
        # The flush returns once the worker runs these tables, and the next frame shows that it has polled its queues.
        gateway.cli("fdb", "flush", "--port", "t1")
        rig.play(("t1", frame(q(10))))
        first, tagged = frame(src=mac), frame(q(10), src=mac)
        _set_link(sender, port, up=True)
        sender.sendto(first, (port, 0))
    arrived = trunk.recorder.wait(lambda seen: seen.raw == tagged, PATIENCE)
    report.check(f"{port}: it reaches the VLAN", is_down and arrived is not None, gateway.drops())
    report.check(f"{port}: its MAC is learned", gateway.wait_mac(mac, port, seconds=PATIENCE) is not None, gateway.macs())


def _is_down(rig: Rig, port: str) -> bool:
    ports = rig.gateway.read("ports")["ports"]
    return any(one["name"].endswith(f"/{port}") and one["state"] == "STATE_LINK_DOWN" for one in ports)


def _set_link(control: socket.socket, device: str, *, up: bool) -> None:
    """By ioctl, because `ip` takes longer to exit than the gateway takes to poll."""
    name, flags = _IFREQ.unpack(fcntl.ioctl(control, _SIOCGIFFLAGS, _IFREQ.pack(device.encode(), 0)))
    fcntl.ioctl(control, _SIOCSIFFLAGS, _IFREQ.pack(name, flags | _IFF_UP if up else flags & ~_IFF_UP))
