"""The scenes that share one pair in mode `lease`. Each leaves it whole, except the last."""

from ..parts import Part, Tier, Weight
from ..report import Report
from . import redundancy_guard, redundancy_paths, redundancy_replaced
from .pair import Pair
from .redundancy_lease import whole

PART = Part(weight=Weight.LONGEST, tier=Tier.CI)


def run(report: Report) -> None:
    report.title("Two gateways with a lease, scene by scene")
    with Pair(report) as pair:
        pair.form()
        pair.watch()
        report.check("the streams pass", pair.settle())
        for scene in (redundancy_guard, redundancy_paths, redundancy_replaced):
            scene.run(report, pair)
        whole(report, pair.streams)
