"""A trunk that its own `bpduGuard` shuts has failed like any other: the other gateway forwards in its place."""

import contextlib

from ..capture import Port
from ..expectations import has
from .frames import bpdu
from .redundancy_lease import judge, play


def run(report, pair):
    report.title("A trunk is shut by its guard")
    name = pair.forwarder()
    gateway = pair.gateways[name]
    gateway.cli("set", f"trunks/t-{name}", "bpduGuard=true")
    gateway.wait_programmed()

    def hears():
        with contextlib.closing(Port(pair.segment, name)) as cable:
            cable.send(bpdu())
        report.eventually(f"{name} shuts its trunk", gateway.conditions, has("GUARD_SHUT"))
        report.eventually("the other gateway forwards", pair.forwarder, lambda seen: seen != name)
        return lambda: gateway.cli("set", f"trunks/t-{name}", "bpduGuard=false")
    judge(report, f"{name}, which forwards: it hears a switch that speaks spanning tree", play(pair, hears))
