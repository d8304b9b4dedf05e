"""A frame that an end host sends as its link comes up, before the gateway has polled that link."""

import socket

from ..expectations import is_balanced
from ..netns import PATIENCE, inside, set_link, wait_until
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
        set_link(namespace, port, up=False)
        is_down = wait_until(lambda: _is_down(rig, port), PATIENCE)
        # The flush returns once the worker runs these tables, and the next frame shows that it has polled its queues.
        gateway.cli("fdb", "flush", "--port", "t1")
        rig.play(("t1", frame(q(10))))
        first, tagged = frame(src=mac), frame(q(10), src=mac)
        set_link(namespace, port, up=True)  # `ip` would take longer to exit than the gateway takes to poll
        sender.sendto(first, (port, 0))
    arrived = trunk.recorder.wait(lambda seen: seen.raw == tagged, PATIENCE)
    report.check(f"{port}: it reaches the VLAN", is_down and arrived is not None, gateway.drops())
    report.check(f"{port}: its MAC is learned", gateway.wait_mac(mac, port, seconds=PATIENCE) is not None, gateway.macs())


def _is_down(rig: Rig, port: str) -> bool:
    ports = rig.gateway.read("ports")["ports"]
    return any(one["name"].endswith(f"/{port}") and one["state"] == "STATE_LINK_DOWN" for one in ports)
