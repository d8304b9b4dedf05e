"""`./scripts/soak chaos` in mode `lease`."""

from ..parts import Part, Tier
from . import chaos
from .vtep_rack import VtepRack

PART = Part(command="soak chaos", tier=Tier.CI)


def run(report):
    chaos.run(report, "lease", {"a Linux bridge": VtepRack})
