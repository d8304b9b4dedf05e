"""`./scripts/soak chaos` in mode `mlag`."""

from ..parts import Part
from . import chaos
from .rack import MlagRack

PART = Part(command="soak chaos", in_ci=False)


def run(report):
    chaos.run(report, "mlag", MlagRack)
