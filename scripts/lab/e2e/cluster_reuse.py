"""A VNI moves to another bridge while one host is cut off from the log."""

import itertools
import shutil

from ..netns import wait_until
from .tags import frame
from .trio import NAMES, VNI, Trio

A, B, C = NAMES
ALL = "ff:ff:ff:ff:ff:ff"
_SOURCES = (f"52:54:00:45:{number >> 8:02x}:{number & 255:02x}" for number in itertools.count())


def run(report):
    report.title("A reused VNI does not join two tenants")
    with Trio(report) as trio:
        first, _, outdated = trio
        report.check("the old tenant spans all hosts", _joined(trio, A, C))
        outdated.stop()
        old_disk = shutil.copytree(outdated.folder, trio.lab.path("old-disk"), ignore=shutil.ignore_patterns("*.sock", "*.log"))
        trio.management.cut(C)
        outdated.restart()
        first.wait_cluster(lambda cluster: cluster.get("leader") in (A, B))
        first.apply(trio.site.replace("web", "blue"), "--prune")
        report.check("the new tenant works between the hosts that know of it", _joined(trio, A, B))
        _apart(report, trio, "while it has no management")
        named = wait_until(lambda: ("REUSE_WAITING", f"hosts/{C}") in first.reasons(), 30, 0.2)
        report.check("status names the host and the VNI", named and f"VNI {VNI}" in first.said("status"), first.said("status"))

        first.kill()
        trio.management.cut(A)
        first.restart()
        report.check(f"{A} restarts without management, and reaches {B} again", _joined(trio, A, B))
        _apart(report, trio, "after that restart")

        trio.management.heal(A)
        trio.management.heal(C)
        report.check(f"{C} joins the new tenant when it returns, and the condition clears",
                     _joined(trio, A, C) and first.wait_reason("REUSE_WAITING", there=False), first.said("status"))

        outdated.stop()
        trio.management.cut(C)
        shutil.rmtree(outdated.path("state"))
        shutil.copytree(old_disk, outdated.folder, dirs_exist_ok=True)
        outdated.restart()
        _apart(report, trio, "after it has booted from an old disk")


def _broadcast(trio, source, target):
    return trio.exchange(frame(dst=ALL, src=next(_SOURCES)), source, target, seconds=0.3)[target]


def _joined(trio, one, other):
    return wait_until(lambda: _broadcast(trio, one, other) and _broadcast(trio, other, one), 60)


def _apart(report, trio, when):
    """Sends both ways until the drop counter proves that the tunnel has carried the old tenant's frames."""
    def refused():
        return sum(frames for (reason, _), frames in trio.gateways[A].drops().items() if reason == "vtep_unknown")

    def attempt():
        leaks.extend((_broadcast(trio, C, A), _broadcast(trio, A, C)))
        return any(leaks) or refused() >= before + 2

    before, leaks = refused(), []
    decided = wait_until(attempt, 30)
    report.check(f"no frame passes to or from {C} {when}", decided and not any(leaks), (leaks, trio.gateways[A].drops()))
