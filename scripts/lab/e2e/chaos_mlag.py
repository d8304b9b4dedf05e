"""`./scripts/soak chaos` in mode `mlag`."""

from ..parts import Part, Tier
from . import chaos
from .vtep_rack import MlagVtepRack

PART = Part(command="soak chaos", tier=Tier.CI)


def run(report):
    chaos.run(report, "mlag", {"Open vSwitch": MlagVtepRack})
