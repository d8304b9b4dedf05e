"""SIGTERM loses no frame to silent VMs, although their announcements take longer than the usual relay."""

import contextlib
import signal
import time

from .. import timers
from ..capture import Port
from ..netns import PATIENCE, LabError, wait_until
from ..parts import Part, Tier
from ..report import Report
from .pair import COMPUTE, GATEWAYS, VID, Pair
from .stored_macs import Side

PART = Part(tier=Tier.CI)
# The first round takes 9 s. On slow timers, the usual relay ends after 5.9 s.
_VMS, _RATE = 900, 100
_PAUSE_SECONDS = 0.05


def _teach(pair: Pair, server: Side, vms: Side) -> bool:
    server.send(0, vms.mac(0))
    for number in range(_VMS):
        vms.send(number, server.mac(0))
        time.sleep(0.001)
    return all(int(pair.gateways[name].read("macs", pageSize=1).get("totalSize", 0)) > _VMS for name in GATEWAYS)


def run(report: Report) -> None:
    report.title(f"A stop, with {_VMS} silent VMs and {_RATE} announcements a second")
    with Pair(report) as pair, contextlib.ExitStack() as stack:
        for name in GATEWAYS:
            pair.gateways[name].rewrite_node_file(f"announce_rate = {_RATE}")
        pair.form()
        ports = [stack.enter_context(contextlib.closing(Port(pair.stations, name))) for name in ("server", COMPUTE)]
        server, vms = Side(ports[0], 1, VID), Side(ports[1], 2, None)
        is_ready = wait_until(pair.is_redundant, PATIENCE) and wait_until(lambda: _teach(pair, server, vms), PATIENCE)
        holder = pair.holder()
        if not is_ready or holder is None:
            raise LabError("the pair does not become redundant, or does not learn the VMs")

        daemon, stalls, sent = pair.gateways[holder].daemon, timers.Stalls(), set()
        daemon.send_signal(signal.SIGTERM)
        # Each VM gets one frame at most, so no repair of a stray can hide a stale entry.
        while daemon.poll() is None and len(sent) < _VMS:
            number = len(sent) + 1
            server.send(0, vms.mac(number * 7919 % _VMS), number)
            sent.add(number)
            time.sleep(_PAUSE_SECONDS)
        log = next(pair.gateways[name] for name in GATEWAYS if name != holder).log(50)
        report.check("the daemon stays until its successor has announced", f"took over from {holder}" in log, log)

        def arrived() -> list[int]:
            numbers = (int.from_bytes(frame.payload, "big") for frame in vms.port.recorder.since())
            return [number for number in numbers if number in sent]

        wait_until(lambda: set(arrived()) == sent, 3)
        report.check("it then ends in order", daemon.poll() == 0, daemon.poll())
        report.check("no frame arrives twice", len(arrived()) == len(set(arrived())))
        lost = sorted(sent - set(arrived()))
        timers.check_lossless(report, "from the signal to the exit", len(lost), stalls.seconds(), lost)
