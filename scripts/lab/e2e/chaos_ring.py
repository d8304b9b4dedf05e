"""`./scripts/soak chaos` under spanning tree, with two trunks on each gateway."""

from ..parts import Part, Tier
from ..report import Report
from . import chaos
from .two_switches import RingRack

PART = Part(command="soak chaos SEED stp", tier=Tier.LONG)


def run(report: Report) -> None:
    chaos.run_on_trees(report, "ring", RingRack)
