"""A pair beside a Linux VTEP: a guest that only one gateway hears, a VTEP that only one reaches, and one that none does."""

import contextlib

from .. import numbered
from ..capture import Port
from ..expectations import contains, equals, has
from ..foreign import KernelBridge
from ..netns import run as execute
from ..parts import Part, Tier, Weight
from ..report import Report
from .pair import GATEWAYS, Pair

PART = Part(weight=Weight.HEAVY, tier=Tier.CI)
_VTEP, _VID, _VNI, _SERVER, _GUEST = "k-4", 200, 5002, 220, 221


class Scene:
    """VLAN 200 leads only to the VTEP, and VLAN 100 to the compute host."""

    def __init__(self, report: Report, pair: Pair) -> None:
        self.report, self.pair = report, pair
        self.first = pair.gateways[GATEWAYS[0]]
        leg = pair.fabric.kernel_host(_VTEP, 4, capture=False)
        self.kernel = KernelBridge(leg, _VNI)
        self.first.cli("create", "vlans", str(_VID), f"vni={_VNI}")
        self.first.cli("create", f"tunnels/{_VTEP}", "zone=dc", f"remote={leg.address(4)}", f"vnis={_VNI}")

    def forwarder(self) -> str | None:
        """The gateway through which a broadcast of the server last reached the VTEP."""
        numbered.speak(self.pair.stations, "server", _SERVER, _VID)
        learned = self.kernel.learned().get(numbered.address(_SERVER))
        return next((name for name in GATEWAYS if self.pair.fabric.legs[name].address(4) == learned), None)

    def status(self) -> str:
        return str(self.first.said("status", "--all-hosts"))

    def separate(self, gateway: str, state: str) -> None:
        for port in (gateway, _VTEP):
            execute("bridge", "-n", self.pair.fabric.space, "link", "set", "dev", port, "isolated", state)

    def place_of_guest(self, gateway: str) -> list[str]:
        return [entry["port"] for entry in self.pair.gateways[gateway].macs(mac=numbered.address(_GUEST))]

    def only_the_forwarder_hears_a_guest(self) -> None:
        report = self.report
        report.eventually("both VLANs are redundant", self.status, contains("2 of 2 VLANs pass; redundant"))
        report.eventually("a broadcast reaches the VTEP", self.forwarder)
        with contextlib.closing(Port(self.kernel.namespace, self.kernel.tunnel)) as port:
            port.send(numbered.frame(_GUEST, 0, None, _SERVER))
        report.eventually("a guest has sent one unicast frame, and both gateways have it behind the VTEP",
                          lambda: [self.place_of_guest(name) for name in GATEWAYS], equals([[f"@{_VTEP}"]] * 2), seconds=10)

    def only_one_gateway_reaches_it(self) -> None:
        report = self.report
        old = self.forwarder() or ""
        new = next(name for name in GATEWAYS if name != old)
        self.separate(old, "on")
        report.eventually("the VLAN moves to the gateway that reaches its VTEP", self.forwarder, equals(new), seconds=60)
        report.eventually("the other names what it lacks", self.pair.gateways[old].conditions, has("VTEPS_MISSING"))
        report.eventually("and is no backup for that VLAN alone", self.status, contains("2 of 2 VLANs pass; 1 without a backup"))
        report.eventually("`tunnels` shows both gateways", lambda: self.pair.gateways[new].said("tunnels", _VTEP),
                          contains(f"{old} not-reached (silent)"))
        refusal = self.first.cli("drain", new, check=False).stderr
        report.check("a drain onto it is refused", f"{old} reaches no VTEP for VLAN {_VID}" in refusal, refusal)
        self.separate(old, "off")
        report.eventually("after the repair the VLAN returns", self.forwarder, equals(old), seconds=60)

    def no_gateway_reaches_it(self) -> None:
        report = self.report
        self.pair.fabric.set_link(_VTEP, up=False)
        report.eventually("a VLAN whose only VTEP is off does not pass", self.status, contains(f"{_VID} may be down"))
        report.eventually("the VTEP is named in a warning, and no host is FAILED", self.status,
                          lambda said: f"{_VTEP} (" in said and "FAILED" not in said)
        self.first.cli("set", f"tunnels/{_VTEP}", "admin=down")
        report.eventually("`admin: down` ends the alarm", self.status,
                          lambda said: "1 leads nowhere; redundant" in said and _VTEP not in said)


def run(report: Report) -> None:
    report.title("A pair beside a Linux VTEP")
    with Pair(report) as pair:
        pair.form()
        scene = Scene(report, pair)
        scene.only_the_forwarder_hears_a_guest()
        scene.only_one_gateway_reaches_it()
        scene.no_gateway_reaches_it()
