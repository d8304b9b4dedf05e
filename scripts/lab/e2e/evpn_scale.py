"""1000 VNIs with 100 remote MACs each, beside a tenth of that. SLUICE_LAB_VNIS sets another number.

The leaf's FRR has all routes ready before the gateway's BGP session opens.
"""

import json
import os
import pathlib
import time

from ..bgp import ASN, Router
from ..fabric import Fabric, Leg
from ..gateway import Gateway
from ..netns import Lab, LabError, wait_until
from ..parts import Part, Tier
from ..report import Report
from .evpn_pair import PRINT, add_frr, type_in
from .pair import FABRIC_MTU

PART = Part(command="soak evpn-scale", tier=Tier.LONG)
_VNIS = int(os.environ.get("SLUICE_LAB_VNIS", "1000"))
_MACS_PER_VNI = 100
_MAX_RATIO = 12
_PATIENCE = 600.0


def run(report: Report) -> None:
    report.title("EVPN at scale")
    small, large = _measure(report, _VNIS // 10), _measure(report, _VNIS)
    for what, value in large.items():
        ratio = value / small[what]
        report.check(f"{what}: {ratio:.1f} times that of a tenth, of at most {_MAX_RATIO}", ratio <= _MAX_RATIO)


def _resident_mib(pid: int) -> float:
    return int(pathlib.Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20


def _wait_vnis(router: Router, count: int) -> None:
    def known() -> int:
        return int(json.loads(router.tell("show bgp l2vpn evpn vni json")).get("numL2Vnis", 0))
    if not wait_until(lambda: known() == count, _PATIENCE, 0.5):
        raise LabError(f"FRR has {known()} VNIs of {count}")


def _start_leaf(fabric: Fabric, vtep: str, vnis: range) -> Router:
    lab = fabric.lab
    devices = "".join(f"link add br{vni} up type bridge mcast_snooping 0\n"
                      f"link add vx{vni} up master br{vni} type vxlan id {vni} local {vtep} dstport 4789 nolearning\n"
                      f"link add vm{vni} up master br{vni} type veth peer name far{vni}\n" for vni in vnis)
    lab.execute(fabric.space, "ip", "-batch", "-", input=devices, timeout=_PATIENCE)
    leaf = Router(lab, fabric.space, "leaf", ("zebra", "bgpd"))
    leaf.configure(f"frr defaults datacenter\nrouter bgp {ASN}\n neighbor vteps peer-group\n neighbor vteps remote-as internal\n"
                   " address-family l2vpn evpn\n  neighbor vteps activate\n  advertise-all-vni\n")
    _wait_vnis(leaf, len(vnis))
    macs = "".join(f"fdb add 02:00:00:{vni >> 8:02x}:{vni & 255:02x}:{mac:02x} dev vm{vni} master extern_learn\n"
                   for vni in vnis for mac in range(_MACS_PER_VNI))
    lab.execute(fabric.space, "bridge", "-batch", "-", input=macs, timeout=_PATIENCE)
    last = f"show bgp l2vpn evpn route vni {vnis[-1]} type macip json"
    if not wait_until(lambda: json.loads(leaf.tell(last)).get("numPrefix") == _MACS_PER_VNI, _PATIENCE, 0.5):
        raise LabError("the leaf's FRR does not have all MACs")
    return leaf


def start_lone_gateway(lab: Lab, fabric: Fabric) -> tuple[Leg, Gateway, Router]:
    """Starts a gateway with a trunk, an EVPN zone and its FRR, but without a VLAN."""
    space = lab.quiet_namespace("gw-a")
    leg = fabric.attach("gw-a", 1, space, capture=False)
    lab.veth((space, "trunk"), (lab.quiet_namespace("segment"), "gw-a"))
    gateway = Gateway(lab, space, {"up0": {"kind": "af_packet", "mtu": FABRIC_MTU}, "trunk": {"kind": "af_packet"}})
    frr = add_frr(gateway)
    gateway.start(json.dumps({
        "hosts": [{"name": "gw-a", "vtep": leg.v4,
                   "underlay": [{"interface": "up0", "addresses": f"{leg.v4}/24", "kernel": "tap0"}]}],
        "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": ["gw-a"], "controlPlane": "evpn"}],
        "gatewayBridges": [{"name": "gw"}],
        "trunks": [{"name": "t", "gatewayBridge": "gw", "host": "gw-a", "interface": "trunk"}]}))
    return leg, gateway, frr


def _measure(report: Report, count: int) -> dict[str, float]:
    vnis, macs = range(1, count + 1), count * _MACS_PER_VNI
    with Lab() as lab:
        fabric = Fabric(lab, mtu=FABRIC_MTU)
        leg, gateway, frr = start_lone_gateway(lab, fabric)
        leaf = _start_leaf(fabric, leg.router4, vnis)
        frr.configure(type_in(gateway, PRINT))
        empty, began = _resident_mib(gateway.daemon.pid), time.monotonic()
        gateway.apply(json.dumps({"bridges": [{"name": f"b{vni}", "vni": vni} for vni in vnis],
                                  "vlanLinks": [{"gatewayBridge": "gw", "vid": vni, "bridge": f"b{vni}"} for vni in vnis]}))
        _wait_vnis(frr, count)
        mirrored = time.monotonic()
        leaf.tell("configure", f"router bgp {ASN}", f"neighbor {leg.v4} peer-group vteps")
        has_all = wait_until(lambda: gateway.read("fabric").get("activeMacCount") == macs, _PATIENCE, 0.1)
        seconds, grown = time.monotonic() - mirrored, _resident_mib(gateway.daemon.pid) - empty
        of_frr = sum(_resident_mib(daemon.pid) for daemon in frr.daemons.values())
        size = f"{count} VNIs, {macs} remote MACs"
        report.check(f"{size}: all are in the MAC table", has_all, gateway.said("fabric"))
        report.say(f"{size}: mirrors known to FRR after {mirrored - began:.1f} s, converged after {seconds:.1f} s more; "
                   f"sluiced has grown by {grown:.0f} MiB, FRR takes {of_frr:.0f} MiB")
        return {"the time to converge": seconds, "the growth of sluiced's memory": grown}
