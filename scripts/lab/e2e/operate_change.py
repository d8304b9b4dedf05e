"""Everyday changes from the command line, on a gateway whose trunk is a LAG to Open vSwitch with lldpd beside it."""

import contextlib
import http.client
import json
import os
import pathlib
import pty
import re
import shlex
import shutil
import subprocess
from typing import Any

from ..expectations import equals
from ..netns import PATIENCE, Lab, inside, wait_until
from ..parts import Part, Tier
from ..report import Report
from .aggregation import MEMBERS, SITE, VID, Network

PART = Part(packages=("lldpd",), command="soak operate", tier=Tier.LONG)
_MAC = "52:54:00:00:00:77"
_METRICS = ("127.0.0.1", 7480)
_HABIT = "accessPorts: [{name: p1, bridge: web, admin: down}]"
_KINDS = ("hosts", "bridges", "gatewayBridges", "lags", "trunks", "vlanLinks", "accessPorts", "staticMacs")


class _Operator:
    """Types commands, and checks how they end and what they say."""

    def __init__(self, report: Report, lab: Lab) -> None:
        self.report, self.lab = report, lab
        self.net = Network(lab, quiet=True)
        self.gateway = self.net.gateway
        self.environment = {**os.environ, "SLUICE_ENDPOINTS": f"unix:{self.gateway.socket}", "TMPDIR": self.gateway.folder}

    def command(self, line: str) -> list[str]:
        return [os.environ["SLUICE"], *shlex.split(line), "--timeout", "40s"]

    def run(self, line: str, text: str = "", editor: str = "false") -> subprocess.CompletedProcess[str]:
        return subprocess.run(self.command(line), input=text, capture_output=True, text=True, timeout=60, check=False,
                              env={**self.environment, "EDITOR": editor})

    def expect(self, line: str, *words: str, code: int = 0, text: str = "", editor: str = "false") -> str:
        done = self.run(line, text, editor)
        said = " ".join((done.stdout + done.stderr).split())
        claim = f"`sluice {line}` ends with {code}" + (f": {words[0]}" if words else "")
        self.report.check(claim, done.returncode == code and all(word in said for word in words), f"{done.returncode}: {said}")
        return said

    def on_terminal(self, line: str, typed: str, editor: str = "false") -> int:
        """The exit code of a command whose questions get these answers."""
        ours, theirs = pty.openpty()
        try:
            os.write(ours, typed.encode())
            return subprocess.run(self.command(line), stdin=theirs, stdout=subprocess.DEVNULL, stderr=theirs, timeout=60,
                                  check=False, env={**self.environment, "EDITOR": editor}).returncode
        finally:
            os.close(ours)
            os.close(theirs)

    def json(self, line: str) -> Any:
        return json.loads(self.run(f"{line} -o json").stdout)

    def names(self, line: str) -> list[str]:
        return self.run(f"{line} -o name").stdout.split()

    def file(self, name: str, text: str) -> str:
        pathlib.Path(self.lab.path(name)).write_text(text, encoding="utf-8")
        return str(self.lab.path(name))


def run(report: Report) -> None:
    with Lab() as lab:
        me = _Operator(report, lab)
        with pathlib.Path(me.gateway.node_file).open("a", encoding="utf-8") as node_file:
            node_file.write('[metrics]\nlisten = "{}:{}"\n'.format(*_METRICS))
        me.gateway.start(SITE)
        report.check("the trunk and the access port forward", me.gateway.wait_link_up(2, 30), me.run("status").stdout)
        for topic in (_views, _clear, _shut, _create, _ranges, _edit, _seeds, _round_trip, _static_lag, _watch):
            report.title(topic.__doc__)
            topic(me)


def _views(me: _Operator) -> None:
    """LAGs and LLDP neighbours"""
    me.net.wait_enabled(*MEMBERS.values())
    wait_until(lambda: " 2/2 " in me.run("lags").stdout, PATIENCE)
    system = re.findall(r"sys_id: (\S+)", me.net.switch.appctl("lacp/show", "bond0"))[0]
    me.expect("lags", f"bond0 trunk0 up active 2/2 1 {system}", "eth1 bundled AFGYCD", "eth2 bundled AFGYCD")
    me.expect("lags bond9", "LAG bond9 on this host does not exist", code=3)
    me.expect("lldp", "no LLDP neighbour")
    # lldpd starts once lldpcli has reached it. Debian's lldpcli runs as a user who may not enter the lab's folder.
    lldpcli = shutil.copyfile(shutil.which("lldpcli") or "lldpcli", me.lab.path("lldpcli"))
    pathlib.Path(lldpcli).chmod(0o700)
    lldpd = me.lab.spawn(me.net.switch_space, "lldpd", "-d", "-u", me.lab.path("lldpd.sock"), "-p", me.lab.path("lldpd.pid"),
                         "-L", lldpcli, "-O", "/dev/null", "-I", "b1,b2", "-m", "192.0.2.7", "-S", "a switch",
                         stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    wait_until(lambda: len(me.names("lldp")) == 2, 40, 0.2)
    me.expect("lldp", "192.0.2.7 2m", "eth1 trunk0", "eth2 trunk0")
    said = me.expect("lldp eth2 --detail", "Port description: b2", "System description: a switch", "Capabilities: ")
    me.report.check("and leaves out the other link", "eth1" not in said, said)
    me.expect("lldp eth9", "no port or interface", code=3)
    lldpd.terminate()
    me.expect("interface list", "eth1", "vm1")


def _clear(me: _Operator) -> None:
    """Clearing counters"""
    def received() -> dict[str, int]:
        rows = [*me.json("ports")["ports"], *me.json("ports --interfaces")["interfaces"]]
        counts = {row["name"]: int(row["counters"]["rxPackets"]) for row in rows}
        vlans = me.json("ports trunk0 --vlans")["ports"][0]["vlans"]
        return counts | {"vlan": sum(int(vlan["counters"]["rxPackets"]) for vlan in vlans)}

    def scraped() -> dict[str, float]:
        with inside(me.net.space), contextlib.closing(http.client.HTTPConnection(*_METRICS, timeout=PATIENCE)) as connection:
            connection.request("GET", "/metrics")
            text = connection.getresponse().read().decode()
        return {series: float(value) for series, value in re.findall(r"^(\w+_total\S*) (\S+)$", text, re.MULTILINE)}

    def ping(count: int) -> None:
        me.lab.execute(me.net.machine.namespace, "ping", "-q", "-c", str(count), "-i", "0.002", "-W", "1", me.net.server.v4,
                       check=False)

    ping(200)
    me.expect("clear counters p1 p9", "p9 of this host does not exist", code=3)
    before, accounted, exported = received(), me.gateway.accounting(), scraped()
    me.expect("clear counters p1", "cleared the counters of accessPorts/p1, interfaces/vm1 on gw-a at ")
    after = received()
    me.report.check("the port and its interface restart, and the trunk goes on",
                    max(after["accessPorts/p1"], after["vm1"]) < 100 < before["vm1"] and after["vlan"] >= before["vlan"] > 100,
                    f"{before} {after}")
    me.expect("ports", "counters cleared at", "UTC: accessPorts/p1")
    me.expect("clear counters", "cleared all counters on gw-a")
    cleared, still = received(), scraped()
    fallen = {series: value for series, value in exported.items() if still.get(series, 0) < value}
    me.report.check("no counter of /metrics goes back",
                    not fallen and any("accessPorts/p1" in series and value >= 200 for series, value in exported.items()),
                    fallen or exported)
    ping(100)
    again = received()
    me.report.check("every counter restarts, and counts again",
                    cleared["vlan"] < 100 <= again["vlan"] and cleared["trunks/trunk0"] < 100 <= again["trunks/trunk0"],
                    f"{cleared} {again}")
    total = me.gateway.accounting()
    me.report.check("the accounting goes on", total["received"] > accounted["received"] and total["difference"] == 0, total)
    me.run("set accessPorts/p1 admin=down")
    ping(3)
    me.run("set accessPorts/p1 admin=up")
    me.expect("drops admin_down --port p1", "admin_down config accessPorts/p1")
    me.run("clear counters")
    me.expect("drops admin_down", "no frame was dropped", "cleared at")


def _shut(me: _Operator) -> None:
    """Shutting a port"""
    me.expect("set accessPorts/p1 admin=down", "admin up -> down")
    me.expect("ports p1", "p1 access admin-down web vm1")
    me.report.check("it passes nothing", not me.net.machine.reaches(me.net.server, wait=1))
    me.run("set accessPorts/p1 admin=up")
    me.report.eventually("and passes frames once it is up", lambda: me.net.machine.reaches(me.net.server))
    habit = me.file("habit.yaml", _HABIT)
    code = me.on_terminal(f"apply -f {habit}", "n\n")
    me.report.check("on a terminal, a partial document unbinds no port without consent",
                    code == 2 and me.json("get accessPorts/p1")["accessPort"]["interface"] == "vm1", code)
    me.expect("apply -f -", "accessPorts/p1: host gw-a -> none, interface vm1 -> none",
              "sluice set accessPorts/p1 admin=down", text=_HABIT)
    me.expect("set accessPorts/p1 host=gw-a interface=vm1 admin=null", "admin down -> up")
    me.expect("set accessPorts/p1 host=null interface=null --dry-run", "interface vm1 -> none")
    me.expect("set trunks/trunk0 host=gw-a interface=eth9 lag=none", "`lag=`", code=5)
    me.expect("set accessPorts/p1 host=none interface=none", "`host= interface=`", code=5)
    me.expect(f"set trunks/trunk0 allowed={VID} allowed+=20-30", "applied")
    me.expect("set trunks/trunk0 allowed-=25", "20-24", "26-30")
    me.run("set trunks/trunk0 allowed=")


def _create(me: _Operator) -> None:
    """Creating, selecting and deleting"""
    me.expect("create bridge db vni=7 labels.env=test", "+ bridges/db")
    me.expect("create bridges/db", "nothing was created", code=4)
    me.expect("create accessPorts/p2 bridge=none", "bridges/none", code=5)
    document = "bridges: [{name: a, labels: {env: prod}}]\naccessPorts: [{name: pa, bridge: a, labels: {env: prod}}]"
    me.expect("create -f -", "+ bridges/a", "+ accessPorts/pa", text=document)
    found = [me.names(f"get bridges -l '{selector}'") for selector in ("env=test", "env in (test,prod)", "!env")]
    me.report.check("selectors pick by label", found == [["bridges/db"], ["bridges/a", "bridges/db"], ["bridges/web"]], found)
    me.expect("delete all -l ''", "blank", code=2)
    me.expect("delete all -l env=dev", "no object matches")
    me.expect("delete all -l env=prod --dry-run", "- bridges/a", "- accessPorts/pa", "nothing was changed")
    me.expect("delete -f -", "- bridges/a", "- accessPorts/pa", text=document)
    me.expect("delete -f -", "does not exist", code=3, text=document)
    me.expect("delete bridges -l env", "- bridges/db")


def _ranges(me: _Operator) -> None:
    """VLAN ranges"""
    site = me.run("export").stdout
    me.expect(f"create vlans 2-{VID}", f"vlanLinks/gw/{VID}", code=4)
    me.report.check("a range with one VLAN that exists creates nothing", me.run("export").stdout == site)
    made = me.json("create vlans 100-199 vni={vid+10000} labels.tenant=blue")
    me.report.check("a range is one revision", len(made["differences"]) == 200, made)
    me.expect(f"get vlans {VID},150", f"{VID} gw web - active trunk0 trunk0 p1", "150 gw vlan150 10150 active trunk0 trunk0 -")
    me.expect("get vlans 300", "has no link", code=3)
    me.expect("delete vlans 190-209", "no link for VLAN 200-209", code=3)
    code = me.on_terminal("delete vlans 100-199", "n\n")
    me.report.check("on a terminal, a large deletion needs consent", code == 2 and len(me.names("get vlans")) == 101, code)
    me.expect("delete vlanLinks/gw/100-109", "- vlanLinks/gw/109")
    me.expect("create vlanLinks/gw/100-109 bridge=vlan{vid}", "+ vlanLinks/gw/109 bridge vlan109")
    me.expect(f"delete vlans {VID} --dry-run", "bridges/web stays")
    me.expect("delete vlans 100-199", "removes 100 bridges")
    me.report.check("deleting the range restores the site", me.run("export").stdout == site, me.run("export").stdout)


def _edit(me: _Operator) -> None:
    """Editing"""
    def kept() -> list[pathlib.Path]:
        return list(pathlib.Path(me.gateway.folder).glob("sluice-edit-*"))

    def refused(editor: str, typed: str, *words: str, code: int) -> None:
        me.expect("edit bridges/web", *words, "your edit is kept in", code=code, editor=editor)
        texts = [path.read_text() for path in kept()]
        me.report.check("and what was typed is in that file", len(texts) == 1 and typed in texts[0], texts)
        for path in kept():
            path.unlink()

    me.expect("edit bridges/web", "nothing was changed", editor="true")
    me.expect("edit bridges/web", "the editor `false` failed", code=1)
    me.expect("edit bridge web", "vni none -> 5", editor="sed -i 's/# vni: null/vni: 5/'")
    me.expect("edit failover/site", "+ failover/site", editor="sed -i 's/multiplier: 4/multiplier: 6/'")
    me.expect("edit failover/site", "- failover/site", editor="sed -i 's/multiplier: 6/multiplier: 4/'")
    me.report.check("no file stays behind", not kept(), kept())
    refused("sed -i 's/vni: 5/vni: five/'", "vni: five", "one mistake", code=5)
    refused("sed -i 's/name: web/name: www/'", "www", "neither renames", code=5)
    rival = f"{os.environ['SLUICE']} set bridges/web ageing=60 >/dev/null; sed -i 's/vni: 5/vni: 6/'"
    refused(rival, "vni: 6", "changed while you were editing: ~ bridges/web ageing", code=4)
    code = me.on_terminal("edit bridges/web", "\n", editor="sed -i -e 's/vni: five/vni: 8/' -e 's/vni: 5/vni: five/'")
    me.report.check("on a terminal, the editor opens again on a mistake",
                    code == 0 and me.json("get bridges/web")["bridge"]["vni"] == 8 and not kept(), code)


def _seeds(me: _Operator) -> None:
    """Static MACs and suppression"""
    add = f"fdb add {_MAC} --bridge web --port p1"
    me.expect(f"{add} --address 10.0.0.7", "suppression is off", f"added {_MAC}")
    me.expect("suppression list --bridge web", "suppression is off on bridge web")
    me.expect(f"{add} --address 10.0.0.7", f"unchanged: {_MAC}")
    me.expect(f"{add} --address 10.0.0.8", "to keep them, add --address 10.0.0.7", f"changed {_MAC}")


def _round_trip(me: _Operator) -> None:
    """What `get` prints, `apply` takes"""
    site = me.run("export").stdout
    saved = "---\n".join(me.run(f"get {kind} -o yaml").stdout for kind in _KINDS)
    me.expect("diff -f - --prune", "no differences", text=saved)
    me.run("set accessPorts/p1 macLimit=5")
    me.run(f"delete staticMacs/web/{_MAC}")
    me.expect("apply -f -", "macLimit 5 -> none", f"+ staticMacs/web/{_MAC}", text=saved)
    me.report.check("the saved output restores the site", me.run("export").stdout == site, me.run("export").stdout)
    one = me.run("get trunks/trunk0 -o json").stdout
    me.expect("diff -f -", "admin up -> down", code=10, text=one.replace("ADMIN_STATE_UP", "ADMIN_STATE_DOWN"))
    me.expect("apply -f -", "no field `trunk.admn`", code=5, text=one.replace('"admin"', '"admn"'))
    me.expect("diff -f -", "no differences", text=me.run("get vlans --export").stdout)


def _static_lag(me: _Operator) -> None:
    """A static LAG"""
    me.expect("set lags/bond0 lacp=static fallback=true", "`fallback` has no effect on a static LAG")
    me.net.link("b2", "down")
    me.gateway.wait_reason("LAG_MEMBER_OUT")
    remedies = [found["remedy"] for found in me.json("status")["conditions"] if found["reason"] == "LAG_MEMBER_OUT"]
    me.report.check("a link that is down gets no advice on LACP", len(remedies) == 1 and "LACP" not in remedies[0], remedies)
    me.expect("lags", "bond0 trunk0 up static 1/2", "eth2 down", "the link is down")


def _watch(me: _Operator) -> None:
    """Watching"""
    path = pathlib.Path(me.lab.path("watch.txt"))

    def events() -> list[str]:
        return [" ".join(line.split()[0:3:2]) for line in path.read_text().splitlines()[1:]]

    me.run("create bridge first labels.watched=yes")
    with path.open("w") as file:
        watch = me.lab.spawn(me.net.space, *me.command("get bridges -w -l watched"), env=me.environment, stdout=file,
                             stderr=subprocess.DEVNULL)
    wait_until(events, PATIENCE)
    for line in ("create bridge second labels.watched=yes", "create bridge other", "set bridge second vni=9",
                 "set bridge first labels.watched="):
        me.run(line)
    me.gateway.stop()
    me.gateway.restart()
    wait_until(lambda: me.run("delete bridge second").returncode == 0, 30)
    expected = ["ADDED first", "ADDED second", "MODIFIED second", "DELETED first", "DELETED second"]
    me.report.eventually("a watch shows each change of the selected objects, also after a restart of the daemon",
                         events, equals(expected), explain=path.read_text)
    watch.terminate()
