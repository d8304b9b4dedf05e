"""A snooping switch relearns a guest's multicast groups when the VLAN moves to another trunk of the host."""

import contextlib
import json
import socket
import struct
import time
from collections.abc import Iterator

from ..fabric import Station
from ..gateway import Gateway, object_name
from ..netns import Lab, inside, wait_until
from ..netns import run as execute
from ..report import Report

SITE = """\
hosts: [{name: gw-a}]
bridges: [{name: web}]
gatewayBridges: [{name: gw}]
trunks:
  - {name: t1, gatewayBridge: gw, host: gw-a, interface: t1, native: 10, nativeEgress: untagged}
  - {name: t2, gatewayBridge: gw, host: gw-a, interface: t2, native: 10, nativeEgress: untagged}
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}]
accessPorts: [{name: vm, bridge: web, host: gw-a, interface: vm}]
"""
TRUNKS = ("t1", "t2")
GROUP_V4, GROUP_V6 = "239.1.2.3", "ff05::123"
# Linux repeats its first report within a second, and from then on only answers queries.
_REPEAT_SECONDS = 1.2


def run(report: Report) -> None:
    report.title("Multicast groups follow a change of trunk")
    with Lab() as lab, contextlib.ExitStack() as memberships:
        host, switch, guest = lab.quiet_namespace("gw-a"), lab.quiet_namespace("switch"), lab.namespace("vm")
        # The switch has no querier, so it would take any port on which it sees a query for a router port.
        execute("ip", "-n", switch, "link", "add", "name", "lan", "up", "type", "bridge", "mcast_snooping", 1)
        for trunk in TRUNKS:
            lab.veth((host, trunk), (switch, trunk))
            execute("ip", "-n", switch, "link", "set", trunk, "master", "lan")
        lab.veth((host, "vm"), (guest, "eth0"))
        Station(lab, "vm", 101, guest, capture=False)
        gateway = Gateway(lab, host, {name: {"kind": "af_packet"} for name in ("vm", *TRUNKS)})
        gateway.start(SITE)

        def snooped() -> dict[str, list[dict[str, str]]]:
            return dict(json.loads(execute("bridge", "-n", switch, "-d", "-j", "mdb", "show").stdout)[0])

        def has_groups(trunk: str) -> bool:
            return {GROUP_V4, GROUP_V6} <= {entry["grp"] for entry in snooped()["mdb"] if entry["port"] == trunk}

        def join() -> bool:
            """Joins anew, because reports are lost until the gateway forwards. True if the switch has the groups."""
            memberships.close()
            memberships.enter_context(_joined(guest))
            return bool(wait_until(lambda: any(map(has_groups, TRUNKS)), 1, 0.05))

        if not report.eventually("the switch learns the guest's groups on one trunk", join, explain=snooped):
            return
        time.sleep(_REPEAT_SECONDS)
        old = next(object_name(port["name"]) for port in gateway.read("ports")["ports"] if port.get("forwardingVids"))
        new = next(trunk for trunk in TRUNKS if trunk != old)
        execute("ip", "-n", switch, "link", "set", old, "down")
        report.eventually(f"{old} fails: the switch learns the IGMP and the MLD group on {new}",
                          lambda: has_groups(new), explain=snooped)
        report.check("and takes no trunk for a router port", not snooped().get("router"), snooped())


@contextlib.contextmanager
def _joined(namespace: str) -> Iterator[None]:
    """Keeps `eth0` in both groups."""
    with contextlib.ExitStack() as stack:
        with inside(namespace):
            index = struct.pack("i", socket.if_nametoindex("eth0"))
            v4, v6 = (stack.enter_context(socket.socket(family, socket.SOCK_DGRAM))
                      for family in (socket.AF_INET, socket.AF_INET6))
        v4.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(GROUP_V4) + bytes(4) + index)
        v6.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, socket.inet_pton(socket.AF_INET6, GROUP_V6) + index)
        yield
