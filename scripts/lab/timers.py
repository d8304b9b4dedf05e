"""The fail-over timers that the lab's clusters run on, and how a loss of frames is judged on a machine that stalls.

Tests use slow timers, which a busy machine keeps. With SLUICE_LAB_TIMERS=default, as the soaks and the benchmarks set it,
the site leaves them at the product's defaults.
"""

import os

from .netns import stolen_seconds
from .report import Report

_IS_DEFAULT = os.environ.get("SLUICE_LAB_TIMERS") == "default"

SLOW: dict[str, str | int] = {"heartbeatInterval": "100ms", "multiplier": 10}
# The value of the site's key `failover`; None leaves the key out.
FAILOVER = None if _IS_DEFAULT else SLOW
LEASE_SECONDS = 0.02 if _IS_DEFAULT else 1.0

# A stall this long can cost a lease, or overflow a packet socket of Open vSwitch.
_STALL_SECONDS = min(LEASE_SECONDS / 2, 0.2)


class Stalls:
    """Measures the CPU time that the hypervisor takes from this machine, from now on."""

    def __init__(self) -> None:
        self._before: float = stolen_seconds()

    def seconds(self) -> float:
        return float(stolen_seconds() - self._before)


def check_lossless(report: Report, what: str, lost: int, stolen_seconds: float, detail: object = "") -> None:
    """Checks that nothing was lost. A loss while the machine itself stalled proves nothing, and counts as skipped.

    Duplicates have no such excuse: check them separately.
    """
    if lost and stolen_seconds >= _STALL_SECONDS:
        report.skip(f"{what}: no frame is lost", f"{lost} were, while the hypervisor took {stolen_seconds:.1f} s of CPU time")
    else:
        report.check(f"{what}: no frame is lost", lost == 0, f"{lost} lost\n{detail}")
