"""A trunk that its own `bpduGuard` shuts has failed like any other: the other gateway forwards in its place."""

from ..capture import Port
from ..expectations import has
from ..parts import Part, Weight
from .frames import bpdu
from .pair import Pair
from .redundancy_lease import judge, play

PART = Part(weight=Weight.HEAVY)


class Guarded(Pair):
    """No spanning tree is expected on any trunk."""

    def physical(self):
        physical = super().physical()
        physical["trunks"] = [{**trunk, "bpduGuard": True} for trunk in physical["trunks"]]
        return physical


def run(report):
    report.title("A trunk is shut by its guard")
    with Guarded(report) as pair:
        pair.form()
        pair.watch()
        pair.settle()
        name = pair.forwarder()
        cable = Port(pair.segment, name)

        def hears():
            cable.send(bpdu())
            # Now, since the trunk opens again by itself after a while.
            report.eventually(f"{name} shuts its trunk", pair.gateways[name].conditions, has("GUARD_SHUT"))
            return lambda: None
        judge(report, f"{name}, which forwards: it hears a switch that speaks spanning tree", play(pair, hears))
        report.check("the other gateway forwards", pair.forwarder() != name)
        cable.close()
        pair.streams.stop()
