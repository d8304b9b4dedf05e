"""A gateway with three trunks in mode `stp-transparent` is a shared medium to the spanning tree: three switches joined by it
and by cables, of which one after the other is cut and plugged in again. No broadcast may be seen twice meanwhile. The switches
are the kernel's: a port of Open vSwitch that the tree blocks forwards for some milliseconds more, with a plain cable as well.
"""

import itertools
import os
import random

from ..gateway import Gateway
from ..netns import Lab, run as execute, wait_until
from ..parts import Part, Tier
from ..tally import Place, Tally, Way
from .redundancy_ring import VID, Classic

PART = Part(command="soak tree", tier=Tier.LONG)
SWITCHES = ("sw1", "sw2", "sw3")
GATEWAY = "gw"
ROUNDS = int(os.environ.get("SLUICE_LAB_ROUNDS", "3"))
SEED = int(os.environ.get("SLUICE_LAB_SEED", "1"))
COST = 30  # of a port to the gateway: a way by two cables costs more
SLOW = 40  # seconds: a port waits for two forward delays of 2 s, and a root that is gone is believed in for another 6


def site():
    trunks = "".join(f"- {{name: to-{switch}, gatewayBridge: gw, host: {GATEWAY}, interface: {switch}, allowed: [{VID}]}}\n"
                     for switch in SWITCHES)
    return f"""\
hosts: [{{name: {GATEWAY}}}]
gatewayBridges: [{{name: gw, mode: stp-transparent, transit: true}}]
trunks:
{trunks}"""


class Triangle:
    """Each switch has a port to either of the others, one to the gateway, and a station."""

    def __init__(self, lab):
        self.spaces = {switch: lab.quiet_namespace(switch) for switch in SWITCHES}
        self.stations, space = lab.quiet_namespace("stations"), lab.quiet_namespace(GATEWAY)
        for switch in SWITCHES:
            lab.veth((self.stations, switch), (self.spaces[switch], "station"))
            lab.veth((space, switch), (self.spaces[switch], GATEWAY))
        self.cables = list(itertools.combinations(SWITCHES, 2))
        for one, other in self.cables:
            lab.veth((self.spaces[one], other), (self.spaces[other], one))
        self.gateway = Gateway(lab, space, {switch: {"kind": "af_packet"} for switch in SWITCHES}, GATEWAY)
        self.gateway.start(f"hosts: [{{name: {GATEWAY}}}]")
        self.switches = {}
        for switch in SWITCHES:
            ports = [GATEWAY, *(other for other in SWITCHES if other != switch)]
            self.switches[switch] = Classic(lab, switch, self.spaces[switch], "station", ports)
            for port in ports:
                cost = COST if port == GATEWAY else COST * 2 // 3
                execute("bridge", "-n", self.spaces[switch], "link", "set", "dev", port, "cost", cost)

    def plug(self, cable, state):
        """`up` or `down`."""
        one, other = cable
        execute("ip", "-n", self.spaces[one], "link", "set", other, state)

    def states(self):
        return {name: switch.states() for name, switch in self.switches.items()}


def run(report):
    report.title("Three switches around a gateway with three trunks")
    with Lab() as lab:
        triangle = Triangle(lab)
        places = {name: Place(triangle.stations, name, VID) for name in SWITCHES}
        ways = {}
        for switch in SWITCHES:
            sink, *others = (name for name in SWITCHES if name != switch)
            ways[f"from {switch}"] = Way((triangle.stations, switch), VID, sink, others)
        streams = Tally(lab, "triangle", ways, places)
        report.check("frames pass by the cables", streams.wait_flow(1, SLOW), triangle.states())
        _change(report, streams, "the gateway joins them", lambda: triangle.gateway.apply(site()))
        chance = random.Random(SEED)
        for number in range(ROUNDS):
            cable = chance.choice(triangle.cables)
            what = f"{number + 1}: the cable between {' and '.join(cable)} is"
            _change(report, streams, f"{what} cut", lambda: triangle.plug(cable, "down"))
            _change(report, streams, f"{what} plugged in", lambda: triangle.plug(cable, "up"))
        for cable in triangle.cables:
            triangle.plug(cable, "down")
        report.check("without any cable all goes by the gateway", streams.wait_flow(1, SLOW, streams.mark())
                     and wait_until(lambda: all(ports[GATEWAY] == "forwarding" for ports in triangle.states().values()), 1),
                     triangle.states())
        streams.stop()


def _change(report, streams, what, cause):
    first = streams.mark()
    cause()
    passes = streams.wait_flow(1, SLOW, first)
    last = streams.settled()
    outcomes = {way: streams.outcome(way, first, last) for way in streams.ways}
    longest = max(outcome.gap_ms for outcome in outcomes.values())
    report.check(f"{what}: no frame twice, longest gap {longest:.0f} ms",
                 passes and all(outcome.once for outcome in outcomes.values()), outcomes)
