"""The guide "Your first site": each of its commands is run on its machine, and must print what the guide shows.

The NICs are kernel interfaces, and the lab starts the programs in place of systemd. Only the zone's BFD is made slower.
Each server is also the IPv6 router of its VLAN.
"""

import os
import pathlib
import re
import shlex
import subprocess

from ..expectations import contains, equals
from ..gateway import Gateway
from ..ipv6_router import ADDRESS, Ipv6Router
from ..management import Management
from ..netns import PATIENCE, Lab, wait_until
from ..netns import run as execute
from ..parts import Part, Tier, Weight
from ..report import Report
from ..switch import Access, Switch, Trunk
from ..witness import Witness

PART = Part(weight=Weight.LONGEST, command="soak fabric", tier=Tier.CI)
_GUIDE = (pathlib.Path(__file__).parents[3] / "docs" / "first-site.md").read_text()
_VTEPS = {"hv-1": "192.0.2.11", "hv-2": "192.0.2.12", "old": "192.0.2.20"}
_READS = re.compile(r"ping |sluice (status|cluster status|fdb show)")


def _blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", _GUIDE, re.DOTALL | re.MULTILINE)


def _plain(text: str) -> str:
    """Without what differs from run to run: times, revisions and MACs, which gateway has which role, and the layout."""
    text = re.sub(r"\b(gw|t)-[ab]\b", r"\1-x", " ".join(text.split()))
    return re.sub(r"(\w\w:){5}\w\w|(?<=revision )\d+|\d+(?= VLANs of)|[\d.]+ ?m?s\b|sluiced \S+", "#", text)


class Machines:
    def __init__(self, report: Report, lab: Lab) -> None:
        self.report, self.lab = report, lab
        self.management, self.switch = Management(lab, network="10.0.0"), Switch(lab, record=False)
        self.spaces = {name: lab.namespace(name, quiet=name not in _VTEPS) for name in ("underlay", "gw-a", "gw-b", *_VTEPS)}
        self.sockets: dict[str, str] = {}
        self.gateways: dict[str, Gateway] = {}
        self.token = ""
        self.shell("underlay", "ip link add underlay up type bridge mcast_snooping 0")
        for name in ("gw-a", "gw-b", *_VTEPS):
            lab.veth((self.spaces[name], "ens1f1"), (self.spaces["underlay"], name), 1600)
            self.shell("underlay", f"ip link set {name} master underlay")
        for name, address in _VTEPS.items():
            self.shell(name, f"ip address add {address}/24 dev ens1f1")
        self.add_stations(100, 1)
        self.add_stations(200, 2)
        self.routers = {vid: Ipv6Router(lab, self.spaces[f"server{vid}"], vid) for vid in (100, 200)}
        self._add_old_overlay()
        [site] = _blocks("yaml")
        pathlib.Path(lab.path("site.yaml")).write_text(site.replace("vxlan,", "vxlan, bfd: {interval: 1s, multiplier: 5},"))

    def add_stations(self, vid: int, network: int) -> None:
        server, guest = (self.spaces.setdefault(name, self.lab.namespace(name)) for name in (f"server{vid}", f"guest{vid}"))
        self.switch.add_port(f"server{vid}", Access(vid), server, "eth0")
        self.lab.veth((self.spaces["hv-1"], f"tap{vid}"), (guest, "eth0"))
        self.shell(f"server{vid}", f"ip address add 10.{network}.0.1/24 dev eth0")
        self.shell(f"guest{vid}", f"ip address add 10.{network}.0.11/24 dev eth0")

    def _add_old_overlay(self) -> None:
        self.switch.add_port("old", Access(200), self.spaces["old"], "vlan200")
        for name, address in _VTEPS.items():
            self.shell(name, f"""ip link add br10200 up type bridge
                ip link add vx10200 up master br10200 type vxlan id 10200 local {address} dstport 4789
                for peer in {" ".join(set(_VTEPS.values()) - {address})}; do
                    bridge fdb append 00:00:00:00:00:00 dev vx10200 dst $peer
                done""")
        self.shell("old", "ip link set vlan200 master br10200")
        self.shell("hv-1", "ip link set tap200 master br10200")

    def shell(self, machine: str, command: str, *, check: bool = True) -> "subprocess.CompletedProcess[str]":
        sluice = [os.path.abspath(os.environ["SLUICE"]), "--endpoints", f"unix:{self.sockets.get(machine)}", "--timeout", "60s"]
        return self.lab.execute(self.spaces[machine], "sh", "-ec", f'sluice() {{ {shlex.join(sluice)} "$@"; }}\n{command}',
                                cwd=self.lab.folder, check=check, timeout=120,
                                env=os.environ | {"NO_COLOR": "1", "COLUMNS": "120"})

    def _start_gateway(self, name: str) -> None:
        number, space = len(self.gateways) + 1, self.spaces[name]
        self.management.attach(name, number, space)
        self.switch.add_port(name, Trunk(frozenset([*range(100, 150), 200])), space, "ens1f0")
        gateway = self.gateways[name] = Gateway(self.lab, space, {}, name, number - 1)
        [node] = _blocks("toml")
        node = node[node.index("[cluster]"):].replace("10.0.0.1", f"10.0.0.{number}")
        with open(gateway.node_file, "a", encoding="utf-8") as file:
            file.write(node.replace('"pci"', '"af_packet"').replace("kernel =", "interface ="))
        gateway.start(None)
        self.sockets[name] = gateway.socket

    def type_in(self, machine: str, command: str, shown: str) -> None:
        if command == "sluice host setup":
            self._start_gateway(machine)
        elif "/etc/default/" in command:
            witness = Witness(self.lab, self.management, machine, 9)
            self.spaces[machine], self.sockets[machine] = witness.space, witness.socket
            self.report.check("the witness has the guide's options", f"--name w1 --listen {witness.address}:7400" in command)
        elif not command.startswith("systemctl "):
            self._check(machine, command, shown)
        if machine == "old" and "bridge fdb append" in command:
            # Every table learns the old gateway, and the guest does not ask for the server's MAC again.
            self._check("server200", "ping -c 1 10.2.0.11", "1 received")
            self.shell("guest200", "ip neighbour change 10.2.0.1 dev eth0 nud permanent")

    def _check(self, machine: str, command: str, shown: str) -> None:
        wanted = [_plain(part) for part in shown.split("...")]

        def attempt() -> str:
            done = self.shell(machine, command.replace("TOKEN", self.token), check=False)
            if "cluster token" in command:
                self.token = max(done.stdout.split(), key=len)
            return f"{done.stdout}{done.stderr}exit {done.returncode}"

        def is_as_shown(output: str) -> bool:
            return (output.endswith("exit 0") or "LOOP_CUT" in shown) and all(part in _plain(output) for part in wanted)
        self.report.eventually(f"{machine}$ {command}", attempt, is_as_shown, every=1,
                               seconds=3 * PATIENCE if _READS.match(command) else 0)

    def check_ipv6(self) -> None:
        for vid, router in self.routers.items():
            def attempt(vid: int = vid, router: Ipv6Router = router) -> str:
                router.advertise()  # by now the guest solicits only every few minutes
                return self.shell(f"guest{vid}", f"ping -c 1 -W 1 2001:db8:{vid}::1; ip -6 route", check=False).stdout
            self.report.eventually(f"guest{vid} gets an IPv6 address and a default route from its VLAN, and reaches the server",
                                   attempt, contains(f"default via {ADDRESS}"), every=0.5)

    def migrate(self) -> None:
        """A guest moves to the other hypervisor and back, while the other VLANs are idle and no VTEP has BFD."""
        def warnings() -> set[str]:
            return {one["reason"] for gateway in self.gateways.values() for one in gateway.read("status").get("conditions", [])
                    if one["severity"] != "SEVERITY_INFO"}
        self.report.eventually("after the guide, no gateway has a warning", warnings, equals(set()))
        seen: set[str] = set()
        for old, new in (("hv-1", "hv-2"), ("hv-2", "hv-1")):
            execute("ip", "-n", self.spaces[old], "link", "set", "tap100", "netns", self.spaces[new])
            self.shell(new, "ip link set tap100 up master br10100")
            self._check("guest100", "ping -c 1 -M do -s 1472 10.1.0.1", "1 received")
            wait_until(lambda: seen.update(warnings()), 1.5, 0.3)
        self.report.check("nor has one while a guest migrates", not seen, seen)


def run(report: Report) -> None:
    report.title("Your first site")
    with Lab() as lab:
        machines = Machines(report, lab)
        for block in _blocks("console"):
            for step in re.findall(r"^([\w-]+)\$ (.*)\n((?:(?![\w-]+\$ ).*\n)*)", block, re.MULTILINE):
                machines.type_in(*step)
        machines.check_ipv6()
        machines.migrate()
