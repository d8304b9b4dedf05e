"""Two Linux VTEPs that `sluice fabric linux` sets up: imported VLANs, a slip in a VNI, and a loop through a second site."""

import contextlib
import functools
import time

from ..capture import Port
from ..expectations import contains, is_balanced
from ..gateway import Gateway
from ..netns import PATIENCE, Lab, wait_until
from ..report import Report
from ..wire import BROADCAST, Tag, ethernet
from .linux_vteps_script import check_script

_VTEPS = {"hv-1": "192.0.2.11", "hv-2": "192.0.2.12"}
_VID, _OTHER_VID = 300, 301
_SITE = """\
hosts: [{name: gw-a, vtep: 192.0.2.1, underlay: [{interface: up0, addresses: 192.0.2.1/24}]}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a]}]
gatewayBridges: [{name: gw}]
trunks: [{name: t0, gatewayBridge: gw, host: gw-a, interface: eth1, native: 300, nativeEgress: untagged}]
tunnels:
- {name: hv-1, zone: dc, remote: 192.0.2.11, vnis: all}
- {name: hv-2, zone: dc, remote: 192.0.2.12, vnis: 10300-10301}
"""
_SECOND_SITE = """\
hosts: [{name: gw-x, vtep: 192.0.2.21, underlay: [{interface: up0, addresses: 192.0.2.21/24}]}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-x]}]
bridges: [{name: web, vni: 10300}]
accessPorts: [{name: lan, bridge: web, host: gw-x, interface: eth1}]
tunnels:
- {name: first-site, zone: dc, remote: 192.0.2.1, vnis: all}
- {name: hv-2, zone: dc, remote: 192.0.2.12, vnis: all}
"""
_INTERFACES = {"eth1": {"kind": "af_packet"}, "up0": {"kind": "af_packet", "mtu": 1600}}


class Scene:
    """A gateway and a server on a switch, and two hypervisors with a guest in each of two VNIs."""

    def __init__(self, report: Report, lab: Lab) -> None:
        self.report, self.lab = report, lab
        self.spaces = {name: lab.namespace(name, quiet=name not in _VTEPS) for name in ("gw", "switch", "ends", *_VTEPS)}
        self.shell("switch", "for name in lan fabric; do ip link add $name up type bridge mcast_snooping 0; done")
        self.cable("gw", "eth1", "lan")
        self.cable("ends", "server", "lan")
        for name in ("gw", *_VTEPS):
            self.cable(name, "up0", "fabric", 1600)
        self.gateway = Gateway(lab, self.spaces["gw"], _INTERFACES)
        self.gateway.start(_SITE)
        self.gateway.cli("create", "vlans", "300-349", "vni={vid+10000}")
        for name, address in _VTEPS.items():
            script = self.gateway.cli("fabric", "linux", name).stdout
            self.shell(name, f"ip address add {address}/24 dev up0\n{script}")
            for vid in (_VID, _OTHER_VID):
                lab.veth((self.spaces[name], f"tap{vid}"), (self.spaces["ends"], f"{name}-{vid}"))
                self.shell(name, f"ip link set tap{vid} master br{10000 + vid}")

    def shell(self, space: str, command: str) -> None:
        self.lab.execute(self.spaces[space], "sh", "-ec", command)

    def cable(self, space: str, device: str, bridge: str, mtu: int = 1500) -> None:
        self.lab.veth((self.spaces[space], device), (self.spaces["switch"], f"{space}-{device}"), mtu)
        self.shell("switch", f"ip link set {space}-{device} master {bridge}")

    def copies(self, source: str, sink: str, tags: tuple[Tag, ...] = (), seconds: float = 1) -> int:
        """How often one broadcast arrives."""
        ends, payload = self.spaces["ends"], time.monotonic_ns().to_bytes(8, "big")
        with contextlib.closing(Port(ends, source)) as sender, contextlib.closing(Port(ends, sink)) as receiver:
            sender.send(ethernet(BROADCAST, f"52:54:{payload[4:].hex(':')}", 0x88B6, payload, tags=tags))

            def count() -> int:
                return sum(payload in frame.payload for frame in receiver.recorder.since())
            wait_until(count, seconds)
            wait_until(lambda: count() > 1, 0.3)
            return count()

    def status(self) -> str:
        return str(self.gateway.said("status"))

    def reach(self) -> None:
        self.report.eventually("50 VLANs pass", self.status, contains("50 of 50 VLANs pass"))
        for source, sink in (("server", "hv-1-300"), ("server", "hv-2-300"), ("hv-2-300", "server"), ("hv-1-301", "hv-2-301")):
            self.report.eventually(f"a broadcast of {source} reaches {sink}", functools.partial(self.copies, source, sink))

    def slips(self) -> None:
        plan = self.gateway.cli("set", "vlans", "301", "vni=1301", "--dry-run")
        self.report.check("the plan of a new VNI names the VTEPs", "off from hv-1, hv-2" in plan.stdout + plan.stderr, plan)
        self.gateway.cli("set", "vlans", "301", "vni=1301")

        def after_a_frame() -> str:
            self.copies("hv-1-301", "hv-2-301")
            return self.status()
        self.report.eventually("a VTEP that sends the former VNI is a finding", after_a_frame, contains("still sends VNI 10301"))
        self.report.eventually("and its VLAN does not pass", self.status, contains("49 of 50 VLANs pass; 301 may be down"))
        self.gateway.cli("undo")
        listed = self.gateway.cli("get", "tunnels", "--filter", "bridge=vlan349", "-o", "name").stdout.split()
        described = [name for name in self.gateway.json("describe", "bridges/vlan349")["referrers"] if "tunnels/" in name]
        self.report.check("`--filter` and `describe` find a tunnel by its `vnis`",
                          listed == ["tunnels/hv-1"] == described, (listed, described))
        self.gateway.cli("set", "tunnels/hv-1", "vnis-=10349")
        self.report.eventually("a VLAN that has lost its last VTEP is down", self.status,
                               contains("349 is down: no tunnel carries it any more"))
        self.gateway.cli("set", "tunnels/hv-1", "bridges+=vlan349")
        self.report.eventually("and passes once a tunnel names it", self.status, contains("50 of 50 VLANs pass"))

    def second_site(self) -> None:
        """Its access port sends no claims, and it consumes the first site's probes. The clusters' IDs decide which one blocks."""
        self.spaces["gw-x"] = self.lab.quiet_namespace("gw-x")
        self.cable("gw-x", "eth1", "lan")
        self.cable("gw-x", "up0", "fabric", 1600)
        second = Gateway(self.lab, self.spaces["gw-x"], _INTERFACES, "gw-x")
        second.start(_SECOND_SITE)
        self.gateway.apply("tunnels: [{name: second-site, zone: dc, remote: 192.0.2.21, vnis: 10300}]")
        self.report.eventually("a second site in the VLAN and the VNI is a loop, which one of the two cuts",
                               lambda: [one.said("status").count("-site (192.0.2.") for one in (self.gateway, second)],
                               lambda cuts: sorted(cuts) == [0, 1], explain=lambda: (self.status(), second.said("status")))
        copies = self.copies("server", "hv-2-300", seconds=PATIENCE)
        self.report.check("a broadcast then arrives once", copies == 1, copies)
        self.report.eventually("the other VLANs go on", lambda: self.copies("server", "hv-2-301", (Tag(_OTHER_VID),)))


def run(report: Report) -> None:
    report.title("Linux VTEPs")
    with Lab() as lab:
        scene = Scene(report, lab)
        scene.reach()
        scene.slips()
        scene.second_site()
        report.eventually("every frame is accounted for", scene.gateway.accounting, is_balanced)
        check_script(scene)
