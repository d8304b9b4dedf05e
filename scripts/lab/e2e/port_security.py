"""Source guards and port isolation between kernel stacks, with dnsmasq and udhcpc, before and after a fail-over.

Silence is proved, not waited for: a frame has arrived nowhere once a daemon has counted its drop.
"""

import contextlib
import json
from collections.abc import Callable

from ..capture import Port
from ..netns import PATIENCE, wait_until
from ..parts import Part, Tier
from ..report import Report
from ..wire import mac_bytes
from .bridge_programs import EndHost, NativePair
from .pair import COMPUTE, GATEWAYS, VID

PART = Part(packages=("dnsmasq-base", "udhcpc"), command="soak bridge", tier=Tier.CI)

LEASED, ROGUE_LEASE, FORGED, OUTSIDE = "10.0.0.100", "10.0.0.200", "10.0.0.77", "10.0.0.222"
GUARDED_PORT = f"p-{COMPUTE}"


class GuardedPair(NativePair):
    """The guest of the compute host is guarded and isolated, that of the first gateway is isolated, and the VLAN is guarded."""

    def document(self) -> str:
        site = json.loads(super().document())
        ports = {port["host"]: port for port in site["accessPorts"]}
        ports[COMPUTE].update(isolated=True, sourceGuard=["10.0.0.3", LEASED, "2001:db8:1::/64"])
        ports[GATEWAYS[0]].update(isolated=True)
        site["vlanLinks"][0]["sourceGuard"] = {"addresses": "10.0.0.0/25", "dhcpServer": True}
        return json.dumps(site)

    def dropped(self, reason: str, host: str) -> int:
        return sum(frames for (found, _), frames in self.gateways[host].drops().items() if found == reason)

    def drops_after(self, act: Callable[[], object], reason: str, host: str) -> bool:
        """Repeats `act` until `host` has dropped another frame for `reason`."""
        before = self.dropped(reason, host)

        def has_dropped() -> bool:
            act()
            return self.dropped(reason, host) > before
        return bool(wait_until(has_dropped, PATIENCE, 0.1))


class WatchedHost(EndHost):
    """An end host that records what it receives."""

    def __init__(self, pair: GuardedPair, name: str, number: int, cable: str | None = None) -> None:
        super().__init__(pair, name, number, cable)
        self.port = Port(self.space, "eth0")
        pair.lab.on_close(self.port.close)

    def heard(self, sender: EndHost) -> list[bytes]:
        """The frames from `sender`, without the RARP that a daemon sends in its name."""
        return [seen.raw for seen in self.port.recorder.since()
                if seen.raw[6:12] == mac_bytes(sender.mac) and seen.raw[12:14] != b"\x80\x35"]

    def ping_briefly(self, address: str, *options: str) -> None:
        self.lab.execute(self.space, "ping", "-c", 1, "-W", 0.1, *options, address, check=False)

    def dnsmasq(self, *options: str) -> contextlib.AbstractContextManager[None]:
        return self.running("dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--port=0", "--no-ping", "--leasefile-ro",
                            "--interface=eth0", *options)

    def ask_for_lease(self, tries: int) -> str:
        return str(self.lab.execute(self.space, "udhcpc", "-i", "eth0", "-f", "-q", "-n", "-t", tries, "-T", 1, "-s", "/bin/true",
                                    check=False).stderr)

    def forge(self, address: str, victim: EndHost) -> None:
        """Asks for the victim's MAC from `address`."""
        self.ip("address", "add", f"{address}/32", "dev", "eth0")
        self.ip("neighbour", "flush", "dev", "eth0")
        self.ping_briefly(victim.address, "-I", address)
        self.ip("neighbour", "flush", "dev", "eth0")
        self.ip("address", "del", f"{address}/32", "dev", "eth0")


def _is_offer(raw: bytes) -> bool:
    return raw[12:14] == b"\x08\x00" and raw[23] == 17 and raw[34:36] == b"\x00\x43"


def _is_advertisement(raw: bytes) -> bool:
    return raw[12:14] == b"\x86\xdd" and raw[20] == 58 and raw[54] == 134


def _is_false_arp(raw: bytes) -> bool:
    return raw[12:14] == b"\x08\x06" and ".".join(map(str, raw[28:32])) in (FORGED, OUTSIDE)


def run(report: Report) -> None:
    with GuardedPair(report) as pair:
        pair.form()
        router, vm = WatchedHost(pair, "router", 1), WatchedHost(pair, "vm", 3, COMPUTE)
        isolated, shared = WatchedHost(pair, "isolated", 4, GATEWAYS[0]), WatchedHost(pair, "shared", 5, GATEWAYS[1])
        report.title("A guarded guest")
        _source_guard(report, pair, vm, router, shared)
        for is_first in (True, False):
            forwarder = pair.holder()
            report.title(f"Isolated guests and a guarded VLAN while {forwarder} forwards")
            report.check("both reach the VLAN and a port that is not isolated",
                         all(guest.reaches(other.address) for guest in (vm, isolated) for other in (router, shared)))
            report.check("ARP finds neither from the other",
                         vm.resolves(isolated.address) is None and isolated.resolves(vm.address) is None)
            report.check("a false ARP from the VLAN is dropped",
                         pair.drops_after(lambda: router.forge(OUTSIDE, shared), "source_guard_address", forwarder))
            vm.ip("neighbour", "replace", isolated.address, "lladdr", isolated.mac, "dev", "eth0")
            with (vm.running("ping", "-q", "-i", "0.01", isolated.address),
                  vm.running("ping", "-q", "-i", "0.01", "-b", "10.0.0.255")):
                report.check("frames between them are dropped", pair.drops_after(lambda: None, "port_isolated", GATEWAYS[0]))
                if is_first:
                    pair.unplug(forwarder)
                    report.check("the other gateway takes over",
                                 wait_until(lambda old=forwarder: pair.holder() not in (None, old), PATIENCE))
            vm.ip("neighbour", "del", isolated.address, "dev", "eth0")
        crossed = isolated.heard(vm) + vm.heard(isolated)
        report.check("in all that time, neither got a frame of the other",
                     isolated.heard(router) and vm.heard(router) and not crossed, crossed[:3])
        report.check("and no false ARP left the VLAN", not any(map(_is_false_arp, shared.heard(router) + vm.heard(router))))
        said = pair.gateways[forwarder].cli("trace", "--in", f"t-{forwarder}", "--vlan", VID,
                                            "--src-ip", OUTSIDE, "--dst-ip", vm.address, check=False)
        report.check("trace names the VLAN link and the address",
                     f"vlanLinks/gw/{VID} does not list {OUTSIDE}" in said.stdout, said)
        for name, gateway in pair.gateways.items():
            report.check(f"{name} accounts for every frame", gateway.accounting()["difference"] == 0)


def _source_guard(report: Report, pair: GuardedPair, vm: WatchedHost, router: WatchedHost, shared: WatchedHost) -> None:
    router.ip("address", "add", "fe80::1/64", "dev", "eth0", "nodad")
    vm.ip("address", "add", "2001:db8:1::3/64", "dev", "eth0", "nodad")
    with router.dnsmasq(f"--dhcp-range={LEASED},{LEASED},255.255.255.0"):
        said = vm.ask_for_lease(20)
    report.check("it gets its lease from the VLAN", f"lease of {LEASED} obtained" in said, said)
    report.eventually("its link-local address passes duplicate address detection",
                      lambda: "fe80:" in vm.ip("-6", "address", "show", "-tentative"))
    report.check("and reaches the router's", vm.reaches("fe80::1%eth0"))

    report.check("its false ARP is dropped", pair.drops_after(lambda: vm.forge(FORGED, router), "source_guard_address", COMPUTE))
    advertise, offer = "--dhcp-range=2001:db8:1::,ra-only", f"--dhcp-range={ROGUE_LEASE},{ROGUE_LEASE},255.255.255.0"
    with vm.dnsmasq(advertise):
        report.eventually("so is its router advertisement", lambda: pair.dropped("source_guard_server", COMPUTE))
    with vm.dnsmasq(offer):
        report.check("and its DHCP offer", pair.drops_after(lambda: shared.ask_for_lease(1), "source_guard_server", COMPUTE))
    leaked = [raw for raw in router.heard(vm) + shared.heard(vm)
              if _is_offer(raw) or _is_advertisement(raw) or _is_false_arp(raw)]
    report.check("none of them has arrived anywhere", not leaked, leaked[:3])

    pair.gateways[COMPUTE].cli("set", f"accessPorts/{GUARDED_PORT}",
                               "sourceGuard.dhcpServer=true", "sourceGuard.routerAdvertisements=true")
    pair.gateways[COMPUTE].wait_programmed()
    with vm.dnsmasq(advertise, offer):
        shared.ask_for_lease(20)
        report.eventually("offer and advertisement arrive once the guard allows them",
                          lambda: all(any(map(is_kind, shared.heard(vm))) for is_kind in (_is_offer, _is_advertisement)))
