"""A VLAN link and an access port are held to their rate limits, while another VLAN of the trunk loses nothing."""

import time

from ..netns import PATIENCE, LabError, wait_until
from ..report import Report
from ..wire import BROADCAST, Tag, ethernet
from .rig import Rig

_SITE = """\
hosts: [{name: gw-a}]
bridges: [{name: web}, {name: db}]
gatewayBridges: [{name: gw}]
trunks: [{name: t1, gatewayBridge: gw, host: gw-a, interface: t1}]
vlanLinks:
  - {gatewayBridge: gw, vid: 10, bridge: web, rateLimit: {ingress: 32 kbps}}
  - {gatewayBridge: gw, vid: 20, bridge: db}
accessPorts:
  - {name: tenant, bridge: web, host: gw-a, interface: tenant}
  - {name: neighbor, bridge: db, host: gw-a, interface: neighbor}
staticMacs: [{bridge: web, mac: "52:54:00:00:00:01", port: tenant}]
"""
_VM, _SERVER = "52:54:00:00:00:01", "52:54:00:00:10:01"
_ETHERTYPE = 0x88B5
_BYTES_PER_SECOND = 32_000 // 8
_BURST_LEN = _BYTES_PER_SECOND // 4
# Longer than the burst. At the rate, the frames of one flood would take over two minutes.
_FRAME_LEN = 1400
_ROUNDS, _PER_ROUND = 40, 10


def run(report: Report) -> None:
    report.title("Rate limits")
    with Rig(report, ("t1", "tenant", "neighbor")) as rig:
        gateway = rig.gateway
        rig.start(_SITE, 3)
        _flood(report, rig, "ingress limit of a VLAN link", ("rate_limit_ingress", "t1"))

        refused = gateway.cli("set", "accessPorts/tenant", "rateLimit=100MB", check=False)
        report.check("a rate in bytes is refused", refused.returncode != 0 and "reads as bytes" in refused.stderr,
                     refused.stderr)
        gateway.cli("set", "vlanLinks/gw/10", "rateLimit=unlimited")
        gateway.cli("set", "accessPorts/tenant", "rateLimit.egress=32k")
        gateway.wait_programmed()
        described = gateway.said("describe", "accessPorts/tenant")
        report.check("`describe` shows the new limit", "rateLimit.egress: 32kbit/s" in described, described)
        traced = gateway.said("trace", "--port", "t1", "--vlan", "10", "--src", _SERVER, "--dst", _VM)
        report.check("`trace` names it", "rate limit of 32kbit/s" in traced, traced)
        _flood(report, rig, "egress limit of an access port", ("rate_limit_egress", "tenant"))

        line = gateway.accounting()
        report.check("the accounting difference is 0", line["difference"] == 0, line)


def _flood(report: Report, rig: Rig, limit: str, drop: tuple[str, str]) -> None:
    """Sends unicast and broadcast to the tenant. Each round waits for a frame to the neighbour, so no queue overflows."""
    trunk, tenant, neighbor = rig.ports["t1"], rig.ports["tenant"].recorder, rig.ports["neighbor"].recorder
    payload = bytes(_FRAME_LEN - 14)
    before, neighbor_before, began = tenant.mark(), neighbor.mark(), time.monotonic()
    for number in range(_ROUNDS):
        for destination in (_VM, BROADCAST) * (_PER_ROUND // 2):
            trunk.send(ethernet(destination, _SERVER, _ETHERTYPE, payload, (Tag(10),)))
        trunk.send(ethernet(BROADCAST, _SERVER, _ETHERTYPE, payload, (Tag(20),)))
        if neighbor.wait(lambda _: True, PATIENCE, neighbor_before + number) is None:
            raise LabError(f"{limit}: the neighbour has lost a frame: {rig.gateway.drops()}")
    offered = _ROUNDS * _PER_ROUND
    is_counted = wait_until(lambda: tenant.mark() - before + rig.gateway.drops().get(drop, 0) == offered, PATIENCE)
    passed = tenant.mark() - before
    allowed = _BURST_LEN + _FRAME_LEN + _BYTES_PER_SECOND * (time.monotonic() - began)
    report.check(f"{limit}: no more passes than the rate and one burst allow", 0 < passed * _FRAME_LEN <= allowed,
                 f"{passed * _FRAME_LEN} bytes passed, {allowed:.0f} are allowed")
    report.check(f"{limit}: the other frames are dropped as {drop[0]}", is_counted and passed < offered,
                 f"{passed} of {offered} passed; {rig.gateway.drops()}")
    report.check(f"{limit}: the neighbour gets every frame once", neighbor.mark() - neighbor_before == _ROUNDS)
