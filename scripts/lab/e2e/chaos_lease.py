"""`./scripts/soak chaos` in mode `lease`."""

from ..parts import Part
from . import chaos
from .rack import Rack

PART = Part(command="soak chaos", in_ci=False)


def run(report):
    chaos.run(report, "lease", Rack)
