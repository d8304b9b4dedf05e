"""The ring of `redundancy_ring` with an overlay behind its gateways: one of them at a time joins it to the ring,
whichever of them the tree uses, and the other takes over. Frames between the switches pass by either all the time.
"""

import functools

from ..numbered import speak
from ..parts import Part, Tier, Weight
from ..tally import Place, Tally, Way
from ..timers import check_lossless
from .pair import COMPUTE, DOWN, DOWN_ONE, GATEWAYS, UP, UP_ONE, VID, Pair
from .redundancy_lease import judge_return, play, whole
from .redundancy_ring import ACROSS, Tree, fails

PART = Part(weight=Weight.LONGEST, command="soak ring", tier=Tier.CI)
SILENT = 200  # a station that says one word and then listens
BURST = 64  # frames that a worker takes from a device at once
UP_SILENT = "overlay to a silent station"


class Joined(Pair):
    """The ring is what the overlay is joined to. The server is behind the farther switch."""

    @functools.cached_property
    def far(self):
        """The namespace of the farther switch."""
        return self.lab.quiet_namespace("far")

    def cables(self):
        return {"near": self.segment, "far": self.far}

    def switch(self):
        self.lab.veth((self.stations, "behind"), (self.far, "station"))
        # The gateways are there with their links up, and join two switches that forward only later.
        self.tree = Tree(self.lab, {"near": (self.segment, "server"), "far": (self.far, "station")})

    def physical(self):
        return {"gatewayBridges": [{"name": "gw", "mode": "stp-transparent", "transit": True}],
                "trunks": [{"name": f"{switch}-{name}", "gatewayBridge": "gw", "host": name, "interface": switch}
                           for name in GATEWAYS for switch in self.cables()]}

    def watch(self):
        """Everybody hears a broadcast, wherever it is from. Frames between the switches are a stream, too."""
        guests = {f"guest of {name}": Place(self.stations, name) for name in self.gateways}
        near, behind = Place(self.stations, "server", VID), Place(self.stations, "behind", VID)
        machine = f"guest of {COMPUTE}"
        everywhere = ("near", "behind", *guests)
        above, below = (self.stations, COMPUTE), (self.stations, "behind")
        speak(self.stations, "behind", SILENT, VID)
        self.streams = Tally(self.lab, "ring", {
            UP: Way(above, None, "behind", everywhere),
            DOWN: Way(below, VID, machine, everywhere),
            UP_ONE: Way(above, None, "behind", everywhere, DOWN_ONE),
            DOWN_ONE: Way(below, VID, machine, everywhere, UP_ONE),
            UP_SILENT: Way(above, None, "behind", everywhere, SILENT),
            ACROSS: Way((self.stations, "server"), VID, "behind", everywhere)},
            {"near": near, "behind": behind, **guests})


def run(report):
    report.title("A ring of two RSTP switches with an overlay behind its gateways")
    with Joined(report) as joined:
        _joined(report, joined)


def _joined(report, joined):
    tree = joined.tree
    joined.form()
    report.check("the tree finds the loops by gateways that join it later", tree.wait_alternates(2), tree.states())
    joined.watch()
    report.check("frames pass, and one gateway joins overlay and ring", joined.settle() and joined.holder())
    fails(report, joined.streams, "the direct cable is cut", tree.cut)
    report.check("the streams are steady again", joined.settle())

    name, ways = joined.holder(), tree.ways()
    fault = play(joined, lambda: joined.partition(name))
    _judge(report, f"{name}, which joins them, is cut off from the cluster", fault)
    across = [part[ACROSS] for part in (fault.during, fault.after)]
    # A worker drops what it holds when its lease ends (rule L2), be it on its way from trunk to trunk.
    check_lossless(report, "between the switches, but for the burst in which the lease ends",
                   max(0, sum(way.lost for way in across) - BURST), fault.stolen_ms / 1000, fault)
    report.check("and the tree is as it was", tree.ways() == ways, tree.states())

    name = joined.holder()
    _judge(report, f"{name}, which joins them, is drained", play(joined, lambda: joined.drain(name)))

    name = joined.holder()

    def kill():
        start = joined.kill(name)
        # When a better way returns, Open vSwitch forwards by its old and its new root port for some milliseconds, between
        # plain cables as well. So the gateway returns as the worse way, and any duplicate is its own.
        return lambda: (tree.avoid(name), start())
    _judge(report, f"{name}, which joins them, is killed and starts again", play(joined, kill))
    whole(report, joined.streams)
    joined.streams.stop()


def _judge(report, what, fault):
    report.check(f"{what}: no frame twice", fault.once, fault)
    judge_return(report, what, fault)
