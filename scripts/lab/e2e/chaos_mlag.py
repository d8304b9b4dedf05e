"""`./scripts/soak chaos` in mode `mlag`."""

from . import chaos
from .rack import MlagRack


def run(report):
    chaos.run(report, "mlag", MlagRack)
