"""`./scripts/soak chaos` under spanning tree, with one gateway bridge across hosts."""

from ..parts import Part, Tier
from ..report import Report
from . import chaos
from .two_switches import SpanRack

PART = Part(command="soak chaos SEED stp", tier=Tier.LONG)


def run(report: Report) -> None:
    chaos.run_on_trees(report, "pseudowire", SpanRack)
