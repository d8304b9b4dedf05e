"""Dry runs, commit-confirmed and repeated request ids, for the commands that change single objects in a cluster."""

import shlex
import subprocess

from ..gateway import Gateway
from ..netns import PATIENCE, wait_until
from ..report import Report
from .trio import Trio

_SAVED = (0, 7)  # exit codes of a committed change, which a slow worker may not run yet


def _run(gateway: Gateway, line: str) -> "subprocess.CompletedProcess[str]":
    done: subprocess.CompletedProcess[str] = gateway.cli(*shlex.split(line), check=False)
    return done


def _plan_says(report: Report, claim: str, gateway: Gateway, line: str, words: str) -> None:
    """Repeats a dry run, because a stalled host counts as unchecked."""
    report.eventually(claim, lambda: _run(gateway, f"{line} --dry-run"),
                      lambda done: done.returncode == 0 and words in " ".join(done.stdout.split()))


def check_changes(report: Report, trio: Trio) -> None:
    gateway = trio.gateways["gw-a"]
    _plan_says(report, "a dry run on gw-a has gw-b's note on a mistyped interface", gateway,
               "set p-gw-b interface=eht1", "no interface eht1, so the port waits (checked on gw-b)")
    snapshot = trio.lab.path("net.snapshot")
    gateway.cli("cluster", "snapshot", snapshot)
    create = "create vlans 300-301 vni={vid+5000} labels.net=x --request-id net-1"
    revision = _repeat(report, gateway, create)
    _repeat(report, gateway, "set vlans -l net vni={vid+6000} --confirm 1h --request-id net-2")
    undone = _run(gateway, "rollback")
    report.check("`rollback` undoes the unconfirmed `set`", "vni 6300 -> 5300" in undone.stdout, undone)
    _run(gateway, "set bridges/vlan300 description=kept --confirm 1h")
    confirmed = _run(gateway, "confirm")
    report.check("`confirm` ends a trial", confirmed.returncode in _SAVED, confirmed)
    _plan_says(report, "a restore lists what it would change", gateway, f"cluster restore {snapshot}", "- vlanLinks/gw/301")
    _repeat(report, gateway, "delete vlans 300-301 --request-id net-3")
    other = _run(gateway, create.replace("301", "302"))
    report.check("another command cannot use the same id", "REQUEST_ID_REUSED" in other.stderr, other)
    exported, listed = _run(gateway, f"export --revision {revision}"), _run(gateway, f"history {revision}")
    report.check("the revision that created the deleted VLANs can be exported and shown",
                 "vni: 5301" in exported.stdout and "+ bridges/vlan301" in listed.stdout, (exported, listed))


def _repeat(report: Report, gateway: Gateway, line: str) -> str:
    """Runs a change twice, and returns its revision."""
    first = _run(gateway, line)
    if first.returncode != 0:  # a stall has cost the leader, or a worker is late
        wait_until(lambda: _run(gateway, line).returncode == 0, PATIENCE, 0.2)
    second = _run(gateway, line)
    report.check(f"`sluice {line}` repeated says that it is already applied",
                 second.returncode in _SAVED and "already" not in first.stdout and "already applied" in second.stdout,
                 (first, second))
    return second.stdout.partition("already applied   revision ")[2].partition(" ")[0]


def check_dead_host(report: Report, gateway: Gateway, dead: str) -> None:
    _plan_says(report, "a dead host is called unchecked, and does not block a dry run", gateway,
               f"set accessPorts/p-{dead} interface=eht1", f"unchecked on {dead}: it does not answer")
