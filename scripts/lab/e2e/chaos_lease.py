"""`./scripts/soak chaos` in mode `lease`."""

from . import chaos
from .rack import Rack


def run(report):
    chaos.run(report, "lease", Rack)
