"""A trunk on an aggregation with DPDK's own bonding driver at the other end: another stack than Open vSwitch's,
which collects before it distributes, and waits two seconds before it joins.

testpmd passes frames between its bond and a server, so that the driver has something to send with its LACPDUs.
"""

import os
import subprocess

from ..gateway import Gateway
from ..netns import PATIENCE, Lab, LabError, wait_until
from ..netns import run as execute
from ..tally import Place, Tally, Way
from .aggregation import MEMBERS, SITE, VID

TO_SERVER, TO_MACHINE = "machine to server", "server to machine"


class Bond:
    """`dpdk-testpmd` with a bond of some interfaces of a namespace, cabled to another interface there."""

    def __init__(self, lab, namespace, members, station):
        self._log = lab.path("testpmd.log")
        devices = [f"--vdev=net_af_packet{number},iface={name}" for number, name in enumerate((*members, station))]
        # DPDK 23.11 has renamed this key.
        key = "slave" if execute("pkg-config", "--modversion", "libdpdk").stdout.startswith("22.") else "member"
        bonded = ",".join(f"{key}=net_af_packet{number}" for number in range(len(members)))
        cpus = ",".join(str(cpu) for cpu in sorted(os.sched_getaffinity(0)))
        with open(self._log, "wb") as log:
            self._process = lab.spawn(
                namespace, "nice", "-n", "5", "dpdk-testpmd", f"--lcores=0@({cpus}),1@({cpus})", "--no-pci", "--no-huge",
                "-m", "256", "--file-prefix", f"lab{os.getpid()}", *devices,
                f"--vdev=net_bonding0,mode=4,{bonded}",
                "--", "--interactive", "--total-num-mbufs=4096", "--forward-mode=io",
                f"--portmask={3 << len(members):#x}", "--auto-start",
                stdin=subprocess.PIPE, stdout=log, stderr=log)
        self._port = len(members) + 1
        if not wait_until(lambda: "testpmd> " in self.log(), 2 * PATIENCE):
            raise LabError(f"testpmd does not start:\n{self.log()}")

    def log(self):
        with open(self._log, encoding="utf-8", errors="replace") as file:
            return file.read()

    def ask(self, question):
        """What it answers."""
        before = len(self.log())
        self._process.stdin.write(f"{question}\n".encode())
        self._process.stdin.flush()
        wait_until(lambda: self.log()[before:].rstrip().endswith("testpmd>"), 5, 0.05)
        return self.log()[before:]

    def lacp(self):
        """What the driver knows of its links."""
        return self.ask(f"show bonding config {self._port}")


class Network:
    """A machine, the gateway, two links to the bond, and a server behind it that tags its frames itself."""

    def __init__(self, lab):
        self.space, self.far = lab.quiet_namespace("gw"), lab.quiet_namespace("far")
        self.stations = lab.quiet_namespace("stations")
        for ours, theirs in MEMBERS.items():
            lab.veth((self.space, ours), (self.far, theirs))
        lab.veth((self.space, "vm1"), (self.stations, "machine"))
        lab.veth((self.far, "srv"), (self.stations, "server"))
        interfaces = {name: {"kind": "af_packet"} for name in (*MEMBERS, "vm1")}
        self.gateway = Gateway(lab, self.space, interfaces)

    def link(self, member, state):
        execute("ip", "-n", self.far, "link", "set", member, state)


def _partner(gateway):
    """What the status says of the partner."""
    conditions = gateway.read("status", check=False).get("conditions", [])
    return next((one.get("message", "") for one in conditions if one["reason"] == "LAG_PARTNER"), "")


def run(report):
    report.title("A trunk on an aggregation, with DPDK's bonding driver as partner")
    with Lab() as lab:
        net = Network(lab)
        net.gateway.start(SITE)
        bond = Bond(lab, net.far, MEMBERS.values(), "srv")
        streams = Tally(lab, "dpdk", {
            TO_SERVER: Way((net.stations, "machine"), None, "server"),
            TO_MACHINE: Way((net.stations, "server"), VID, "machine")},
            {"server": Place(net.stations, "server", VID), "machine": Place(net.stations, "machine")})
        whole = wait_until(lambda: _partner(net.gateway).startswith("2 of 2"), PATIENCE, 0.1)
        report.check(f"both links are in use: {_partner(net.gateway)}", whole, bond.lacp())
        report.check("frames pass both ways", streams.wait_flow(1, PATIENCE), bond.lacp())
        _lost(report, net, bond, streams)
        _leaves(report, net, bond, streams)
        streams.stop()


def _judge(report, what, streams, first, bond):
    last = streams.settled()
    for way in streams.ways:
        outcome = streams.outcome(way, first, last)
        report.check(f"{what}, {way}: no frame twice: {outcome}", outcome.once, bond.lacp())


def _lost(report, net, bond, streams):
    member = next(iter(MEMBERS.values()))
    first = streams.mark()
    net.link(member, "down")
    report.check(f"{member} goes down: the other link carries on", streams.wait_flow(1, PATIENCE, first), bond.lacp())
    net.link(member, "up")
    report.eventually("it comes up, and both are in use again",
                      lambda: _partner(net.gateway).startswith("2 of 2"), explain=bond.lacp)
    report.check("frames pass", streams.wait_flow(1, PATIENCE, streams.mark()), bond.lacp())
    _judge(report, f"{member} down and up", streams, first, bond)


def _leaves(report, net, bond, streams):
    """The gateway takes leave by clearing Sync; what the driver sends until it has noticed still arrives."""
    last = streams.settled()
    code = net.gateway.stop(PATIENCE)
    report.check(f"the gateway stops in order, exit code {code}", code == 0, bond.lacp())
    newest = streams.newest(TO_MACHINE, "machine")
    lost = streams.outcome(TO_MACHINE, last, max(last, newest)).lost
    report.check(f"of what was sent to it before, {lost} frames are lost", lost == 0, bond.lacp())
