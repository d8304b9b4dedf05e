"""Each cable and each switch of a leaf-spine network fails in turn, with and without carrier."""

import os
import re

from ..parts import Part, Tier, Weight
from ..report import Report
from .leaf_spine_faults import Campaign, all_faults
from .leaf_spine_network import LeafSpine

PART = Part(weight=Weight.LONGEST, command="soak leaf-spine", tier=Tier.LONG)


def run(report: Report) -> None:
    report.title("Two leaves and two spines: every cable and switch")
    wanted = re.compile(os.environ.get("SLUICE_LAB_ONLY", ""))
    with LeafSpine(report) as net:
        net.form()
        Campaign(report, net).run([fault for fault in all_faults() if wanted.search(fault.name)])
