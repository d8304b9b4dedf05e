"""`./scripts/bench scale`: what a start, a change, a new assignment and a takeover cost a gateway of a large site.

A pair with a witness runs each site on slow timers. docs/reference/limits.md explains the columns.
"""

import argparse
import dataclasses
import functools
import json
import pathlib
import re
import socket
import statistics
import struct
import sys
import time
from collections.abc import Callable, Sequence

from . import timers
from .e2e.pair import GATEWAYS, Pair
from .gateway import TIMED_OUT, Gateway
from .netns import LabError, inside, run, wait_until
from .report import Report
from .usage import cpu_seconds

# The most that a new assignment may cost with ten times the VTEPs.
MAX_RATIO = 2
_FIRST_VTEP, _MAX_VTEPS, _MAX_VLANS = 10, 240, 4000
_FIRST_VNI = 5000
_PATIENCE = 180.0
# A switchover ends with a compile 6 s after it began, on these timers.
_SWITCHOVER_SECONDS = 7.0
# The share of a CPU below which a control thread is at rest.
_CALM_RATE = 0.03
# A cost of fewer seconds is lost in the variation of the idle use.
_RESOLUTION = 0.02
_FRAMES_PER_SECOND = 4000
_ETHERTYPE = b"\x88\xb5"


@dataclasses.dataclass(frozen=True)
class Size:
    vlans: int
    vteps: int
    macs: int

    @classmethod
    def parse(cls, text: str) -> "Size":
        numbers = [int(word) for word in text.split(",") if word.isdecimal()]
        if len(numbers) != 3 or text.count(",") != 2 or not (1 <= numbers[0] <= _MAX_VLANS and 1 <= numbers[1] <= _MAX_VTEPS):
            raise argparse.ArgumentTypeError(
                f"{text!r} is no size: write VLANS,VTEPS,MACS with 1 to {_MAX_VLANS} VLANs and 1 to {_MAX_VTEPS} VTEPs")
        return cls(*numbers)


SIZES = (Size(200, 20, 5000), Size(4000, 20, 50_000), Size(4000, 200, 50_000))


@dataclasses.dataclass(frozen=True)
class Costs:
    """Seconds of CPU time, and MiB."""

    start: float
    change: float
    assignment: float
    takeover: float
    memory: float


class LargePair(Pair):
    """Each VLAN has a bridge, and each VTEP carries all bridges. The VTEPs are addresses of one kernel."""

    TIMERS = timers.SLOW
    HOSTS = GATEWAYS  # type: ignore[assignment]

    def __init__(self, size: Size) -> None:
        super().__init__(Report())  # type: ignore[no-untyped-call]
        self.size = size
        self.vteps = [f"10.255.0.{_FIRST_VTEP + number}" for number in range(size.vteps)]

    def document(self) -> str:
        vids = range(1, self.size.vlans + 1)
        return json.dumps({
            "hosts": [self.fabric.legs[name].host() for name in GATEWAYS],
            "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": GATEWAYS, "bfd": {"interval": "1s", "multiplier": 5}}],
            "bridges": [{"name": f"b{vid}", "vni": _FIRST_VNI + vid} for vid in vids],
            "vlanLinks": [{"gatewayBridge": "gw", "vid": vid, "bridge": f"b{vid}"} for vid in vids],
            "tunnels": [{"name": f"hv-{number}", "zone": "dc", "remote": address, "vnis": "all"}
                        for number, address in enumerate(self.vteps)],
            **self.physical()})

    def add_vteps(self) -> socket.socket:
        """Returns the socket that sends and receives for all of them."""
        space = self.fabric.space
        run("ip", "-n", space, "-batch", "-", input="".join(f"address add {one}/24 dev segment\n" for one in self.vteps))
        with inside(space):
            vxlan = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.lab.on_close(vxlan.close)
        vxlan.bind(("0.0.0.0", 4789))
        return vxlan

    def teach_macs(self, vxlan: socket.socket) -> None:
        """Half of the MACs are VMs behind the VTEPs. The others are servers, of which each sends to one VM."""
        with inside(self.stations):
            trunk = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
        self.lab.on_close(trunk.close)
        trunk.bind(("server", 0))

        def from_vm(vid: int, vtep: str, vm: bytes, _: bytes) -> None:
            packet = struct.pack("!II", 8 << 24, (_FIRST_VNI + vid) << 8) + (b"\xff" * 6 + vm + _ETHERTYPE).ljust(60, b"\0")
            source = (socket.IPPROTO_IP, 8, struct.pack("I4s4x", 0, socket.inet_aton(vtep)))  # IP_PKTINFO
            for name in GATEWAYS:
                vxlan.sendmsg([packet], [source], 0, (self.fabric.legs[name].v4, 4789))

        def from_server(vid: int, _: str, vm: bytes, server: bytes) -> None:
            trunk.send((vm + server + struct.pack("!HH", 0x8100, vid) + _ETHERTYPE).ljust(64, b"\0"))

        def are_known() -> bool:
            tables = [gateway.read("status").get("macTable", {}) for gateway in self.gateways.values()]
            return all(int(table.get("entries", 0)) >= self.size.macs // 2 * 2 for table in tables)

        for _ in range(5):
            for send in (from_vm, from_server):
                for number in range(self.size.macs // 2):
                    vtep = self.vteps[(number + number // self.size.vlans) % self.size.vteps]
                    send(1 + number % self.size.vlans, vtep, *(kind + struct.pack("!I", number) for kind in (b"RV", b"RS")))
                    if number % 20 == 0:
                        time.sleep(20 / _FRAMES_PER_SECOND)
            if wait_until(are_known, 5, 0.5):
                return
        raise LabError(f"the gateways do not learn {self.size.macs} MACs")

    def settle(self) -> bool:
        """Unlike a small pair, it does not list its peers, each of which names all bridges."""
        for gateway in self.gateways.values():
            gateway.wait_programmed(int(_PATIENCE))
        self.wait_redundant()
        return True

    def wait_redundant(self) -> None:
        if not wait_until(self.is_redundant, _PATIENCE, 1):
            raise LabError(f"the pair is not redundant: {[one.conditions() for one in self.gateways.values()]}")


def _pid(gateway: Gateway) -> int:
    if gateway.daemon is None:
        raise LabError(f"{gateway.name} has not been started")
    return int(gateway.daemon.pid)


def _generation(gateway: Gateway) -> int:
    """The newest assignment that a gateway has begun to compile."""
    return int(re.findall(r"assignment has changed.* generation=(\d+)", gateway.log(100_000))[-1])


def _cpu(gateways: Sequence[Gateway]) -> float:
    """The mean CPU time so far of the threads that compile and publish tables."""
    return statistics.mean(cpu_seconds(_pid(gateway))["sluice-control"] for gateway in gateways)


def _wait_compiled(gateways: Sequence[Gateway]) -> None:
    def is_calm() -> bool:
        before = _cpu(gateways)
        time.sleep(1)
        return _cpu(gateways) - before < _CALM_RATE
    if not wait_until(is_calm, _PATIENCE):
        raise LabError("a gateway does not stop compiling")


def _idle_rate(gateways: Sequence[Gateway]) -> float:
    _wait_compiled(gateways)
    began, before = time.monotonic(), _cpu(gateways)
    time.sleep(2)
    return (_cpu(gateways) - before) / (time.monotonic() - began)


def _cost(gateways: Sequence[Gateway], idle_rate: float, action: Callable[[], object], seconds: float = 0) -> float:
    """The CPU time of an action and of at least `seconds` after it, less the idle use."""
    began, before = time.monotonic(), _cpu(gateways)
    action()
    time.sleep(seconds)
    _wait_compiled(gateways)
    return max(0.0, _cpu(gateways) - before - idle_rate * (time.monotonic() - began))


def _drain(gateway: Gateway) -> None:
    """On a busy machine the command stops waiting before the VLANs have moved."""
    def is_done() -> bool:
        done = gateway.cli("drain", gateway.name, check=False)
        if done.returncode not in (0, TIMED_OUT):
            raise LabError(f"{gateway.name} cannot be drained: {done.stderr}")
        return bool(done.returncode == 0)
    if not wait_until(is_done, _PATIENCE, 1):
        raise LabError(f"{gateway.name} keeps its VLANs")


def _assignment(pair: LargePair) -> float:
    """Each gateway is drained and undrained in turn. The first drain only gives all VLANs to one gateway."""
    both = list(pair.gateways.values())
    _drain(both[1])
    both[1].cli("undrain", both[1].name)
    time.sleep(_SWITCHOVER_SECONDS)
    pair.wait_redundant()
    idle_rate, first, seconds = _idle_rate(both), _generation(both[0]), 0.0
    for gateway in both:
        seconds += _cost(both, idle_rate, functools.partial(_drain, gateway), _SWITCHOVER_SECONDS)
        seconds += _cost(both, idle_rate, functools.partial(gateway.cli, "undrain", gateway.name), 2)
    return seconds / (_generation(both[0]) - first)


def _change(gateways: Sequence[Gateway]) -> float:
    """One more VLAN is created and deleted ten times. The idle use stays in, since it varies by more than a change costs."""
    _wait_compiled(gateways)

    def churn() -> None:
        for _ in range(10):
            gateways[0].cli("create", "vlans", "4090", "vni=99999")
            gateways[0].cli("delete", "vlans", "4090")
    return _cost(gateways, 0, churn) / 20


def _memory(gateway: Gateway) -> float:
    return int(pathlib.Path(f"/proc/{_pid(gateway)}/status").read_text().split("RssAnon:")[1].split()[0]) / 1024


def measure(size: Size) -> Costs:
    with LargePair(size) as pair:
        vxlan = pair.add_vteps()
        pair.form()
        forwarder, backup = both = list(pair.gateways.values())
        # These come before the MACs, so that they include no announcements.
        change, assignment = _change(both), _assignment(pair)
        generation = _generation(backup)

        def fail() -> None:
            forwarder.kill()
            if not wait_until(lambda: _generation(backup) > generation, _PATIENCE, 0.2):
                raise LabError("no assignment follows the takeover")
        # The loss of the tunnel to the dead gateway causes one more compile.
        takeover = _cost([backup], _idle_rate([backup]), fail, 5)
        forwarder.restart(seconds=_PATIENCE)
        pair.wait_redundant()
        pair.teach_macs(vxlan)
        memory = statistics.mean(_memory(gateway) for gateway in both)
        forwarder.stop()
        forwarder.restart(seconds=_PATIENCE)
        pair.wait_redundant()
        # Workers poll, so their time says nothing.
        start = sum(seconds for name, seconds in cpu_seconds(_pid(forwarder)).items() if not name.startswith("sluice-work"))
        return Costs(start, change, assignment, takeover, memory)


def main() -> None:
    parser = argparse.ArgumentParser(prog="./scripts/bench scale", description=__doc__)
    parser.add_argument("sizes", nargs="*", type=Size.parse, metavar="VLANS,VTEPS,MACS", help="instead of the manual's sizes")
    sizes = parser.parse_args().sizes or SIZES
    print("| VLANs | VTEPs | MACs | start | change | new assignment | takeover | memory |\n" + "|--:" * 8 + "|", flush=True)
    costs = {}
    for size in sizes:
        cost = costs[size] = measure(size)
        print(f"| {size.vlans} | {size.vteps} | {size.macs:,} | {cost.start:.1f} s | {cost.change * 1000:.0f} ms "
              f"| {cost.assignment:.2f} s | {cost.takeover:.2f} s | {cost.memory:.0f} MiB |", flush=True)
    for small, cost in costs.items():
        if large := costs.get(dataclasses.replace(small, vteps=small.vteps * 10)):
            ratio = large.assignment / max(cost.assignment, _RESOLUTION)
            print(f"\nAt {small.vlans} VLANs a new assignment costs {ratio:.1f} times as much with ten times the VTEPs.")
            if ratio > MAX_RATIO:
                raise LabError(f"that is more than {MAX_RATIO} times")


if __name__ == "__main__":
    try:
        main()
    except LabError as error:
        sys.exit(f"error: {error}")
