"""From mode `lease` to mode `mlag` while everything runs, by the steps that docs/setup/trunks.md#lag-and-mlag names ("From plain trunks
to one aggregation"): two plain trunks into one switch become one LACP bond, a gateway at a time, and no frame is lost or
doubled for it.
"""

import json
import types

from ..expectations import equals
from ..foreign import OpenVswitch
from ..parts import Part, Tier, Weight
from .pair import GATEWAYS, Pair
from .redundancy_lease import judge_planned, play, steady

PART = Part(weight=Weight.LONGEST, command="soak mlag", tier=Tier.LONG)
SYSTEM = "02:00:00:00:00:01"


class Changing(Pair):
    """The segment is a switch with a plain port for each gateway, which can become members of a bond."""

    def switch(self):
        leg = types.SimpleNamespace(name="segment", namespace=self.segment, device="server")
        self.ovs = OpenVswitch(self.lab, leg)
        self.ovs.vsctl("add-port", "phy", "control", "--", "add-port", "phy", GATEWAYS[0],
                       "--", "add-port", "phy", GATEWAYS[1])

    def bundle(self, name):
        """The port of a gateway speaks LACP: the first step of any bond."""
        self.ovs.vsctl("set", "port", name, "lacp=active", "bond_mode=balance-tcp", "other_config:lacp-time=fast")

    def join(self, name, bond):
        """The port of another gateway becomes a member of that bond."""
        self.ovs.vsctl("del-port", "phy", name, "--", "--id=@link", "create", "Interface", f"name={name}",
                       "--", "add", "Port", bond, "interfaces", "@link")

    def members(self, bond):
        """The links by which the switch sends."""
        lines = self.ovs.appctl("bond/show", bond).splitlines()
        return {line.split()[1].rstrip(":") for line in lines
                if line.startswith("member ") and line.endswith(": enabled")}


def _steps(pair):
    """What an administrator does, and a switch's."""
    last, first = GATEWAYS
    gateway = pair.gateways[last]

    def lag(*names):
        return {"lags": [{"name": "bond0", "systemId": SYSTEM,
                          "members": [{"host": name, "interface": "trunk"} for name in names]}]}
    yield f"drain {first}", lambda: gateway.cli("drain", first)
    yield f"the trunk of {first} is an aggregation", lambda: (
        gateway.cli("delete", f"trunks/t-{first}"),
        gateway.apply(json.dumps({**lag(first), "trunks": [{"name": "t", "gatewayBridge": "gw", "lag": "bond0"}]})),
        pair.bundle(first))
    yield f"undrain {first}", lambda: gateway.cli("undrain", first)
    yield f"drain {last}", lambda: gateway.cli("drain", last)
    yield f"{last} has a link of the same aggregation, in mode mlag", lambda: (
        gateway.cli("delete", f"trunks/t-{last}"),
        gateway.apply(json.dumps({**lag(first, last), "gatewayBridges": [{"name": "gw", "mode": "mlag"}]})),
        pair.join(last, first))
    yield f"undrain {last}", lambda: gateway.cli("undrain", last)


def run(report):
    report.title("From two plain trunks to one LACP bond, while everything runs")
    with Changing(report) as pair:
        pair.form()
        pair.watch()
        steady(report, pair)
        for what, step in _steps(pair):
            fault = play(pair, lambda step=step: (step(), lambda: None)[1])
            judge_planned(report, what, fault)
        first = GATEWAYS[1]
        report.eventually("the switch uses both links",
                          lambda: pair.members(first), equals(set(GATEWAYS)),
                          explain=lambda: pair.ovs.appctl("bond/show", first))
