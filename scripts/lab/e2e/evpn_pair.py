"""The fabric of the EVPN guide, built from the guide's own blocks: a leaf, hypervisors, and FRR beside each gateway."""

import json
import pathlib
import shlex
import time
from collections.abc import Callable
from typing import Any

from .. import timers
from ..bgp import Router
from ..expectations import equals
from ..fabric import Fabric, join
from ..gateway import TIMED_OUT, Gateway
from ..netns import PATIENCE, LabError, run, wait_until
from ..report import Report
from .fabric_pair import FabricPair, guide_blocks
from .guide_result import check_guide_result
from .pair import GATEWAYS, VNI
from .redundancy_mlag import Bond

[_TAP], [_SITE] = guide_blocks("evpn.md", "toml"), guide_blocks("evpn.md", "yaml")
_LEAF, _HYPERVISOR, _OSPF, ROUTE_TARGETS = guide_blocks("evpn.md", "frr")
PRINT, _DEVICES, CHECK, _SHARE, PRINT_FOR_PROXMOX = guide_blocks("evpn.md", "sh")
ANYCAST = "10.255.100.1"
# A tunnel that is declared down for want of a CPU is not what is tested here.
_PATIENT_BFD = {"interval": "1s", "multiplier": 5}


def start_leaf(fabric: Fabric, ospf: str = "") -> Router:
    """`ospf` is the configuration of its ospfd, if it is to run one."""
    leaf = Router(fabric.lab, fabric.space, "leaf", ("zebra", "bfdd", "bgpd", *(["ospfd"] if ospf else [])))
    leaf.configure((_LEAF.replace("interval 100", "interval 2000") if timers.FAILOVER else _LEAF) + ospf)
    return leaf


def add_frr(gateway: Gateway, *more_daemons: str) -> Router:
    """Gives a gateway's node file the tap, and an FRR that does not run yet."""
    router = Router(gateway.lab, gateway.namespace, gateway.name, ("zebra", "staticd", "bfdd", "bgpd", *more_daemons))
    with pathlib.Path(gateway.node_file).open("a") as file:
        file.write(f'{_TAP}[evpn]\nrun_dir = "{router.folder}"\n')
    return router


def type_in(gateway: Gateway, block: str) -> str:
    """Runs a block of `sluice` commands."""
    shown = ""
    for line in block.splitlines():
        done = gateway.cli(*shlex.split(line)[1:], check=False)
        if done.returncode not in (0, TIMED_OUT):
            raise LabError(f"`{line}` ended with {done.returncode}: {done.stderr}")
        shown += done.stdout
    return shown


def is_up(gateway: Gateway) -> bool:
    status = gateway.read("fabric")
    return bool(status.get("synced") and status["health"].get("state") == "STATE_UP")


def wait_up(gateway: Gateway) -> None:
    if not wait_until(lambda: is_up(gateway), 2 * PATIENCE, 0.1):
        raise LabError(f"EVPN is not up on {gateway.name}: {gateway.said('fabric')}\n{gateway.log()}")


def remote_macs(gateway: Gateway) -> dict[str, list[str]]:
    return {entry["mac"]: entry["vteps"] for entry in gateway.read("fabricEntries", kind="KIND_REMOTE_MACS").get("macs", [])}


def expect(report: Report, claim: str, look: Callable[[], object], wanted: object) -> None:
    """Checks that `look` comes to return `wanted`."""
    report.eventually(claim, look, equals(wanted), explain=lambda: f"wanted: {wanted}")


class EvpnPair(FabricPair):
    ROUTED = True

    def __init__(self, report: Report) -> None:
        super().__init__(report)
        self.routers: dict[str, Router] = {}

    def overlay(self) -> dict[str, Any]:
        """The site before the guide."""
        return {"tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": GATEWAYS, "bfd": _PATIENT_BFD}],
                "bridges": [{"name": "web", "vni": VNI}]}

    def follow_guide(self, *, shares_vtep: bool = False, with_ospf: str = "") -> None:
        """The gateway `with_ospf` also follows the section on OSPF."""
        ospf = _OSPF.replace("10.255.1.", f"10.255.{self.fabric.legs[with_ospf].number}.") if with_ospf else ""
        self.leaf = start_leaf(self.fabric, ospf.replace("tap0", with_ospf).replace(" ge 32", " le 32"))
        routers = {name: add_frr(gateway, *(["ospfd"] if name == with_ospf else [])) for name, gateway in self.gateways.items()}
        for name in ("hv-1", "hv-2"):
            self.add_hypervisor(name)
        self.form()
        first = self.gateways[GATEWAYS[0]]
        first.apply(_SITE.replace("kind: vxlan", f"kind: vxlan, bfd: {json.dumps(_PATIENT_BFD)}"))
        self.routers = routers
        if shares_vtep:
            type_in(first, _SHARE)
        first.wait_programmed()
        for name, router in routers.items():
            printed = type_in(self.gateways[name], PRINT.replace("10.255.1.254", self.fabric.legs[name].router4))
            router.configure(printed + (ospf if name == with_ospf else ""))
        self.configured = time.monotonic()
        self.settle()

    def check_result(self) -> None:
        """The guests of the gateways stand for all traffic that crosses both of them."""
        check_guide_result(self, self.configured, {"hv-1": 21} | {name: 22 + number for number, name in enumerate(GATEWAYS)})

    def add_hypervisor(self, name: str) -> None:
        leg = self.hypervisor(name)
        join(leg)
        devices, configuration = (block.replace("10.255.11.", f"10.255.{leg.number}.") for block in (_DEVICES, _HYPERVISOR))
        self.lab.execute(leg.namespace, "sh", "-ec", devices)
        Router(self.lab, leg.namespace, name, ("zebra", "bgpd")).configure(configuration)

    def vteps_at(self, hypervisor: str, mac: str) -> set[str]:
        """Where a hypervisor's kernel sends the frames for a MAC."""
        shown = run("bridge", "-n", self.hypervisors[hypervisor].namespace, "fdb", "show", "dev", f"vx{VNI}").stdout
        return {row[2] for row in map(str.split, shown.splitlines()) if row[:2] == [mac, "dst"]}

    def settle(self) -> bool:
        for name in self.routers:
            wait_up(self.gateways[name])
        return bool(super().settle())

    def kill_bgpd(self, name: str) -> Callable[[], None]:
        self.routers[name].kill("bgpd")
        return self.routers[name].start

    def fail_over(self) -> None:
        self.watch()
        self.report.check("numbered frames pass between the server and a guest", self.settle())
        self.faults({"kill -9 of bgpd and a start": self.kill_bgpd})


class EvpnBond(EvpnPair, Bond):
    """The same in mode `mlag`."""
