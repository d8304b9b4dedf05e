"""Unnumbered EVPN returns by itself after restarts of the daemon."""

import json

from ..bgp import ASN, Router
from ..fabric import Fabric
from ..gateway import Gateway
from ..netns import PATIENCE, Lab, inside, wait_until, write_sysctl
from ..parts import Part, Tier
from ..report import Report
from .evpn_pair import add_frr, is_up, start_leaf, wait_up
from .pair import FABRIC_MTU, VNI

PART = Part(command="soak fabric", tier=Tier.LONG)
_RESTARTS = 4
_VTEP = "10.254.0.1"
_SITE = {
    "hosts": [{"name": "gw-a", "vtep": _VTEP, "underlay": [{"interface": "up0", "addresses": f"{_VTEP}/32", "kernel": "tap0"}]}],
    "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": ["gw-a"], "controlPlane": "evpn"}],
    "bridges": [{"name": "web", "vni": VNI}],
}


def _sessions(leaf: Router) -> int:
    """How often the session has been established, or 0 while it is down."""
    neighbor = json.loads(leaf.tell("show bgp neighbors gw-a json"))["gw-a"]
    return int(neighbor["connectionsEstablished"]) if neighbor["bgpState"] == "Established" else 0


def _restarts(report: Report, lab: Lab, has_bfd: bool) -> None:
    fabric, space = Fabric(lab, mtu=FABRIC_MTU), lab.quiet_namespace("gw-a")
    fabric.attach("gw-a", 1, space, capture=False)
    with inside(space):
        write_sysctl("net/ipv6/conf/default/disable_ipv6", 0)
    leaf = start_leaf(fabric)
    leaf.tell("configure", f"router bgp {ASN}", "neighbor gw-a interface v6only remote-as external",
              *(["neighbor gw-a bfd"] if has_bfd else []), "address-family l2vpn evpn", "neighbor gw-a activate")
    gateway = Gateway(lab, space, {"up0": {"kind": "af_packet", "mtu": FABRIC_MTU}})
    frr = add_frr(gateway)
    gateway.start(json.dumps(_SITE))
    options = () if has_bfd else ("--no-bfd",)
    frr.configure(gateway.cli("fabric", "frr", "--asn", "65001", "--external", "--neighbor", "tap0", *options).stdout)
    wait_up(gateway)
    release = frr.tell("show version").split()[1]
    for turn in range(_RESTARTS):
        if has_bfd and not wait_until(lambda: "Status: up" in frr.tell("show bfd peers"), PATIENCE, 0.3):
            report.check("BFD is up", False, frr.tell("show bfd peers"))
        before = _sessions(leaf)
        how, end = ("killed", gateway.kill) if turn % 2 else ("stopped", gateway.stop)
        end()
        gateway.restart()
        is_back = wait_until(lambda before=before: _sessions(leaf) > before and is_up(gateway), 2 * PATIENCE, 0.3)
        report.check(f"FRR {release}: EVPN returns after the daemon was {how}", is_back,
                     "".join(router.tell("show bgp summary failed", "show bfd peers") for router in (frr, leaf)))
        if not is_back:
            return


def run(report: Report) -> None:
    for has_bfd in (True, False):
        report.title(f"Restarts under unnumbered EVPN, {'with' if has_bfd else 'without'} BFD")
        with Lab() as lab:
            _restarts(report, lab, has_bfd)
