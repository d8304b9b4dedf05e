"""VLANs from a table, plans that say what happens to traffic, the questions on a terminal, and the ways back."""

import os
import shlex
import uuid
from pathlib import Path

from ..capture import Port
from ..netns import PATIENCE, LabError, wait_until
from ..report import Report
from ..terminal import Terminal
from .frames import frame, q
from .trio import SLOW_BFD, Trio

_SHEET = "VLANs of hall 1\r\n\r\nVLAN ID;Name;VNI;Description;Tenant\r\n30;Guest WiFi;1030;=1+1;x\r\n31;voice;1031;Büro;y\r\n"
_EXPORT = "\ufeffvid,name,vni,description\n30,Guest WiFi,1030,'=1+1\n31,voice,1031,Büro\n"
_NETBOX = '{"count": 1, "next": null, "results": [{"id": 1, "vid": 30, "name": "Guest WiFi"}]}'
_STALLED = (6, 7)  # exit codes: no leader, or no answer in time


class _Operator:
    """Works on gw-c, which has no trunk, so that all facts about traffic come from other hosts."""

    def __init__(self, report: Report, trio: Trio) -> None:
        self.report, self.trio, self.gateway = report, trio, trio.gateways["gw-c"]

    def run(self, line: str, text: str = "") -> str:
        """All that a command prints. It is repeated while the cluster stalls."""
        said = []

        def is_answered() -> bool:
            done = self.gateway.cli(*shlex.split(line), text=text, check=False)
            said.append(done.stdout + done.stderr)
            return done.returncode not in _STALLED
        if not wait_until(is_answered, PATIENCE, 0.2):
            raise LabError(f"`sluice {line}`: {said[-1]}")
        return "".join(said)

    def change(self, line: str, words: str = "applied", text: str = "") -> str:
        said = self.run(f"{line} --request-id {uuid.uuid4()}", text)
        self.report.check(f"`sluice {line}` says: {words}", words in said, said)
        return said

    def plan(self, line: str, *effects: str) -> None:
        def traffic() -> list[str]:
            return [rest.splitlines()[0] for rest in self.run(f"{line} --dry-run").split("traffic: ")[1:]]
        self.report.eventually(f"`sluice {line}` {effects[0]}", traffic, lambda found: found == list(effects))

    def ask(self, line: str, words: str) -> Terminal:
        """Runs a command on a terminal, up to its question."""
        command = [os.environ["SLUICE"], "--endpoints", f"unix:{self.gateway.socket}", "--timeout", "40s", *line.split()]
        terminal = Terminal(self.trio.lab, self.trio.peers, command, os.environ)
        said = terminal.read_until(r"\[y/N\] ")
        self.report.check(f"on a terminal, `sluice {line}` asks: {words}", words in said, said)
        return terminal

    def decline(self, line: str, words: str) -> None:
        site, terminal = self.run("export"), self.ask(line, words)
        terminal.type("\n")
        self.report.check("and without a yes changes nothing",
                          terminal.process.wait(PATIENCE) == 2 and self.run("export") == site)

    def has(self, claim: str, *vids: int) -> None:
        self.report.eventually(claim, lambda: [vlan["vid"] for vlan in self.gateway.json("get", "vlans")["vlans"]],
                               lambda found: found == list(vids))


def run(report: Report) -> None:
    with Trio(report, bfd=SLOW_BFD) as trio:
        me = _Operator(report, trio)
        for topic in (_tables, _ways_back, _plans):
            report.title(topic.__doc__)
            topic(me)


def _tables(me: _Operator) -> None:
    """VLANs from a table"""
    me.change("apply -f -", "sluice create vlans -f", _SHEET)
    me.change("create vlans -f -", "row 5", _SHEET.replace("31;v", "3l;v"))
    me.has("a table with a mistake creates nothing")
    me.change("create vlans -f - --owner ipam", "+ bridges/Guest-WiFi", _SHEET)
    exported = me.run("get vlans -o csv")
    me.report.check("the export has what was read, and no formula", exported == _EXPORT, exported)
    me.change("create vlans -f - --owner ipam --prune", "no differences", exported)
    me.change("create -f -", text="vlans: [{vid: 40}]")
    token = Path(me.trio.lab.path("ipam.token"))
    token.write_text(me.gateway.json("cluster", "token", "--api", "provisioner", "--owner", "ipam")["token"])
    files = me.trio.certificate("any", "viewer")
    wait_until(lambda: me.trio.remote("gw-c", "create", "vlans", "-f", "-", "--prune", files=files, token_file=token,
                                      text=_NETBOX).returncode not in _STALLED, PATIENCE, 0.2)
    me.has("a prune removes only VLANs of the credential's owner", 30, 40)


def _ways_back(me: _Operator) -> None:
    """Undo, rollback and restore"""
    me.change("undo", "- vlanLinks/gw/40")
    me.change("undo --owner ipam", "+ vlanLinks/gw/31")
    me.has("each owner undoes its own last change", 30, 31)
    revision, snapshot = me.run("history --limit 1 -o name").strip(), me.trio.lab.path("snapshot")
    me.run(f"cluster snapshot {snapshot}")
    me.change("create bridge web", "exists already")  # a refusal leaves a gap between revisions
    said = me.change("apply -f -", "adds 30 vlanLinks", "vlans: [{vid: 100-129, vni: '{vid+10000}'}]")
    me.report.check("and does not list them", "+ vlanLinks" not in said, said)
    me.change(f"rollback {int(revision) + 1}", f"use {revision}")
    for line in (f"rollback {revision}", f"cluster restore {snapshot}", "undo"):
        me.decline(line, "removes 60 objects")
        me.run(f"{line} --confirm 1h")
        me.has("with --confirm it is in force", 30, 31)
        me.change("rollback", "adds 30 vlanLinks")
        me.change("undo", "already rolled back")
        me.change("delete vlans 100-129")
        me.change("undo", "adds 30 bridges")
    me.change("set vlans 30 description=new --owner ipam")
    revision = me.run("history --limit 1 -o name").strip()
    me.change("undo", f"`sluice undo --owner ipam {revision}`")
    me.change(f"undo --owner ipam {revision}", 'description "new" ->')
    me.change("set vlans 30 description=newer --owner ipam")
    me.change("delete vlans 31,100-129 --force")
    said = me.run(f"cluster restore {snapshot}")
    me.report.check("a restore over an owner's object offers only --force", "--force" in said and "--owner" not in said, said)


def _plans(me: _Operator) -> None:
    """What a change does to traffic"""
    trio, vlan = me.trio, "VLAN 30 of gw"
    switch = Port(trio.peers, "trunk")
    trio.lab.on_close(switch.close)

    def is_learned() -> bool:
        switch.send(frame(q(30)))
        return bool(trio.gateways["gw-a"].json("fdb", "show", "--vid", "30")["macs"])
    wait_until(is_learned, PATIENCE, 0.2)
    me.plan("set t1 allowed=99", f"stops {vlan} (1 MAC active)")
    me.plan("set t1 interface=eht1", f"stops {vlan} (1 MAC active)")
    me.decline("set t1 allowed=99", f"This stops {vlan}")
    me.decline("cluster forward-alone", "Are the other gateways off?")
    terminal = me.ask("delete trunks/t1", f"This stops {vlan}")
    me.change("delete accessPorts/p-gw-b")
    terminal.type("y\n")
    me.report.check("a yes does not hold for a site that has changed meanwhile",
                    terminal.process.wait(PATIENCE) != 0 and "trunks/t1" in me.run("get trunks -o name"))
    me.change("create trunk t2 gatewayBridge=gw host=gw-b interface=guest")

    def plans() -> str:
        return me.run("delete trunks/t1 --dry-run") + me.run("delete trunks/t2 --dry-run")
    me.report.eventually("without either of two trunks the VLAN loses its backup, and without one of them it moves", plans,
                         lambda said: [said.count(f"{verb} {vlan}") for verb in ("leaves", "moves", "stops")] == [2, 1, 0])
    me.ask("delete vlans 30 --force", f"This stops {vlan}").type("y\n")
    me.has("a yes makes the change")
