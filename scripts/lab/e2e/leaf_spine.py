"""A sample of `leaf_spine_matrix`: the forwarder's leaf fails in silence, which takes its trunk and an uplink of each gateway."""

from ..parts import Part, Weight
from ..report import Report
from .leaf_spine_faults import Campaign, all_faults
from .leaf_spine_network import LEAF_OF, LeafSpine

PART = Part(weight=Weight.HEAVY)


def run(report: Report) -> None:
    report.title("Two leaves and two spines")
    with LeafSpine(report) as net:
        net.form()
        sample = ("spine-1 is down", f"{LEAF_OF[net.holder()]} is silent")
        Campaign(report, net).run([fault for fault in all_faults() if fault.name in sample])
