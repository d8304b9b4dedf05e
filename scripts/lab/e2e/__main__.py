"""`lab e2e [PART ...]`: runs the end-to-end tests, or the parts that are named.

With SLUICE_AGAIN=1, as on a CI machine that has other work, a part that fails is run again, twice at most: only what fails
each time fails, and what passed later is named at the end as unsteady. (Two gateways on one machine that stands still for a
moment both take themselves for dead, which two machines do not.)
"""

import os
import signal
import sys
import time
import traceback

from ..netns import LabError, stay_in_memory
from ..report import Report
from . import (aggregation, badinput, cluster, cluster_access, cluster_links, cluster_macs, cluster_trouble, crash,
               guide, lengths, loops, overlay_bfd, overlay_foreign, overlay_matrix, overlay_moves,
               overlay_mtu, overlay_refused, overlay_transfer, overlay_trunks, overlay_underlay,
               overlay_wire, redundancy_bundled, redundancy_dpdk, redundancy_guard, redundancy_hostile, redundancy_joined,
               redundancy_figures, redundancy_last, redundancy_lease, redundancy_many, redundancy_mlag, redundancy_replaced,
               redundancy_ring, redundancy_shared, reserved, scale, tags, taps)

PARTS = {module.__name__.rpartition(".")[2]: module for module in (
    tags, reserved, loops, aggregation, taps, lengths, scale, badinput, crash, overlay_wire, overlay_refused,
    overlay_moves, overlay_foreign, overlay_mtu, overlay_underlay, overlay_bfd, overlay_trunks,
    overlay_transfer, overlay_matrix, cluster, cluster_macs, cluster_trouble, cluster_access, guide,
    cluster_links, redundancy_lease, redundancy_many, redundancy_mlag, redundancy_bundled, redundancy_ring,
    redundancy_figures, redundancy_shared, redundancy_joined, redundancy_replaced, redundancy_guard, redundancy_dpdk, redundancy_hostile,
    redundancy_last)}
# How often a part may be run again.
AGAIN = 2
# Only when they are named.
LONG = ("overlay_matrix", "redundancy_shared")


def main(names):
    unknown = [name for name in names if name not in PARTS]
    if unknown:
        print(f"no such part: {', '.join(unknown)}; there are {', '.join(PARTS)}", file=sys.stderr)
        return 2
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit(1))
    stay_in_memory()
    report = Report()
    again, unsteady, took = os.environ.get("SLUICE_AGAIN") == "1", [], {}
    for name in names or [name for name in PARTS if name not in LONG]:
        began = time.monotonic()
        failed = _run(report, name)
        for _ in range(AGAIN if again else 0):
            if not failed:
                break
            report.title(f"Once more: {name}, of which {failed} failed")
            report.failed -= failed
            failed = _run(report, name)
            if not failed:
                unsteady.append(name)
        took[name] = time.monotonic() - began
    slowest = sorted(took, key=took.get, reverse=True)
    report.title(f"Seconds: {', '.join(f'{name} {took[name]:.0f}' for name in slowest)}; {sum(took.values()):.0f} in all")
    if unsteady:
        report.title(f"Unsteady, failed and then passed: {', '.join(unsteady)}")
    return report.close()


def _run(report, name):
    """Runs a part; how much of it failed."""
    before = report.failed
    try:
        PARTS[name].run(report)
    except LabError as error:
        report.check(f"{name} runs to its end", False, error)
    except Exception:  # the other parts still have something to say
        report.check(f"{name} runs to its end", False, traceback.format_exc())
    return report.failed - before


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
