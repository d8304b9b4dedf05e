"""What a gateway says on its links, judged by Linux and lldpd, and LAGs without LACP against Open vSwitch."""

import json
import shutil
import subprocess
import time
import types
from typing import Any

from ..capture import Port
from ..expectations import has
from ..fabric import Station
from ..foreign import OpenVswitch
from ..gateway import Gateway
from ..netns import PATIENCE, Lab, wait_until
from ..parts import Part, Tier
from ..report import Report
from ..wire import ethernet

PART = Part(packages=("lldpd",), command="soak bridge", tier=Tier.LONG)
_VID = 10
_MEMBERS = {"eth1": "b1", "eth2": "b2"}  # ours: theirs
_SLOW_PROTOCOLS = "01:80:c2:00:00:02"
_PROBES = 6  # three seconds' worth
# What the kernel counts of any IP packet that arrives.
_ARRIVALS = {"IpInReceives", "IpExtInOctets", "IpExtInNoECTPkts", "bytes", "packets", "multicast"}


def _site(lag: str = "", trunk: str = "", port: str = "") -> str:
    """Each argument holds further keys of that object, after a comma."""
    return f"""\
hosts: [{{name: gw-a}}]
bridges: [{{name: web}}, {{name: idle}}]
gatewayBridges: [{{name: gw}}]
lags: [{{name: bond0, key: 7, members: [{{host: gw-a, interface: eth1}}, {{host: gw-a, interface: eth2}}]{lag}}}]
trunks: [{{name: t, gatewayBridge: gw, lag: bond0, allowed: [{_VID}, 20], native: 20{trunk}}}]
vlanLinks: [{{gatewayBridge: gw, vid: {_VID}, bridge: web}}]
accessPorts:
- {{name: p1, bridge: web, host: gw-a, interface: vm1}}
- {{name: p2, bridge: idle, host: gw-a, interface: vm2{port}}}
"""


class _Network:
    """A gateway with two links to a switch, a VM, and a VM that does nothing."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        space, self.far, self.idle, vm, server = map(lab.namespace, ("gw", "sw", "idle", "vm1", "server"))
        for ours, theirs in _MEMBERS.items():
            lab.veth((space, ours), (self.far, theirs))
        lab.veth((space, "vm1"), (vm, "eth0"))
        lab.veth((space, "vm2"), (self.idle, "eth0"))
        lab.veth((self.far, "srv"), (server, "eth0"))
        lab.execute(self.idle, "ip", "address", "add", "10.0.0.2/24", "dev", "eth0")
        self.vm = Station(lab, "vm1", 101, vm, capture=False)
        self.server = Station(lab, "server", 1, server, capture=False)
        self.gateway = Gateway(lab, space, {name: {"kind": "af_packet"} for name in (*_MEMBERS, "vm1", "vm2")})

    def idle_counters(self) -> dict[str, int]:
        """Read without a capture, which would take the frames that the kernel otherwise counts as dropped."""
        link = json.loads(self.lab.execute(self.idle, "ip", "-j", "-s", "link", "show", "eth0").stdout)[0]
        stack = json.loads(self.lab.execute(self.idle, "nstat", "-aszj").stdout)["kernel"]
        return {**link["stats64"]["rx"], **stack}

    def status(self) -> str:
        return str(self.gateway.cli("status", check=False).stdout)

    def passes_once(self) -> bool:
        """Whether pings are answered, beginning with a broadcast, and none of them twice."""
        self.server.forget_neighbours()
        if not wait_until(lambda: self.server.reaches(self.vm, wait=1), PATIENCE):
            return False
        shown = self.server.ping_all(self.vm, count=5).stdout
        return " 0% packet loss" in shown and "DUP" not in shown


class _Lldpd:
    """lldpd, listening on the switch's ends of both links."""

    def __init__(self, net: _Network) -> None:
        self._net = net
        self._socket = net.lab.path("lldpd.sock")
        # Debian's lldpcli runs as the user of lldpd, who may not enter the lab's folder. A copy runs as root.
        self._cli = shutil.copyfile(shutil.which("lldpcli") or "lldpcli", net.lab.path("lldpcli"))
        net.lab.execute(net.far, "chmod", "700", self._cli)
        self._process = net.lab.spawn(
            net.far, "lldpd", "-d", "-u", self._socket, "-p", net.lab.path("lldpd.pid"), "-L", self._cli, "-O", "/dev/null",
            "-I", ",".join(_MEMBERS.values()), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def show(self, *what: str) -> dict[str, Any]:
        """By interface."""
        done = self._net.lab.execute(self._net.far, self._cli, "-u", self._socket, "-f", "json0", "show", *what, check=False)
        interfaces = json.loads(done.stdout or "{}").get("lldp", [{}])[0].get("interface", [])
        return {interface["name"]: interface for interface in interfaces}

    def wait_neighbors(self, count: int) -> bool:
        return bool(wait_until(lambda: len(self.show("neighbors")) == count, 40, 0.2))

    def stop(self) -> None:
        self._process.terminate()
        self._process.wait(PATIENCE)


def run(report: Report) -> None:
    with Lab() as lab:
        net = _Network(lab)
        net.gateway.start(_site())
        _idle_vm(report, net)
        _lldp(report, net)
        _marker(report, net)
        switch = OpenVswitch(lab, types.SimpleNamespace(name="sw", namespace=net.far, device="srv"))
        switch.vsctl("set", "port", "srv", f"tag={_VID}")
        _fallback(report, net, switch)
        _static(report, net, switch)


def _idle_vm(report: Report, net: _Network) -> None:
    report.title("An idle Linux VM")
    before = net.idle_counters()
    arrived = wait_until(lambda: net.idle_counters()["packets"] >= before["packets"] + _PROBES, PATIENCE, 0.2)
    grown = {name for name, count in net.idle_counters().items() if count != before[name]}
    report.check("it receives probes, and counts them as nothing but arrivals", arrived and grown <= _ARRIVALS, grown)
    net.gateway.apply(_site(port=", loopProbes: false"))
    time.sleep(0.5)  # a probe may be on its way
    packets = net.idle_counters()["packets"]
    report.check("with `loopProbes: false` it receives nothing",
                 not wait_until(lambda: net.idle_counters()["packets"] > packets, 2, 0.2))


def _lldp(report: Report, net: _Network) -> None:
    report.title("LLDP, read by lldpd")
    lldpd = _Lldpd(net)
    report.check("it hears both links of a LAG that has no partner", lldpd.wait_neighbors(2), lldpd.show("neighbors"))
    neighbors = lldpd.show("neighbors", "details")
    for ours, theirs in _MEMBERS.items():
        chassis, port = neighbors[theirs]["chassis"][0], neighbors[theirs]["port"][0]
        named = [field[0]["value"] for field in (chassis["name"], port["id"], port["descr"], port["aggregation"])]
        report.check(f"{theirs}: host, interface, trunk and LAG", named == ["gw-a", ours, "trunk t on LAG bond0", "7"], named)
        vlans = [(vlan["vlan-id"], vlan["value"], vlan["pvid"]) for vlan in neighbors[theirs]["vlan"]]
        report.check(f"{theirs}: the VLANs, and which is native", vlans == [("10", "web", False), ("20", "vlan20", True)], vlans)
    statistics = lldpd.show("statistics")
    faults = [statistics[name][counter][0][counter]
              for name in _MEMBERS.values() for counter in ("rx_discarded_cnt", "rx_unrecognized_cnt")]
    report.check("it has discarded no frame, and knows every TLV", set(faults) == {"0"}, statistics)
    net.gateway.apply(_site(trunk=", lldp: false"))
    report.check("with `lldp: false` it forgets them before their time is over", lldpd.wait_neighbors(0))
    lldpd.stop()


def _marker(report: Report, net: _Network) -> None:
    report.title("The marker protocol")
    port = Port(net.far, "b1")
    asker = bytes.fromhex("0001 020000000001 11223344").ljust(106, b"\0")
    port.send(ethernet(_SLOW_PROTOCOLS, "02:00:00:00:00:01", 0x8809, bytes([2, 1, 1, 16]) + asker))
    answer = port.recorder.wait(lambda frame: frame.payload == bytes([2, 1, 2, 16]) + asker)
    report.check("a request of the standard length is answered by its copy", answer is not None)
    port.close()


def _fallback(report: Report, net: _Network, switch: OpenVswitch) -> None:
    report.title("A server that boots without LACP")
    switch.vsctl("add-port", "phy", "b1")
    report.check("by default the LAG carries nothing", not net.server.reaches(net.vm, wait=1))
    net.gateway.apply(_site(lag=", fallback: true"))
    report.check("with `fallback: true` its first link works alone",
                 net.passes_once() and net.gateway.wait_reason("LAG_WITHOUT_LACP"), net.status())
    switch.vsctl("add-port", "phy", "b2")
    report.check("nothing comes twice when the other end bridges both links", net.passes_once(), net.status())
    switch.vsctl("del-port", "b1", "--", "del-port", "b2", "--", "add-bond", "phy", "bond0", *_MEMBERS.values(),
                 "bond_mode=balance-tcp", "lacp=active", "other_config:lacp-time=fast")
    is_whole = net.gateway.wait_reason("LAG_PARTNER") and net.gateway.wait_reason("LAG_MEMBER_OUT", there=False)
    report.check("both links are used once it speaks LACP", is_whole and net.passes_once(), net.status())


def _static(report: Report, net: _Network, switch: OpenVswitch) -> None:
    report.title("A static LAG")
    net.gateway.apply(_site(lag=", lacp: static"))
    report.eventually("a switch that still speaks LACP is reported",
                      net.gateway.conditions, has("LAG_HEARS_LACP"), explain=net.status)
    # Without LACP, Open vSwitch receives on every link only in this mode.
    switch.vsctl("set", "port", "bond0", "lacp=off", "bond_mode=balance-slb")
    is_whole = "2 of 2 links" in net.gateway.said("status")
    report.check("both links are used, and nothing comes twice", net.passes_once() and is_whole, net.status())
    for member in _MEMBERS.values():
        net.lab.execute(net.far, "ip", "link", "set", member, "down")
        report.check(f"{member} goes down: the other link carries on",
                     net.gateway.wait_reason("LAG_MEMBER_OUT") and net.passes_once(), net.status())
        net.lab.execute(net.far, "ip", "link", "set", member, "up")
        net.gateway.wait_reason("LAG_MEMBER_OUT", there=False)
    report.check("no loop was suspected", all(reason != "LOOP_CUT" for reason, _ in net.gateway.reasons()), net.status())
