"""A VNI and a VLAN move to other bridges while one host is cut off from the log."""

import itertools
import shutil

from ..capture import Port
from ..expectations import has
from ..netns import LabError, wait_until
from .frames import frame, q
from .trio import NAMES, VNI, Trio

A, B, C = NAMES
LINK = "vlanLinks: [{gatewayBridge: gw, vid: 70, bridge: blue}]\n"
_SOURCES = (f"52:54:00:45:{number >> 8:02x}:{number & 255:02x}" for number in itertools.count())


def run(report):
    report.title("A reused VNI or VLAN does not join two tenants")
    with Trio(report) as trio:
        first, second, outdated = trio
        trio.guests["trunk"] = Port(trio.peers, "trunk")
        trio.lab.on_close(trio.guests["trunk"].close)
        report.check("the old tenant spans all hosts", _joined(trio, A, C))
        outdated.stop()
        old_disk = shutil.copytree(outdated.folder, trio.lab.path("old-disk"), ignore=shutil.ignore_patterns("*.sock", "*.log"))
        trio.management.cut(C)
        outdated.restart()
        first.wait_cluster(lambda cluster: cluster.get("leader") in (A, B))
        _apply(first, trio.site.replace("web", "blue") + LINK, "--prune")
        report.check("the new tenant works between the hosts that know of it", _joined(trio, A, B))
        _apart(report, trio, C, A, f"while {C} has no management")
        report.eventually("status names the host and the VNI", first.conditions,
                          lambda seen: has("REUSE_WAITING", f"hosts/{C}")(seen) and has("REUSE_WAITING", f"VNI {VNI}")(seen))

        first.kill()
        trio.management.cut(A)
        first.restart()
        report.check(f"{A} restarts without management, and reaches {B} again", _joined(trio, A, B))
        _apart(report, trio, C, A, "after that restart")

        trio.management.heal(C)
        report.check(f"{C} joins the new tenant when it returns, which {A} learns from BFD alone",
                     _joined(trio, A, C) and first.wait_reason("REUSE_WAITING", there=False), first.said("status"))

        report.check(f"{A} forwards the VLAN without management", _joined(trio, "trunk", B))
        second.wait_cluster(lambda cluster: cluster.get("leader") in (B, C))
        _apply(second, "bridges: [{name: green, vni: 7}]\n" + LINK.replace("blue", "green"))
        _apart(report, trio, "trunk", B, f"after the VLAN has moved, unknown to {A}")
        trio.management.heal(A)
        report.check(f"{A} is back in the old bridge when it returns", _joined(trio, A, B))

        outdated.stop()
        trio.management.cut(C)
        shutil.rmtree(outdated.path("state"))
        shutil.copytree(old_disk, outdated.folder, dirs_exist_ok=True)
        outdated.restart()
        _apart(report, trio, C, A, f"after {C} has booted from an old disk")


def _apply(gateway, document, *options):
    """Returns once this host runs the change. `Gateway.apply` may wait for the host that is cut off, too."""
    answers = []

    def runs():
        answers.append(gateway.cli("apply", "-f", "-", *options, text=document, check=False))
        return answers[-1].returncode == 0
    if not wait_until(runs, 60, 0.2):
        raise LabError(f"`sluice apply` on {gateway.name}: {answers[-1].stderr}")


def _broadcast(trio, source, target):
    """Whether a broadcast arrives, with or without a tag."""
    sent = frame(*([q(70)] if source == "trunk" else []), src=next(_SOURCES))
    recorder = trio.guests[target].recorder
    mark = recorder.mark()
    trio.guests[source].send(sent)
    return wait_until(lambda: any(seen.raw[:12] == sent[:12] for seen in recorder.since(mark)), 0.3)


def _joined(trio, one, other):
    return wait_until(lambda: _broadcast(trio, one, other) and _broadcast(trio, other, one), 60)


def _apart(report, trio, old, new, when):
    """Sends both ways until the drop counter proves that the tunnel has carried the old tenant's frames."""
    def refused():
        return sum(frames for (reason, _), frames in trio.gateways[new].drops().items() if reason == "vtep_unknown")

    def attempt():
        leaks.extend((_broadcast(trio, old, new), _broadcast(trio, new, old)))
        return any(leaks) or refused() >= before + 2

    before, leaks = refused(), []
    decided = wait_until(attempt, 30)
    report.check(f"no frame passes between {old} and {new} {when}", decided and not any(leaks),
                 (leaks, trio.gateways[new].drops()))
