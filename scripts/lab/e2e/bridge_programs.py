"""Real programs through a redundant pair, with suppression on: dnsmasq and udhcpc, keepalived, radvd.

The physical segment is the trunks' native VLAN, and nothing on it reads tags. Everything runs twice: the first
forwarder loses its trunk in between.
"""

import contextlib
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ..netns import PATIENCE, LabError, inside, wait_until, write_sysctl
from ..netns import run as execute
from ..parts import Part, Tier
from ..report import Report
from .pair import COMPUTE, GATEWAYS, VID, VNI, Pair

PART = Part(packages=("dnsmasq-base", "udhcpc", "keepalived", "radvd"), command="soak bridge", tier=Tier.LONG)
# The only address that the DHCP server gives out.
LEASED = "10.0.0.100"
ROUTER, BEYOND = "fe80::ff:fe00:1", "2001:db8:2::1"
# One VRRP group moves its address to another MAC, the other moves its virtual MAC to another port.
PLAIN_VIP, VIRTUAL_VIP, VIRTUAL_MAC = "10.0.0.251", "10.0.0.252", "00:00:5e:00:01:02"

KEEPALIVED = """
global_defs {{
    vrrp_version 3
}}
vrrp_instance plain {{
    interface eth0
    virtual_router_id 1
    priority {priority}
    virtual_ipaddress {{
        {plain}/32
    }}
}}
vrrp_instance virtual {{
    interface eth0
    use_vmac
    virtual_router_id 2
    priority {priority}
    virtual_ipaddress {{
        {virtual}/32
    }}
}}
"""

# Advertisements are rare, so that none repairs a default route that a wrong answer has removed.
RADVD = """
interface eth0 {
    AdvSendAdvert on;
    UnicastOnly on;
    prefix 2001:db8:1::/64 {};
};
"""


class NativePair(Pair):
    def physical(self) -> dict[str, Any]:
        objects: dict[str, Any] = super().physical()
        for trunk in objects["trunks"]:
            trunk.update(native=VID, nativeEgress="untagged")
        return {**objects, "bridges": [{"name": "web", "vni": VNI, "neighborSuppression": True}]}


class EndHost:
    """A namespace with the kernel's own stack on `eth0`, at the end of a cable of the pair."""

    def __init__(self, pair: Pair, name: str, number: int, cable: str | None = None) -> None:
        self.lab, self.name = pair.lab, name
        self.space = pair.lab.namespace(name)
        self.mac, self.address = f"02:00:00:00:00:{number:02x}", f"10.0.0.{number}"
        if cable is None:
            cable = name
            pair.lab.veth((pair.stations, cable), (pair.segment, cable))
            execute("ip", "-n", pair.segment, "link", "set", cable, "master", "lan")
        execute("ip", "-n", pair.stations, "link", "set", cable, "netns", self.space)
        self.ip("link", "set", cable, "name", "eth0", "address", self.mac)
        self.ip("link", "set", "eth0", "up")
        self.ip("address", "add", f"{self.address}/24", "dev", "eth0")

    def ip(self, *words: str) -> str:
        return str(execute("ip", "-n", self.space, *words).stdout)

    def sysctl(self, settings: dict[str, int]) -> None:
        with inside(self.space):
            for name, value in settings.items():
                write_sysctl(f"net/{name}", value)

    def file(self, name: str, text: str = "") -> str:
        path = Path(self.lab.path(f"{self.name}-{name}"))
        path.write_text(text, encoding="ascii")
        return str(path)

    @contextlib.contextmanager
    def running(self, *command: str) -> Iterator[None]:
        log = Path(self.file(f"{command[0]}.log"))
        with log.open("w", encoding="utf-8") as output:
            process = self.lab.spawn(self.space, *command, stdout=output, stderr=subprocess.STDOUT)
        try:
            yield
            if process.poll() is not None:
                raise LabError(f"{command[0]} ended early: {log.read_text(encoding='utf-8')}")
        finally:
            process.terminate()
            process.wait(PATIENCE)

    def ping(self, address: str) -> bool:
        return bool(self.lab.execute(self.space, "ping", "-c", 1, "-W", 1, address, check=False).returncode == 0)

    def reaches(self, address: str) -> bool:
        return bool(wait_until(lambda: self.ping(address), PATIENCE, 0.2))

    def resolves(self, address: str) -> str | None:
        """The MAC that a fresh question for `address` gets."""
        self.ip("neighbour", "flush", "dev", "eth0")
        self.ping(f"{address}%eth0" if address == ROUTER else address)
        known = json.loads(self.ip("-j", "neighbour", "show", address))
        return known[0].get("lladdr") if known else None

    def has(self, address: str) -> bool:
        return f" {address}/" in self.ip("address", "show")


def run(report: Report) -> None:
    with NativePair(report) as pair:
        pair.form()
        router, metal = EndHost(pair, "router", 1), EndHost(pair, "metal", 2)
        vm, other_vm = EndHost(pair, "vm", 3, COMPUTE), EndHost(pair, "other-vm", 4, GATEWAYS[1])
        for is_first in (True, False):
            forwarder = pair.holder()
            report.title(f"Real programs while {forwarder} forwards")
            if not report.check("a VM reaches the native VLAN", vm.reaches(router.address)):
                return
            _dhcp(report, server=router, clients=(vm, other_vm))
            _dhcp(report, server=vm, clients=(metal, router))
            _vrrp(report, master=metal, backup=other_vm, clients=(vm, router))
            _slaac(report, pair, router, vm)
            if is_first:
                pair.unplug(forwarder)
                report.check("the other gateway takes over",
                             wait_until(lambda old=forwarder: pair.holder() not in (None, old), PATIENCE))
        for name, gateway in pair.gateways.items():
            report.check(f"{name} has answered for others", _answers(pair, name) > 0)
            report.check(f"{name} accounts for every frame", gateway.accounting()["difference"] == 0)


def _answers(pair: Pair, host: str) -> int:
    consumed = pair.gateways[host].read("accounting", check=False).get("consumed", [])
    return sum(int(one["frames"]) for one in consumed if one["protocol"] == "neighbor_suppressed")


def _dhcp(report: Report, server: EndHost, clients: tuple[EndHost, EndHost]) -> None:
    """Two clients get the same address in turn. Each probes for it, and declines it if anybody answers."""
    for client in clients:
        with server.running("dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--port=0", "--no-ping", "--leasefile-ro",
                            "--interface=eth0", f"--dhcp-range={LEASED},{LEASED},255.255.255.0"):
            said = client.lab.execute(client.space, "udhcpc", "-i", "eth0", "-f", "-q", "-n", "-a", "-t", 20, "-T", 1,
                                      "-s", "/bin/true", check=False).stderr
        if not report.check(f"{client.name} gets a lease from {server.name}, and finds the address free",
                            f"lease of {LEASED} obtained" in said and "declin" not in said, said):
            continue
        client.ip("address", "add", f"{LEASED}/24", "dev", "eth0")
        # The second question is answered by suppression.
        found = [server.resolves(LEASED) for _ in range(2)]
        report.check(f"{server.name} finds the address at {client.name}", found == [client.mac] * 2, found)
        client.ip("address", "del", f"{LEASED}/24", "dev", "eth0")


def _keepalived(host: EndHost, priority: int) -> contextlib.AbstractContextManager[None]:
    # Without this the kernel also answers for the virtual MAC's address with the MAC of eth0.
    host.sysctl({"ipv4/conf/all/arp_ignore": 1, "ipv4/conf/all/rp_filter": 0, "ipv4/conf/default/rp_filter": 0})
    text = KEEPALIVED.format(priority=priority, plain=PLAIN_VIP, virtual=VIRTUAL_VIP)
    pids = host.lab.path(f"{host.name}-keepalived")
    return host.running("keepalived", "--dont-fork", "--log-console", "--no-syslog", "--vrrp", "--use-file",
                        host.file("keepalived.conf", text), "--pid", f"{pids}.pid", "--vrrp_pid", f"{pids}-vrrp.pid")


def _vrrp(report: Report, master: EndHost, backup: EndHost, clients: tuple[EndHost, EndHost]) -> None:
    def check(event: str, new: EndHost, old: EndHost) -> None:
        def has_changed() -> bool:
            return all(new.has(vip) and not old.has(vip) for vip in (PLAIN_VIP, VIRTUAL_VIP))
        report.eventually(f"{event}: {new.name} is the only master", has_changed)
        for client in clients:
            is_reached = all(client.reaches(vip) for vip in (PLAIN_VIP, VIRTUAL_VIP))
            found = [client.resolves(vip) for vip in (PLAIN_VIP, VIRTUAL_VIP) * 2]
            report.check(f"{client.name} reaches both addresses, and every answer names that master",
                         is_reached and found == [new.mac, VIRTUAL_MAC] * 2, found)

    with _keepalived(backup, 100):
        check("keepalived starts", backup, master)
        with _keepalived(master, 200):
            check("a higher priority appears", master, backup)
        check("it stops", backup, master)


def _slaac(report: Report, pair: Pair, router: EndHost, vm: EndHost) -> None:
    def has_address() -> bool:
        return "2001:db8:1:" in vm.ip("-6", "address", "show", "-tentative")

    def has_default_route() -> bool:
        return f"default via {ROUTER}" in vm.ip("-6", "route", "show")

    router.sysctl({"ipv6/conf/all/forwarding": 1})
    for address, device in (("2001:db8:1::1/64", "eth0"), (f"{BEYOND}/128", "lo")):
        router.ip("address", "replace", address, "dev", device)
    with router.running("radvd", "--nodaemon", "--logmethod", "stderr", "--config", router.file("radvd.conf", RADVD),
                        "--pidfile", router.lab.path("radvd.pid")):
        for state in ("down", "up"):  # as at a boot
            vm.ip("link", "set", "eth0", state)
        report.eventually("the VM gets a SLAAC address, which passes duplicate address detection",
                          has_address, explain=lambda: vm.ip("-6", "address", "show"))
        report.check("it has a default route from radvd, and reaches beyond it",
                     has_default_route() and vm.reaches(BEYOND), vm.ip("-6", "route", "show"))
        before = _answers(pair, COMPUTE)
        found = [vm.resolves(ROUTER) for _ in range(3)]
        report.check("its host answers for the router", found == [router.mac] * 3 and _answers(pair, COMPUTE) > before, found)
        execute("ip", "-n", pair.segment, "link", "set", router.name, "nomaster")
        for _ in range(2):
            vm.resolves(ROUTER)
        report.check("the VM keeps its default route while the router is cut off", has_default_route())
        execute("ip", "-n", pair.segment, "link", "set", router.name, "master", "lan")
        report.check("and reaches beyond it afterwards", vm.reaches(BEYOND))
