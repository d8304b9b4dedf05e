"""Mode `mlag`: one LACP bond of Open vSwitch over two gateways. Whatever fails, the other link carries on, and
no frame is twice on the wire.

Four kinds of fault are tried, each at one gateway. ./scripts/soak mlag tries all kinds at either, SLUICE_LAB_ROUNDS
times. The limits are those of `redundancy_lease`.
"""

import contextlib
import os
import types

from .. import numbered
from ..capture import Port
from ..expectations import equals
from ..foreign import KernelBridge, OpenVswitch
from ..netns import PATIENCE, LabError, run as execute, wait_until
from ..parts import IS_THOROUGH, Part, Tier, Weight
from ..report import Report
from ..tally import Place, Tally, Way
from ..timers import LEASE_SECONDS
from .pair import DOWN_ONE, GATEWAYS, UP_ONE, VID, Pair, site
from .redundancy_lease import LASTS, judge, judge_loss, judge_planned, lead, play, steady, summarize, whole

PART = Part(weight=Weight.LONGEST, tier=Tier.CI, thorough_in_ci=True)
ROUNDS = int(os.environ.get("SLUICE_LAB_ROUNDS", "1"))
_REDIRECTED = 50  # frames
_EXPLAIN_MS = 300 + 2000 * LEASE_SECONDS  # a loss that is rare and hard to bring about again: the logs are printed


class Bond(Pair):
    """The segment is a switch that takes both trunks for one link to one neighbour."""

    def switch(self):
        leg = types.SimpleNamespace(name="segment", namespace=self.segment, device="server")
        self.ovs = OpenVswitch(self.lab, leg)
        # Slow LACP misses a neighbour after 90 s, longer than any test waits: traffic returns only if the gateways act.
        self.ovs.vsctl("add-port", "phy", "control", "--", "add-bond", "phy", "bond0", *GATEWAYS,
                       "bond_mode=balance-tcp", "lacp=active", "other_config:lacp-time=slow")

    def physical(self):
        return {"gatewayBridges": [{"name": "gw", "mode": "mlag"}],
                "lags": [{"name": "bond0",
                          "members": [{"host": name, "interface": "trunk"} for name in GATEWAYS]}],
                "trunks": [{"name": "t", "gatewayBridge": "gw", "lag": "bond0"}]}

    def enabled(self):
        """The gateways to which the switch sends."""
        lines = self.ovs.appctl("bond/show", "bond0").splitlines()
        return {line.split()[1].rstrip(":") for line in lines
                if line.startswith("member ") and line.endswith(": enabled")}

    def kill_leader(self, name):
        """It leads the cluster first."""
        if not lead(self, name):
            raise LabError(f"{name} does not get to lead")
        return self.kill(name)

    def settle(self):
        """Both gateways are in the bond again, too: one that has just come back leaves it once more until its
        tunnels are up."""
        return super().settle() and wait_until(lambda: self.enabled() == set(GATEWAYS), 30, 0.05)


def _last(report, bond):
    """A gateway that stands still gives its link up for the sake of another one. Without any, it stays."""
    gone, last = GATEWAYS

    def changes():
        return execute("ip", "netns", "exec", bond.segment, "cat", f"/sys/class/net/{last}/carrier_changes").stdout
    start = bond.kill(gone)
    alone = (wait_until(lambda: bond.enabled() == {last}, PATIENCE, 0.05)
             and bond.gateways[last].wait_reason("MEMBER_SILENT"))
    before = changes()
    bond.pause(last, LASTS)
    report.check(f"{last} is the only one left and stands still: its link stays up",
                 alone and changes() == before, bond.gateways[last].log(5))
    start()
    bond.settle()


def _without_others(report, bond):
    """The overlay is on the two gateways alone: one that dies leaves the other without any tunnel."""
    gone, last = GATEWAYS
    bond.gateways[last].apply(site(bond.fabric, bond.physical(), GATEWAYS))
    both = wait_until(lambda: bond.enabled() == set(GATEWAYS), 30, 0.05)
    bond.kill(gone)
    alone = wait_until(lambda: "the tunnel to it is down" in bond.gateways[last].said("status"), 20, 0.1)
    leaves = wait_until(lambda: last not in bond.enabled(), 2, 0.05)
    report.check(f"{gone} dies, and no tunnel of {last} leads anywhere: {last} stays in the bond",
                 both and alone and not leaves, (both, alone, bond.gateways[last].reasons()))
    said = bond.gateways[last].said("status")
    report.check("and does not say of itself that it has failed", "FAILED" not in said, said)


def _own_guest(report, bond):
    """What a guest of a gateway sends leaves by the other one before the switch is told to leave this one out."""
    name = GATEWAYS[0]
    places = {"server": Place(bond.stations, "server", VID), "guest": Place(bond.stations, name)}
    bond.streams = Tally(bond.lab, "guest", {
        UP_ONE: Way((bond.stations, name), None, "server", (), DOWN_ONE),
        DOWN_ONE: Way((bond.stations, "server"), VID, "guest", (), UP_ONE)}, places)
    bond.settle()
    seen = []

    def drain():
        undo = bond.drain(name)
        seen.append(bond.enabled())
        return undo
    fault = play(bond, drain)
    judge_planned(report, f"{name} is drained, as its guest sees it", fault)
    report.check("and when `drain` answers, the switch sends by the other one alone", seen == [{GATEWAYS[1]}], seen)
    bond.streams.stop()


def _recabled(report, bond):
    """Work on the switch's port of a drained gateway, which is the first of the cluster."""
    name, other = GATEWAYS
    link = bond.ovs.vsctl("get", "interface", name, "_uuid").strip()

    def recable():
        undrain = bond.drain(name)
        bond.ovs.vsctl("remove", "port", "bond0", "interfaces", link, "--", "--id=@alone", "create", "port",
                       f"name={name}", f"interfaces={link}", "--", "add", "bridge", "phy", "ports", "@alone")
        bond.streams.wait_flow(0.5, 10, bond.streams.mark())
        bond.ovs.vsctl("set", "port", name, "lacp=active", "other_config:lacp-time=fast",
                       "other_config:lacp-system-id=02:00:00:00:99:99")
        # Longer than hosts are patient with another partner.
        bond.streams.wait_flow(2, 10, bond.streams.mark())
        undrain()
        told.append(bond.gateways[name].wait_reason("LAG_MEMBER_OUT")
                    and bond.gateways[other].wait_reason("LAG_MEMBER_OUT", there=False))
        return lambda: bond.ovs.vsctl("remove", "bridge", "phy", "ports", bond.ovs.vsctl("get", "port", name, "_uuid").strip(),
                                      "--", "add", "port", "bond0", "interfaces", link)
    told = []
    fault = play(bond, recable)
    judge(report, f"{name}: drained, and its port taken out of the bond and into another one", fault)
    report.check("called back there, it stays out and says so", told == [True], bond.gateways[name].said("status"))


def _flooded(report: Report, bond: Bond, kernel: KernelBridge) -> None:
    """A foreign endpoint floods to a silent server, and later knows it behind a gateway that leaves."""
    server, sender = 202, 203  # stations
    mac = numbered.address(server)
    addresses = {name: bond.fabric.legs[name].address(4) for name in GATEWAYS}

    def is_known() -> bool:
        numbered.speak(bond.stations, "server", server, VID)
        return all(bond.gateways[name].macs(mac=mac) for name in GATEWAYS) and mac in kernel.learned()

    for address in addresses.values():
        kernel.add_remote(address)
    report.eventually("the gateways and a foreign endpoint know a server", is_known)
    with contextlib.ExitStack() as stack:
        far, near = (stack.enter_context(contextlib.closing(Port(*place)))
                     for place in ((kernel.namespace, kernel.tunnel), (bond.stations, "server")))

        def is_one_dropped() -> bool:
            kernel.forget()
            far.send(numbered.frame(sender, 0, None, server))
            return any("mlag_copy" in bond.gateways[name].said("drops") for name in GATEWAYS)

        report.eventually("the DF drops the second copy of unicast that the endpoint floods", is_one_dropped)
        report.eventually("and the server gets the first",
                          lambda: any(numbered.read(frame.raw) == (VID, sender, 0) for frame in near.recorder.since()))
    # The first gateway has been drained before, so it is the backup and no VLAN moves.
    name, other = GATEWAYS
    execute("bridge", "-n", kernel.namespace, "fdb", "replace", mac, "dev", kernel.tunnel, "dst", addresses[name], "self", "dynamic")
    undrain = bond.drain(name)
    report.eventually(f"{name} is drained: the endpoint learns the silent server behind {other}",
                      lambda: kernel.learned().get(mac), equals(addresses[other]))
    undrain()
    bond.settle()


def _redirected(report, bond, kernel):
    """A foreign endpoint hears of no failure. It sends to one gateway, whatever happens."""
    server, sender = 200, 201  # stations
    with contextlib.ExitStack() as stack:
        far, near = (stack.enter_context(contextlib.closing(Port(*place)))
                     for place in ((kernel.namespace, kernel.tunnel), (bond.stations, "server")))

        def seen(number):
            return [frame for frame in near.recorder.since() if numbered.read(frame.raw) == (VID, sender, number)]

        def arrives():
            near.send(numbered.frame(server, 0, VID))
            far.send(numbered.frame(sender, 0, None, server))
            return len(seen(0)) > before

        for number, (name, other) in enumerate((GATEWAYS, GATEWAYS[::-1]), start=1):
            execute("bridge", "-n", kernel.namespace, "fdb", "replace", numbered.address(server), "dev", kernel.tunnel,
                    "dst", bond.fabric.legs[name].address(4), "self", "permanent")
            plug = bond.unplug(name)
            wait_until(lambda other=other: bond.enabled() == {other}, PATIENCE, 0.05)
            before = len(seen(0))
            wait_until(arrives, PATIENCE, 0.05)
            for _ in range(_REDIRECTED):
                far.send(numbered.frame(sender, number, None, server))
            wait_until(lambda number=number: len(seen(number)) >= _REDIRECTED, PATIENCE)
            report.check(f"case 66: the link of {name} is down, and what a foreign endpoint sends there arrives once",
                         len(seen(number)) == _REDIRECTED, len(seen(number)))
            known = bond.gateways[other].cli("fdb", "show", "--mac", numbered.address(sender)).stdout
            report.check(f"{other} does not take its sender for a station of {name}",
                         seen(number) and f"@{name}" not in known, known)
            plug()
            bond.settle()


def run(report):
    report.title("One LACP bond over two gateways")
    with Bond(report) as bond:
        bond.form()
        report.eventually("the switch takes both gateways for one neighbour and uses both links",
                          bond.enabled, equals(set(GATEWAYS)),
                          explain=lambda: bond.ovs.appctl("lacp/show", "bond0"))
        report.check("on each of them the trunk forwards, as a guest's port does",
                     all(bond.gateways[name].wait_link_up(2) for name in GATEWAYS),
                     [bond.gateways[name].cli("ports").stdout for name in GATEWAYS])
        report.check("status warns of the switch's long LACP time-out", bond.gateways[GATEWAYS[0]].wait_reason("LAG_PARTNER_SLOW"))
        bond.watch()
        steady(report, bond)
        faults = {}
        for _ in range(ROUNDS):
            for what, cause, sample in (
                    ("kill -9 and a start", bond.kill, ()),
                    ("kill -9 of the leader", bond.kill_leader, GATEWAYS[:1]),
                    ("link down", bond.unplug, GATEWAYS[1:]),
                    ("cut off from the cluster", bond.partition, ()),
                    ("frozen", bond.freeze, GATEWAYS[:1]),
                    ("stopped and started", bond.stop, GATEWAYS[1:]),
                    ("drained and called back", bond.drain, ())):
                for name in GATEWAYS if IS_THOROUGH else sample:
                    fault = play(bond, lambda cause=cause, name=name: cause(name))
                    judge(report, f"{name}: {what}", fault)
                    rearmed = report.eventually("and either gateway may fail again", bond.is_redundant)
                    if fault.lost_ms > _EXPLAIN_MS or not rearmed:
                        bond.show_logs(40)
                    faults.setdefault(what, []).append(fault)
                    if cause in (bond.stop, bond.drain):
                        judge_planned(report, f"{name}: {what}", fault)
        if IS_THOROUGH:
            _recabled(report, bond)
        _last(report, bond)
        for what, found in faults.items():
            summarize(report, what, found)
            judge_loss(report, what, found)
        whole(report, bond.streams)
        bond.streams.stop()
        _own_guest(report, bond)
        bond.streams = None
        kernel = bond.foreign_endpoint()
        _flooded(report, bond, kernel)
        _redirected(report, bond, kernel)
        _without_others(report, bond)
