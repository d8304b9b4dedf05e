"""A rolling upgrade from an earlier release to this tree, under numbered streams and continuous writes.

SLUICE_OLD_RELEASE names the folder with its binaries; `./scripts/soak upgrade` builds them.
"""

import contextlib
import json
import os
import socket
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import cast
from unittest import mock

from .. import netns
from ..netns import LabError, wait_until
from ..parts import Part, Tier
from ..report import Report
from ..tally import Tally
from ..witness import Witness
from ..writer import Writer, missing
from .pair import COMPUTE, GATEWAYS, WITNESS, Pair

PART = Part(command="soak upgrade", tier=Tier.LONG)
_PATIENCE = 180.0  # seconds for anything that should happen
_CONFLICT = 4  # exit code of UPGRADE_REQUIRED
_ANSWERED = (0, 12)  # exit codes of a complete result, without and with warnings

_SILENCE_SECONDS = 4.0  # longer than a lease and than the hold time of a claim
_ETH_P_ALL = socket.htons(3)


@dataclass(frozen=True)
class Formats:
    """The newest formats of a release, as in docs/operate/upgrade.md. Store and snapshots have the log's version."""

    log: int
    heartbeat: int
    claims: int | None


_FORMATS = {"0.1.0": Formats(log=1, heartbeat=2, claims=None), "0.2.0": Formats(log=2, heartbeat=3, claims=None),
            "0.3.0": Formats(log=3, heartbeat=3, claims=1), "0.4.0": Formats(log=4, heartbeat=3, claims=1),
            "0.5.0": Formats(log=5, heartbeat=3, claims=1), "0.6.0": Formats(log=6, heartbeat=3, claims=1)}
# Changes that need a log version.
_FEATURES = {
    2: {"slower fail-over timers": {"failover": {"heartbeatInterval": "100ms", "multiplier": 10}},
        "a description": {"bridges": [{"name": "described", "description": "made after the upgrade"}]}},
    3: {"fail-over without a witness": {"gatewayBridges": [{"name": "gw", "mode": "lease", "failoverWithoutWitness": True}]}},
    4: {"a source guard": {
        "bridges": [{"name": "guarded"}],
        "accessPorts": [{"name": "guarded", "bridge": "guarded", "host": COMPUTE, "interface": "guarded",
                         "sourceGuard": ["192.0.2.1"]}]}},
    5: {"a tunnel with a range of VNIs": {
        "tunnelZones": [{"name": "ranged", "kind": "vxlan"}],
        "tunnels": [{"name": "ranged", "zone": "ranged", "remote": "203.0.113.77", "vnis": "900-999"}]}},
    6: {"a tunnel that is down": {
        "tunnelZones": [{"name": "resting", "kind": "vxlan"}],
        "tunnels": [{"name": "resting", "zone": "resting", "remote": "203.0.113.78", "admin": "down"}]}},
}
# Heartbeat format 2 can name 64 gateway bridges that a host cannot use. These trunks have no interface.
_SPARE = [f"spare-{number}" for number in range(65)]
_NEEDS_HEARTBEAT_3 = {
    "gatewayBridges": [{"name": name, "mode": "lease"} for name in _SPARE],
    "trunks": [{"name": f"{name}-{host}", "gatewayBridge": name, "host": host, "interface": name}
               for name in _SPARE for host in GATEWAYS]}


@dataclass(frozen=True)
class Release:
    """The three programs of one release."""

    daemon: str
    cli: str
    witness: str

    def number(self) -> str:
        return str(netns.run(self.cli, "--version").stdout.split()[-1])

    def formats(self) -> Formats:
        return _FORMATS[self.number().partition("-")[0]]

    def log_version(self) -> int:
        return self.formats().log

    @contextlib.contextmanager
    def installed(self) -> Iterator[None]:
        """The lab starts these programs meanwhile."""
        with mock.patch.dict(os.environ, SLUICED=self.daemon, SLUICE=self.cli, SLUICE_WITNESS=self.witness):
            yield

    def ask(self, socket: str, *arguments: str, text: str | None = None) -> "subprocess.CompletedProcess[str]":
        """Runs this release's CLI."""
        done: subprocess.CompletedProcess[str] = netns.run(
            self.cli, "--endpoints", f"unix:{socket}", *arguments, "--timeout", "60s",
            input=text, check=False, timeout=_PATIENCE)
        return done


def _features(above: int, up_to: int) -> list[tuple[int, str, object]]:
    """Log version, name and document of the features in a range of versions."""
    return [(version, *feature) for version in range(above + 1, up_to + 1) for feature in _FEATURES[version].items()]


class DefaultTimers(Pair):
    """Release 0.1.0 has no other timers."""

    TIMERS = None


class Upgrade:
    """A cluster that the old release has formed, with traffic and writes running."""

    def __init__(self, report: Report, pair: Pair, old: Release, new: Release) -> None:
        self.report, self.pair, self.old, self.new = report, pair, old, new
        with old.installed():
            pair.form()
            # The old cluster uses all that it can, so that the new release has to read it.
            for _, _, document in _features(1, old.log_version()):
                pair.gateways[GATEWAYS[0]].apply(json.dumps(document))
            if old.formats().heartbeat >= 3:
                pair.gateways[GATEWAYS[0]].apply(json.dumps(_NEEDS_HEARTBEAT_3))
        pair.watch()
        # Taken from the pair, whose `settle` would demand seconds without a single lost frame.
        self.streams, pair.streams = cast(Tally, pair.streams), None
        self.running = dict.fromkeys([*pair.gateways, WITNESS], old)
        self.writer = Writer(pair.gateways.values(), [old.cli, new.cli], interval=0.2, timeout=60)
        self.features = _features(old.log_version(), new.log_version())
        pair.lab.on_close(self.writer.stop)

    def replace(self, name: str, release: Release) -> None:
        """Moves one member to a release, as docs/operate/upgrade.md says."""
        self.report.title(f"{name} goes to {release.number()}")
        undrain = None
        if name in GATEWAYS:
            self.wait_redundant()
            undrain = self.pair.drain(name)
        self.stop(name)
        self.start(name, release)
        if undrain:
            undrain()
        self.check_healthy()

    def wait_redundant(self) -> None:
        if not wait_until(self.pair.is_redundant, _PATIENCE, 0.2):
            raise LabError("the gateways cannot take over from each other")

    def stop(self, name: str) -> None:
        if name == WITNESS:
            process = cast("subprocess.Popen[bytes]", self.pair.witness.process)
            process.terminate()
            process.wait(_PATIENCE)
        else:
            self.pair.gateways[name].stop(_PATIENCE)

    def start(self, name: str, release: Release) -> None:
        self.running[name] = release
        with release.installed():
            if name == WITNESS:
                self.pair.witness.start()
            else:
                self.pair.gateways[name].restart(seconds=_PATIENCE)

    def check_healthy(self) -> None:
        report, asked = self.report, self.pair.gateways[GATEWAYS[1]]
        expected = {name: release.number() for name, release in self.running.items()}

        def releases() -> dict[str, str]:
            members = asked.cluster().get("members", [])
            return {member["name"]: member["version"] for member in members if member["reachable"]}
        report.check("`cluster status` shows the release of each member",
                     wait_until(lambda: releases() == expected, _PATIENCE, 0.2), releases())
        report.check("traffic flows", self.streams.wait_flow(0.2, _PATIENCE, self.streams.mark()))
        before = len(self.writer.acknowledged)
        report.check("writes are acknowledged", wait_until(lambda: len(self.writer.acknowledged) > before + 5, _PATIENCE))
        with self.writer.paused:
            self.pair.settle()
            # It also fails while an entry is still on its way; different states never become equal.
            agree = wait_until(lambda: asked.cli("cluster", "hash", check=False).returncode == 0, _PATIENCE, 0.5)
            report.check("all members have the same state hash", agree, asked.said("cluster", "hash"))
        complaints = {name: found for name, host in self.pair.gateways.items()
                      if (found := [reason for reason, _ in host.reasons() if reason.startswith(("SITE_", "STORE_"))])}
        report.check("every host accepts its site file and its store", not complaints, complaints)

    def apply(self, asked: str, document: object) -> "subprocess.CompletedProcess[str]":
        """`apply` fails if the site changes between its plan and its commit, so the writer waits."""
        socket = self.pair.gateways[asked].socket
        with self.writer.paused:
            newest = self.writer.acknowledged[-1]
            wait_until(lambda: self.new.ask(socket, "get", "bridge", newest).returncode == 0, _PATIENCE, 0.1)
            return self.new.ask(socket, "apply", "-f", "-", text=json.dumps(document))

    def check_refused(self, asked: str, *obstacles: str) -> None:
        """Each feature that the old release lacks is refused, and exactly these members are named."""
        for version, feature, document in self.features:
            done = self.apply(asked, document)
            remedy = done.stderr.partition(f"needs log version {version}")[2]
            named = {name for name in self.running if name in remedy}
            self.report.check(f"{feature}: refused because of {', '.join(obstacles)}",
                              done.returncode == _CONFLICT and named == set(obstacles), done)
        self.check_log_version(asked, self.old.log_version())

    def check_log_version(self, asked: str, expected: int) -> None:
        found = self.pair.gateways[asked].cluster().get("logVersion")
        self.report.check(f"log version {expected} is in use", found == expected, found)

    def check_old_programs(self) -> None:
        """What the new daemon says and writes, as the old CLI reads it."""
        host = self.pair.gateways[GATEWAYS[0]]
        for command in (["status"], ["cluster", "status"], ["get", "bridges"], ["export"], ["history"], ["ports"]):
            done = self.old.ask(host.socket, *command)
            self.report.check(f"the old `sluice {' '.join(command)}` works against the new daemon",
                              done.returncode in _ANSWERED and done.stdout and not done.stderr, done)
        newest = self.writer.acknowledged[-1]
        is_written = wait_until(lambda: newest in Path(host.site_file).read_text(encoding="utf-8"), _PATIENCE)
        done = netns.run(self.old.cli, "check", "-f", host.site_file, check=False)
        self.report.check("the old release reads the site file that the new one wrote",
                          is_written and done.returncode in _ANSWERED and " is valid: " in done.stdout, done)

    def check_other_hosts(self, new: str, old: str) -> None:
        """Release 0.1.0 neither relays nor is taken for the host that was asked for. Later ones relay."""
        for through, host in ((new, old), (old, new)):
            done = self.new.ask(self.pair.gateways[through].socket, "status", "--host", host)
            if self.old.log_version() > 1:
                self.report.check(f"`status --host {host}` on {through} is answered",
                                  done.returncode in _ANSWERED and host in done.stdout, done)
                continue
            self.report.check(f"`status --host {host}` on {through} says that the old release is in the way",
                              done.returncode == _CONFLICT and "release 0.1.0" in done.stderr and not done.stdout, done)

    def check_heartbeats(self) -> None:
        """Each gateway sends the newest format that the old release reads."""
        version = self.old.formats().heartbeat
        for name in GATEWAYS:
            host = self.pair.gateways[name]
            with netns.inside(host.namespace), socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, _ETH_P_ALL) as tap:
                tap.settimeout(_PATIENCE)

                def is_sent(source: bytes = socket.inet_aton(host.address)) -> bool:
                    packet = tap.recv(2048)
                    return packet[12:16] == source and packet[28:33] == b"SLRF" + bytes([version])
                self.report.check(f"{name} sends heartbeats of format {version}", wait_until(is_sent, _PATIENCE, 0))

    def check_snapshots(self, saver: str, reader: str) -> None:
        file = self.pair.lab.path(f"{saver}.snapshot")
        with self.writer.paused:
            saved = self.running[saver].ask(self.pair.gateways[saver].socket, "cluster", "snapshot", file)
            read = self.running[reader].ask(self.pair.gateways[reader].socket, "cluster", "restore", file)
        self.report.check(f"{reader} restores a snapshot of {saver}", saved.returncode == read.returncode == 0, (saved, read))

    def check_takeovers(self, failing: str, other: str) -> None:
        """By lease after a crash. Without a majority, only claims can keep the VLAN up."""
        self.report.title(f"{other} on {self.running[other].number()} takes over from {failing}")
        self.forward_on(failing, other)
        self.pair.gateways[failing].kill()
        self.check_traffic("after a crash")
        self.start(failing, self.running[failing])
        if self.old.formats().claims:
            self.forward_on(failing, other)
            self.stop(WITNESS)
            self.stop(failing)
            time.sleep(_SILENCE_SECONDS)
            self.check_traffic("after an orderly stop while the witness is down")
            for name in (WITNESS, failing):
                self.start(name, self.running[name])
        self.check_healthy()

    def forward_on(self, name: str, other: str) -> None:
        self.wait_redundant()
        self.pair.drain(other)()
        self.wait_redundant()
        if self.pair.holder(_PATIENCE) != name:
            raise LabError(f"{name} does not keep the VLAN after a drain of {other}")

    def check_traffic(self, when: str) -> None:
        self.report.check(f"traffic flows {when}", self.streams.wait_flow(0.2, _PATIENCE, self.streams.mark()))

    def use_features(self) -> None:
        for version, feature, document in self.features:
            done = self.apply(GATEWAYS[0], document)
            self.report.check(f"{feature}: accepted", done.returncode == 0, done)
            self.check_log_version(GATEWAYS[0], version)
        self.check_healthy()

    def check_no_newer_log_version(self) -> None:
        """Fails once this tree has a log version that `_FORMATS` and `_FEATURES` lack."""
        supported = {member.get("supportedLogVersion") for member in self.pair.gateways[GATEWAYS[0]].cluster()["members"]}
        self.report.check("they support no newer log version, so any of them can go back",
                          supported == {self.old.log_version()}, supported)

    def check_old_cannot_join(self) -> None:
        host = self.pair.gateways[GATEWAYS[0]]
        with self.old.installed():
            done = Witness(self.pair.lab, self.pair.management, "w-2", 10).join(host.token("witness"))
        members = {member["name"] for member in host.cluster()["members"]}
        self.report.check("the old release cannot join any more, and is told why",
                          done.returncode != 0 and f"log version {self.new.log_version()}" in done.stderr
                          and members == set(self.running), done)

    def check_old_cannot_return(self) -> None:
        self.report.title(f"{WITNESS} goes back too late")
        self.stop(WITNESS)
        self.start(WITNESS, self.old)

        def said() -> str:
            return self.old.ask(self.pair.witness.socket, "cluster", "status").stdout
        self.report.check("the old release refuses the store, and says why",
                          wait_until(lambda: "use the newer program" in said(), _PATIENCE, 0.2), said())
        self.replace(WITNESS, self.new)

    def check_totals(self) -> None:
        self.report.title("Over the whole run")
        self.writer.stop()
        self.streams.stop()
        self.pair.settle()
        written = set(self.writer.acknowledged)
        for name, host in self.pair.gateways.items():
            lost = missing(host, written)
            self.report.check(f"{name} has all {len(written)} acknowledged writes", not lost, lost)
        for way in self.streams.ways:
            outcome = self.streams.outcome(way, 0, self.streams.mark())
            self.report.check(f"no frame twice, {way}: {outcome}", outcome.once and outcome.lost < outcome.sent)


def run(report: Report) -> None:
    folder = os.environ.get("SLUICE_OLD_RELEASE")
    if not folder:
        raise LabError("SLUICE_OLD_RELEASE is not set: run ./scripts/soak upgrade")
    old = Release(f"{folder}/sluiced", f"{folder}/sluice", f"{folder}/sluice-witness")
    new = Release(os.environ["SLUICED"], os.environ["SLUICE"], os.environ["SLUICE_WITNESS"])
    if old.number() == new.number():
        raise LabError(f"both sets of binaries are release {old.number()}")
    report.title(f"A rolling upgrade from release {old.number()}")
    first, second = GATEWAYS
    with (DefaultTimers if old.log_version() == 1 else Pair)(report) as pair:
        upgrade = Upgrade(report, pair, old, new)
        upgrade.check_healthy()

        upgrade.replace(second, new)
        upgrade.check_other_hosts(second, first)
        upgrade.check_heartbeats()
        for one, other in ((first, second), (second, first)):
            upgrade.check_snapshots(one, other)
        for one, other in ((first, second), (second, first)):
            upgrade.check_takeovers(one, other)
        pair.gateways[second].cli("cluster", "transfer-leader", first)
        upgrade.check_refused(second, first, WITNESS, COMPUTE)
        upgrade.replace(WITNESS, new)
        upgrade.replace(first, new)
        upgrade.check_refused(first, COMPUTE)
        upgrade.replace(COMPUTE, new)
        upgrade.check_old_programs()

        upgrade.replace(first, old)
        upgrade.check_refused(second, first)
        upgrade.replace(first, new)

        report.title("A member that is down may have any release")
        upgrade.stop(COMPUTE)
        upgrade.check_refused(first, COMPUTE)
        upgrade.start(COMPUTE, new)
        upgrade.check_healthy()

        report.title("All members run the new release")
        if upgrade.features:
            upgrade.use_features()
            upgrade.check_old_cannot_join()
            upgrade.check_old_cannot_return()
        else:
            upgrade.check_no_newer_log_version()
            upgrade.replace(WITNESS, old)
            upgrade.replace(WITNESS, new)
        upgrade.check_totals()
