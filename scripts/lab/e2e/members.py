"""Many real members on one machine: two gateways, a witness, and compute hosts that share bridges in threes.

SLUICE_LAB_MEMBERS says how many. The times that are printed are those of members that share a few CPUs.
"""

import contextlib
import json
import os
import pathlib
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from ..fabric import Fabric, device_mac
from ..gateway import Gateway
from ..management import DEVICE, PEERS, Management
from ..netns import Lab, LabError, wait_until
from ..parts import Part, Tier
from ..report import Report
from ..witness import Witness

PART = Part(command="soak members", tier=Tier.LONG)
_GATEWAYS, _WITNESS = ("gw-a", "gw-b"), "w-1"
_HUBS = {*_GATEWAYS, _WITNESS}
_HOSTS_PER_BRIDGE = 3
_MTU = 1600
_PATIENCE = 120
_SLACK_NS_PER_HOST, _GATEWAY_SLACK_NS = 1_500_000, 5_000_000


class _Site:
    def __init__(self, lab: Lab, count: int) -> None:
        self.lab = lab
        self.management, self.fabric = Management(lab), Fabric(lab, mtu=_MTU)
        self.hosts = [f"h-{number}" for number in range(count - len(_HUBS))]
        self.bridges = {host: f"b{at // _HOSTS_PER_BRIDGE}" for at, host in enumerate(self.hosts)}
        self.witness = Witness(lab, self.management, _WITNESS, count)
        self.daemons = {name: self._daemon(name, at) for at, name in enumerate((*_GATEWAYS, *self.hosts), 1)}
        self.first = self.daemons[_GATEWAYS[0]]
        self.guest_macs = {host: device_mac(self.daemons[host].namespace, "guest") for host in self.hosts}
        self._introduce()

    def _daemon(self, name: str, number: int) -> Gateway:
        space = self.lab.quiet_namespace(name)
        self.fabric.attach(name, number, space, capture=False)
        daemon = Gateway(self.lab, space, {}, name, address=self.management.attach(name, number, space))
        if name in self.hosts:
            self.lab.veth((space, "port"), (space, "guest"))
            self.lab.execute(space, "ip", "address", "add", f"{self.guest(name)}/24", "dev", "guest")
        port = {"kind": "af_packet" if name in self.hosts else "null"}
        daemon.write_node_file({"up0": {"kind": "af_packet", "mtu": _MTU}, "port": port}, "stations = 1000")
        return daemon

    def _introduce(self) -> None:
        """All namespaces together may have only 1024 neighbours that are not permanent."""
        spaces = {member.address: member.namespace for member in self.daemons.values()}
        spaces[self.witness.address] = self.witness.space
        batch = "".join(f"neighbour replace {address} lladdr {device_mac(space, DEVICE)} nud permanent dev {DEVICE}\n"
                        for address, space in spaces.items())
        for space in spaces.values():
            self.lab.execute(space, "ip", "-batch", "-", input=batch)

    def start(self, name: str) -> None:
        """Starts a daemon, and has the kernel stretch the naps of its polling threads, which would fill the CPUs."""
        daemon = self.daemons[name]
        daemon.restart(seconds=_PATIENCE)
        for thread in map(int, os.listdir(f"/proc/{daemon.daemon.pid}/task")):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                os.sched_setaffinity(thread, os.sched_getaffinity(0))
                os.sched_setscheduler(thread, os.SCHED_OTHER, os.sched_param(0))
                # A gateway serves all hosts.
                os.setpriority(os.PRIO_PROCESS, thread, -10 if name in self.hosts else -15)
                slack = _SLACK_NS_PER_HOST * len(self.hosts) if name in self.hosts else _GATEWAY_SLACK_NS
                pathlib.Path(f"/proc/{thread}/timerslack_ns").write_text(str(slack))

    def form(self) -> None:
        self.start(self.first.name)
        self.first.cli("cluster", "init")
        self.first.apply(json.dumps({"failover": {"heartbeatInterval": "200ms", "multiplier": 10}}))
        self.witness.join(self.first.token("witness"))
        for name in (*_GATEWAYS[1:], *self.hosts):
            self.start(name)
            token = self.first.token("host" if name in self.hosts else "gateway")
            self.daemons[name].cli("cluster", "join", "-", text=token)

    def document(self) -> dict[str, Any]:
        """The gateways have the first bridge only."""
        return {
            "hosts": [leg.host() for leg in self.fabric.legs.values()],
            "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": list(self.daemons),
                             "bfd": {"interval": "1s", "multiplier": 5}}],
            "bridges": [{"name": name, "vni": vni} for vni, name in enumerate(sorted({*self.bridges.values()}), 1)],
            "accessPorts": [{"name": host, "bridge": bridge, "host": host, "interface": "port"}
                            for host, bridge in self.bridges.items()],
            "gatewayBridges": [{"name": "gw"}],
            "trunks": [{"name": name, "gatewayBridge": "gw", "host": name, "interface": "port"} for name in _GATEWAYS],
            "vlanLinks": [{"gatewayBridge": "gw", "vid": 10, "bridge": "b0"}],
        }

    def guest(self, host: str) -> str:
        return f"10.1.0.{self.hosts.index(host) + 1}"

    def neighbours(self, name: str) -> set[str]:
        """The other compute hosts of a member's bridge."""
        return {host for host, bridge in self.bridges.items() if bridge == self.bridges.get(name, "b0")} - {name}

    def pinged(self, host: str) -> set[str]:
        return {other for other in self.neighbours(host) if self.lab.execute(
            self.daemons[host].namespace, "ping", "-c1", "-W5", self.guest(other), check=False).returncode == 0}

    def called(self, host: str) -> set[str]:
        """The members that a host has opened a connection to."""
        words = self.lab.execute(self.daemons[host].namespace, "ss", "-Htn", "state", "established",
                                 "dport", "=", PEERS).stdout.split()
        return {name for name, address in self.management.addresses.items() if f"{address}:{PEERS}" in words}

    def sessions(self, name: str) -> dict[str, str]:
        return {peer: seen["bfd"]["state"].lower() for peer, seen in self.daemons[name].peers().items() if seen.get("bfd")}

    def members(self, name: str, test: Callable[[dict[str, Any]], object]) -> set[str]:
        """The others that pass a test in a member's `cluster status`."""
        return {member["name"] for member in self.daemons[name].cluster()["members"] if test(member)} - {name}


def _expect(report: Report, claim: str, names: Iterable[str], seen: Callable[[str], object],
            wanted: Callable[[str], object]) -> None:
    """Waits until each of these members has shown what is wanted of it."""
    left: dict[str, object] = dict.fromkeys(names)

    def look() -> bool:
        with ThreadPoolExecutor(4) as pool:
            left.update(dict(zip(left, pool.map(seen, left), strict=True)))
        for name in [name for name, found in left.items() if found == wanted(name)]:
            del left[name]
        return not left
    passed = wait_until(look, _PATIENCE / 2, 1)
    report.check(claim, passed, "\n".join(f"{name}: {found}, not {wanted(name)}" for name, found in list(left.items())[:5]))


def _change(report: Report, site: _Site, what: str, document: dict[str, Any]) -> None:
    host, begin = site.daemons[site.hosts[0]], time.monotonic()
    host.apply(json.dumps(document))
    done = host.wait_programmed(_PATIENCE)
    report.check(f"{what}: a compute host sees it programmed everywhere ({time.monotonic() - begin:.1f} s)",
                 done.returncode == 0, done.stderr)


def _only_neighbours_talk(report: Report, site: _Site) -> None:
    _expect(report, "each guest reaches the others of its bridge", site.hosts, site.pinged, site.neighbours)
    _expect(report, "each member is sent MACs by the hosts of its bridge, and no others", site.daemons,
            lambda name: site.members(name, lambda member: int(member.get("announcedMacs", 0))), site.neighbours)
    _expect(report, "compute hosts run BFD with those and the gateways only", site.hosts, site.sessions,
            lambda host: dict.fromkeys((*site.neighbours(host), *_GATEWAYS), "up"))
    _expect(report, "they connect to those and the witness only", site.hosts, site.called,
            lambda host: site.neighbours(host) | _HUBS)


def _missing(report: Report, site: _Site, claim: str, missing: set[str]) -> None:
    _expect(report, claim, site.daemons.keys() - missing,
            lambda name: site.members(name, lambda member: not member.get("reachable")), lambda _: missing)


def _show_costs(report: Report, site: _Site) -> None:
    def used(pid: int) -> tuple[float, int]:
        times = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
        counters = pathlib.Path(f"/proc/{pid}/net/dev").read_text().partition(f"{DEVICE}:")[2].split()
        return sum(map(int, times)) / os.sysconf("SC_CLK_TCK"), int(counters[0]) + int(counters[8])
    pids = {name: site.daemons[name].daemon.pid for name in (*_GATEWAYS, site.hosts[0])}
    pids[_WITNESS] = site.witness.process.pid
    before, seconds = {name: used(pid) for name, pid in pids.items()}, 5
    time.sleep(seconds)
    for name, pid in pids.items():
        cpu, traffic = ((now - then) / seconds for now, then in zip(used(pid), before[name], strict=True))
        memory = int(pathlib.Path(f"/proc/{pid}/status").read_text().partition("RssAnon:")[2].split()[0]) >> 10
        report.say(f"{name} at rest: {cpu:.1%} of a CPU, {memory} MiB, {traffic / 1000:.0f} kB/s with other members")
    report.say(f"the leader is {site.first.cluster().get('leader')}")


def _failures(report: Report, site: _Site) -> None:
    asked, victim = site.daemons[site.hosts[0]], site.hosts[1]
    site.daemons[victim].kill()
    _missing(report, site, "every member misses a killed host, and no other", {victim})
    _expect(report, "its MAC is gone", site.neighbours(victim),
            lambda name: site.guest_macs[victim] in str(site.daemons[name].macs()), lambda _: False)
    site.start(victim)
    _missing(report, site, "it is back everywhere after a restart", set())

    forwarder, = site.members(asked.name, lambda member: member.get("forwardedVlans"))
    done = site.first.cli("drain", forwarder, check=False)
    report.check("a gateway is drained", done.returncode == 0, done.stdout + done.stderr)
    _expect(report, "every compute host knows that the other gateway forwards", site.hosts,
            lambda name: site.members(name, lambda member: member.get("forwardedVlans")),
            lambda _: {*_GATEWAYS} - {forwarder})

    for hub in (site.witness, *(site.daemons[name] for name in _GATEWAYS)):
        hub.kill()
    _expect(report, "without gateways and witness, the hosts of a bridge still hear each other", site.hosts,
            lambda name: site.members(name, lambda member: member.get("reachable")), site.neighbours)
    _expect(report, "and their guests reach each other", site.hosts, site.pinged, site.neighbours)


def run(report: Report) -> None:
    count = int(os.environ.get("SLUICE_LAB_MEMBERS", "8"))
    if not 8 <= count <= 200:
        raise LabError(f"{count} members: this lab takes 8 to 200")
    os.environ["SLUICE_LAB_IDLE_SLEEP"] = "2ms"
    report.title(f"A cluster of {count} members")
    with Lab() as lab:
        site, begin = _Site(lab, count), time.monotonic()
        try:
            site.form()
            report.say(f"started and joined one by one in {time.monotonic() - begin:.0f} s")
            _change(report, site, "the site", site.document())
            _missing(report, site, "every member knows that all others are there", set())
            _only_neighbours_talk(report, site)
            _show_costs(report, site)
            site.bridges[site.hosts[2]] = "b1"
            _change(report, site, "a port moves to another bridge", site.document())
            _only_neighbours_talk(report, site)
            _failures(report, site)
        except LabError:
            report.block(site.first.log())
            raise
        finally:
            # A clean stop of one after the other would take minutes.
            for daemon in site.daemons.values():
                if daemon.daemon:
                    daemon.daemon.kill()
