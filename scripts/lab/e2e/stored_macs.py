"""A site whose hosts are all killed floods no unicast to the MACs that had settled: `./scripts/soak restart`."""

import contextlib
import json
import time

from .. import timers
from ..capture import Port
from ..netns import LabError, wait_until
from ..parts import IS_THOROUGH, Part, Tier
from ..report import Report
from ..wire import Tag, ethernet
from .pair import COMPUTE, GATEWAYS, VID, WITNESS, Pair

PART = Part(command="soak restart", tier=Tier.CI)
_PER_SIDE = 50_000 if IS_THOROUGH else 2000
_BURST = 100
_ETHERTYPE = 0x88B5
_PATIENCE = 120.0
_LIFETIME = 30  # seconds, of a restored MAC
# Two scans of the MAC table.
_QUIET_SECONDS = 22


class _SlowPair(Pair):
    """On the default timers a stall of the machine causes a takeover, which writes to the store."""

    TIMERS = timers.SLOW


class Side:
    """The end hosts behind one port. Only number 0 speaks after the restart."""

    def __init__(self, port: Port, number: int, vid: int | None) -> None:
        self.port, self._prefix, self._tags = port, f"02:00:{number:02x}", (Tag(vid),) if vid else ()

    def mac(self, host: int) -> str:
        return f"{self._prefix}:{host.to_bytes(3, 'big').hex(':')}"

    def send(self, host: int, to: str, number: int = 0) -> None:
        self.port.send(ethernet(to, self.mac(host), _ETHERTYPE, number.to_bytes(46, "big"), self._tags))


class Traffic:
    """Numbered unicast between the sides, to silent end hosts. The `bystanders` get only flooded frames."""

    def __init__(self, sides: list[Side], bystanders: list[Port]) -> None:
        self._sides, self._bystanders, self._sent = sides, bystanders, 0

    def sample(self, count: int) -> tuple[int, int]:
        """Sends so many frames each way, 200 a second, and counts them as `since` does."""
        first = self._sent
        for _ in range(count):
            for source, target in (self._sides, self._sides[::-1]):
                self._sent += 1
                source.send(0, target.mac(1 + self._sent * 7919 % (_PER_SIDE - 1)), self._sent)
            time.sleep(0.005)
        return self.since(first)

    def is_switched(self) -> bool:
        """Whether frames arrive both ways, and none is flooded."""
        arrived, flooded = self.sample(40)
        return arrived > 60 and not flooded

    def since(self, first: int) -> tuple[int, int]:
        """How many of the frames after `first` have arrived, and how many of those were flooded."""
        arrived, flooded = (
            {number for port in ports for frame in port.recorder.since()
             if first < (number := int.from_bytes(frame.payload, "big")) <= self._sent}
            for ports in ([side.port for side in self._sides], self._bystanders))
        return len(arrived), len(arrived & flooded)


def _known(pair: Pair) -> list[int]:
    return [int(host.read("macs", check=False, pageSize=1).get("totalSize", 0)) for host in pair.gateways.values()]


def _teach(pair: Pair, sides: list[Side]) -> bool:
    """Each end host sends to number 0 of the other side, so that little is flooded."""
    for host in range(_PER_SIDE):
        for source, target in (sides, sides[::-1]):
            source.send(host, target.mac(0))
        if host % _BURST == 0:
            time.sleep(0.02)
    return bool(wait_until(lambda: min(_known(pair)) >= 2 * _PER_SIDE, 3, 0.3))


def _restart(pair: Pair, traffic: Traffic) -> None:
    for name in (*pair.HOSTS, WITNESS):
        pair.kill(name)
    for host in pair.gateways.values():
        host.restart(ready=False)
    pair.witness.start()
    if not wait_until(lambda: traffic.sample(40)[0] > 60, _PATIENCE, 0):
        raise LabError("no frames pass after the restart")


def _outlives_a_flap(pair: Pair, mac: str) -> bool:
    """Whether a restored MAC of the compute host goes with its tunnel, and returns with it."""
    def is_restored() -> bool:
        return "restored" in pair.gateways[GATEWAYS[0]].said("fdb", "show", "--mac", mac)
    reconnect = pair.blackhole(COMPUTE)
    is_gone = wait_until(lambda: not is_restored(), _LIFETIME, 0.5)
    reconnect()
    return bool(is_gone and wait_until(is_restored, _LIFETIME / 2, 0.5))


def _floods(report: Report, pair: Pair, traffic: Traffic, silent: str) -> None:
    for _ in range(3):
        began = time.monotonic()
        _restart(pair, traffic)
        is_switched, known = any(traffic.is_switched() for _ in range(5)), _known(pair)
        # A restart that is so slow that the MACs expire shows nothing.
        if time.monotonic() < began + _LIFETIME:
            break
    report.check("after kill -9 of every host, unicast passes without flooding", is_switched, known)
    if IS_THOROUGH:
        traffic.sample(500)
        arrived, flooded = traffic.since(0)
        report.say(f"{flooded} of the first {arrived} frames that arrived were flooded")
        report.check("under 1 % of the unicast is flooded", 100 * flooded < arrived)
    report.check("a tunnel that goes down during the start gets its MACs again", _outlives_a_flap(pair, silent))
    for host in pair.gateways.values():
        host.cli("fdb", "flush", "--all")
    report.check("after a flush, the same unicast is flooded", wait_until(lambda: traffic.sample(40)[1] > 60, _PATIENCE, 0))


def run(report: Report) -> None:
    report.title(f"A restart with {2 * _PER_SIDE} settled MACs")
    with _SlowPair(report) as pair, contextlib.ExitStack() as stack:
        pair.form()
        servers, vms, *bystanders = (stack.enter_context(contextlib.closing(Port(pair.stations, device)))
                                     for device in ("server", COMPUTE, *GATEWAYS))
        sides, host = [Side(servers, 1, VID), Side(vms, 2, None)], pair.gateways[COMPUTE]
        revision = host.cluster()["revision"]
        if not wait_until(lambda: _teach(pair, sides), _PATIENCE):
            raise LabError(f"the hosts learn only {_known(pair)} MACs")
        for port in (servers, vms, *bystanders):
            port.recorder.forget()
        began = time.monotonic()
        report.check("the store gets all MACs",
                     host.wait_cluster(lambda cluster: int(cluster.get("storedMacs", 0)) >= 2 * _PER_SIDE, _PATIENCE))
        report.say(f"that took {time.monotonic() - began:.0f} s")
        report.check("and the site no new revision", host.cluster()["revision"] == revision)
        if IS_THOROUGH:
            index = host.json("cluster", "hash")["index"]
            time.sleep(_QUIET_SECONDS)
            report.check("a settled site writes nothing", host.json("cluster", "hash")["index"] == index)
        if not timers.FAILOVER:
            # The default timers leave the least time to restore the MACs before frames pass.
            host.apply(json.dumps({"failover": {}}))
            pair.settle()
        _floods(report, pair, Traffic(sides, bystanders), sides[1].mac(1))
