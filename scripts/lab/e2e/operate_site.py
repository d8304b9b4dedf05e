"""The whole site from any member: other hosts' state, one finding for each cause, and the cluster's health.

Two gateways, a compute host and a witness. An underlay cable is pulled, both trunks, and members are killed.
"""

import json
import os
import re
import subprocess
from pathlib import Path
from typing import Any

from .. import netns
from ..management import API
from ..netns import wait_until
from ..parts import Part, Tier
from ..report import Report
from . import object_state
from .pair import COMPUTE, GATEWAYS, WITNESS, Pair

PART = Part(command="soak operate", tier=Tier.LONG)
_PATIENCE = 40.0  # seconds for anything that should happen
_FIRST, _SECOND = GATEWAYS
_HOSTS = sorted((*GATEWAYS, COMPUTE))
_NOT_FOUND, _INVALID, _UNAVAILABLE, _PROBLEMS = 3, 5, 6, 12  # exit codes
_MAC = "52:54:00:00:00:42"

Done = subprocess.CompletedProcess[str]


class Site:
    """The cluster, as an operator sees it from any member."""

    def __init__(self, report: Report, pair: Pair) -> None:
        self.report = report
        self.pair = pair

    def ask(self, member: str, *arguments: str) -> Done:
        socket = self.pair.witness.socket if member == WITNESS else self.pair.gateways[member].socket
        done: Done = netns.run(os.environ["SLUICE"], "--endpoints", f"unix:{socket}", "--timeout", "30s", *arguments,
                               check=False)
        return done

    def value(self, member: str, *arguments: str) -> dict[str, Any]:
        value: dict[str, Any] = json.loads(self.ask(member, *arguments, "-o", "json").stdout or "{}")
        return value

    def show(self, member: str, *arguments: str) -> Done:
        done = self.ask(member, *arguments)
        self.report.block(f"{member}$ sluice {' '.join(arguments)}\n{done.stdout}{done.stderr}")
        return done

    def findings(self, host: str) -> dict[str, set[str]]:
        """{cause: its consequences} of the warnings and errors of a host, by their codes."""
        found: dict[str, set[str]] = {}
        for one in self.value(host, "status")["conditions"]:
            if one["severity"] != "SEVERITY_INFO":
                cause = one.get("cause", one)
                consequences = found.setdefault(f"{cause['reason']} {cause['object']}", set())
                consequences |= {one["reason"]} if "cause" in one else set()
        return found

    def check_one_finding(self, host: str, cause: str, *consequences: str) -> None:
        def is_one() -> bool:
            found = self.findings(host)
            return list(found) == [cause] and found[cause] >= set(consequences)
        self.report.eventually(f"{host} has one finding, {cause}, which explains {' and '.join(consequences)}",
                               is_one, explain=lambda: self.findings(host), seconds=_PATIENCE)

    def check_well(self) -> None:
        def is_well() -> bool:
            return all(self.ask(WITNESS, *command).returncode == 0
                       for command in (("status", "--all-hosts"), ("cluster", "status")))
        self.report.eventually("every host and the cluster are OK",
                               is_well, explain=lambda: self.ask(WITNESS, "status", "--all-hosts").stdout, seconds=_PATIENCE)


def run(report: Report) -> None:
    with Pair(report) as pair:
        _without_remote_api(Path(pair.gateways[COMPUTE].node_file))
        pair.form()
        site = Site(report, pair)
        for step in (_other_hosts, _remote_viewer, _underlay_cable, _trunk_cables, _dead_members):
            step(site)


def _without_remote_api(node_file: Path) -> None:
    """A compute host cannot issue a certificate for its API, and would warn of that. Relayed reads need none."""
    node_file.write_text(re.sub(r"\[api\]\n.*\n", "", node_file.read_text(encoding="utf-8")), encoding="utf-8")


def _other_hosts(site: Site) -> None:
    report = site.report
    report.title("Other hosts, from any member")
    site.check_well()
    for member in (_FIRST, COMPUTE, WITNESS):
        entries = site.value(member, "status", "--all-hosts").get("hosts", [])
        report.check(f"{member} shows the status of every host that forwards",
                     [entry.get("result", {}).get("host") for entry in entries] == _HOSTS, entries)
    rows = [line.split()[:2] for line in site.show(WITNESS, "ports", "--all-hosts").stdout.splitlines()]
    ports = [[name, f"p-{name}"] for name in _HOSTS] + [[name, f"t-{name}"] for name in GATEWAYS]
    report.check("the ports of all hosts are one table", rows == [["HOST", "PORT"], *sorted(ports)], rows)
    for command in (("ports",), ("ports", "--interfaces"), ("tunnels",), ("underlay",), ("drops", "--all")):
        there = site.ask(_SECOND, *command, "-o", "name")
        relayed = site.ask(COMPUTE, *command, "-o", "name", "--host", _SECOND)
        report.check(f"`{' '.join(command)} --host {_SECOND}` lists what {_SECOND} lists",
                     relayed.returncode == 0 and set(relayed.stdout.split()) == set(there.stdout.split()) != set(), relayed)
    site.ask(_FIRST, "fdb", "add", _MAC, "--bridge", "web", "--port", f"p-{COMPUTE}")
    site.pair.gateways[_FIRST].wait_programmed()
    found = site.show(WITNESS, "fdb", "show", "--all-hosts", "--mac", _MAC).stdout
    places = {line.split()[0]: line.split()[4] for line in found.splitlines()[1:]}
    report.check("a MAC is found on its port, and behind the tunnel elsewhere",
                 places == {COMPUTE: f"p-{COMPUTE}", _FIRST: f"@{COMPUTE}", _SECOND: f"@{COMPUTE}"}, found)
    site.ask(_FIRST, "fdb", "del", _MAC, "--bridge", "web")
    one = site.ask(_FIRST, "ports", f"t-{_SECOND}", "--all-hosts", "-o", "name")
    report.check("a port is found on whichever host has it", (one.returncode, one.stdout) == (0, f"trunks/t-{_SECOND}\n"), one)
    for arguments, code, words in ((("status", "--host", "gw-bb"), _NOT_FOUND, "did you mean `gw-b`"),
                                   (("ports", "--host", WITNESS), _INVALID, "is a witness"),
                                   (("drops", "--port", "none", "--all-hosts"), _NOT_FOUND, "not found on any host")):
        done = site.show(_FIRST, *arguments)
        report.check(f"`{' '.join(arguments)}` is refused", done.returncode == code and words in done.stderr, done)


def _remote_viewer(site: Site) -> None:
    first = site.pair.gateways[_FIRST]
    token, ca = Path(first.path("viewer.token")), Path(first.path("ca.crt"))
    made: dict[str, Any] = {}

    def is_made() -> bool:  # on a busy machine, an election may come between
        made.update(site.value(_FIRST, "cluster", "token", "--api", "viewer"))
        return "token" in made
    wait_until(is_made, _PATIENCE, 1)
    token.write_text(made["token"], encoding="utf-8")
    ca.write_text(site.ask(_FIRST, "cluster", "ca").stdout, encoding="utf-8")
    first.wait_api()
    done = netns.run("ip", "netns", "exec", first.namespace, os.environ["SLUICE"], "--endpoints", f"{first.address}:{API}",
                     "--ca", ca, "--token-file", token, "status", "--host", _SECOND, check=False)
    site.report.check("a remote viewer reads another host through one member", f"host {_SECOND}" in done.stdout, done)


def _underlay_cable(site: Site) -> None:
    report = site.report
    report.title("A pulled underlay cable")
    plug = site.pair.isolate(_FIRST)
    site.check_one_finding(_FIRST, "LINK_DOWN %up0", "TUNNEL_NO_ROUTE", "TUNNEL_DOWN")
    done = site.show(_SECOND, "status", "--host", _FIRST)
    report.check("it is one error, and the summary shows the underlay",
                 done.returncode == _PROBLEMS and done.stdout.count("!!") == 1 and "UNDERLAY UP" in done.stdout, done)
    report.eventually("the other end has one finding too",
                      lambda: site.findings(COMPUTE), lambda seen: len(seen) == 1, seconds=_PATIENCE)
    site.show(WITNESS, "status", "--all-hosts")
    # The witness learns of it from the gateway's next report.
    wait_until(lambda: "every tunnel of" in site.ask(WITNESS, "cluster", "status").stdout, _PATIENCE, 0.3)
    for member in (WITNESS, _FIRST):
        done = site.show(member, "cluster", "status")
        report.check(f"the cluster is not OK, and {member} names the cable",
                     done.returncode == _PROBLEMS and f"error on {_FIRST}: %up0" in done.stdout, done)
    plug()
    site.check_well()


def _trunk_cables(site: Site) -> None:
    site.report.title("Both trunk cables are pulled")
    plugs = [site.pair.unplug(name) for name in GATEWAYS]
    site.check_one_finding(_FIRST, f"LINK_DOWN trunks/t-{_FIRST}", "VLANS_WAITING")
    object_state.expect(site.pair, f"trunks/t-{_SECOND}", "LINK_DOWN")
    site.show(WITNESS, "cluster", "status")
    for plug in plugs:
        plug()
    site.check_well()


def _dead_members(site: Site) -> None:
    report = site.report
    report.title("A host dies, and then the witness")
    site.pair.cut(_SECOND)
    site.pair.kill(_SECOND)
    for command in (("status",), ("ports",), ("drops",), ("fdb", "show")):
        done = site.ask(_FIRST, *command, "--all-hosts")
        report.check(f"`{' '.join(command)} --all-hosts` shows that {_SECOND} does not answer",
                     done.returncode == _UNAVAILABLE and "no answer" in done.stdout
                     and f"{_SECOND} does not answer" in done.stderr, done)
    site.pair.witness.kill()
    site.check_one_finding(_FIRST, "NO_LEADER host", "LEASE_LOST", "MEMBER_SILENT")
    report.eventually("without a leader, the hosts that are left still answer",
                      lambda: site.ask(COMPUTE, "status", "--all-hosts"),
                      lambda done: done.returncode == _UNAVAILABLE and done.stdout.count("[LEASE_LOST]") == len(_HOSTS) - 1)
