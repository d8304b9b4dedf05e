"""The faults of `./scripts/soak chaos`. Each function injects one, says what must hold meanwhile, and repairs it."""

from . import hosts, network, store
from .common import KINDS

__all__ = ["KINDS", "hosts", "network", "store"]
