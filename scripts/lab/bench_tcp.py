"""`./scripts/bench tcp`: TCP between two guests with TSO, through Sluice and through Open vSwitch with DPDK.

The switch polls on one CPU, and the guests have the others. docs/develop/benchmarks.md explains the rows.
"""

import argparse
import http.client
import json
import os
import pathlib
import re
import statistics
import struct
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import closing

from . import virtio
from .gateway import Gateway
from .guest import Guest
from .netns import PATIENCE, Lab, LabError, inside, run, wait_listening, wait_until

VSWITCHD = "/usr/lib/openvswitch-switch-dpdk/ovs-vswitchd-dpdk"
PORTS = ("client", "server", "source", "sink")
ROWS = ("TCP, Gbit/s", "TCP, Gbit per busy second", "prepared super-frames, Gbit/s")
METRICS_PORT = 9100
MSS, SEGMENTS = 1448, 45
# Prepared super-frames under way: fewer than the receive ring holds.
WINDOW = 48


class Sluice:
    name = "Sluice"

    def __init__(self, lab: Lab, cpu: int) -> None:
        self._namespace = lab.quiet_namespace("switch")
        interfaces = {port: {"kind": "vhost-user", "role": "client", "socket": lab.path(port), "tso": True}
                      for port in PORTS}
        gateway = Gateway(lab, self._namespace, interfaces)
        gateway.write_node_file(interfaces, f'cores = "{cpu}"\nmetrics.listen = "127.0.0.1:{METRICS_PORT}"')
        gateway.start(json.dumps({
            "hosts": [{"name": gateway.name}], "bridges": [{"name": "b"}],
            "accessPorts": [{"name": port, "bridge": "b", "host": gateway.name, "interface": port} for port in PORTS]}))
        # The lab runs a gateway ahead of other programs; here it has the same chances as its peer.
        os.setpriority(os.PRIO_PROCESS, gateway.worker(), os.getpriority(os.PRIO_PROCESS, 0))

    def _busy_seconds(self) -> float:
        time.sleep(0.2)  # the metric lags behind the worker
        with inside(self._namespace), closing(http.client.HTTPConnection("127.0.0.1", METRICS_PORT)) as connection:
            connection.request("GET", "/metrics")
            metrics = connection.getresponse().read().decode()
        return float(re.findall(r"^sluice_worker_busy_seconds_total\S* (\S+)", metrics, re.MULTILINE)[0])

    def stopwatch(self) -> Callable[[], float]:
        """Tells the time that the switch has spent since now in polls that found frames."""
        before = self._busy_seconds()
        return lambda: self._busy_seconds() - before


class OpenVswitch:
    name = "Open vSwitch"

    def __init__(self, lab: Lab, cpu: int) -> None:
        self._env = {**os.environ, "OVS_RUNDIR": lab.path(""), "RUNTIME_DIRECTORY": lab.path("")}
        self._control = lab.path("vswitchd.ctl")
        namespace, database = lab.quiet_namespace("switch"), lab.path("conf.db")
        run("ovsdb-tool", "create", database, "/usr/share/openvswitch/vswitch.ovsschema")
        lab.spawn(namespace, "ovsdb-server", database, f"--remote=punix:{lab.path('db.sock')}", "-vconsole:err",
                  env=self._env)
        wait_listening(lab.path("db.sock"))
        has_hugepages = re.search(r"HugePages_Free: +[1-9]", pathlib.Path("/proc/meminfo").read_text("ascii"))
        memory = "--in-memory" if has_hugepages else "--legacy-mem --no-huge -m 1024"
        settings = ("dpdk-init=true", f'dpdk-extra="{memory} --no-pci --no-telemetry"', "per-port-memory=true",
                    f"dpdk-lcore-mask={1 << min(os.sched_getaffinity(0)):#x}", f"pmd-cpu-mask={1 << cpu:#x}",
                    "userspace-tso-enable=true")
        self._vsctl("--no-wait init -- set Open_vSwitch .", *(f"other_config:{setting}" for setting in settings))
        lab.spawn(namespace, VSWITCHD, f"--unixctl={self._control}", "-vconsole:err",
                  env=self._env, stdout=subprocess.DEVNULL)
        self._vsctl("add-br b -- set bridge b datapath_type=netdev")
        for port in PORTS:
            self._vsctl(f"add-port b {port} -- set interface {port} type=dpdkvhostuserclient",
                        f"options:vhost-server-path={lab.path(port)}")

    def _vsctl(self, words: str, *more: str) -> None:
        run("ovs-vsctl", "--retry", "--timeout=30", *words.split(), *more, env=self._env)

    def stopwatch(self) -> Callable[[], float]:
        run("ovs-appctl", "-t", self._control, "dpif-netdev/pmd-stats-clear")
        began = time.monotonic()

        def busy_seconds() -> float:
            said = run("ovs-appctl", "-t", self._control, "dpif-netdev/pmd-stats-show").stdout
            idle, busy = map(int, re.findall(r"(?:idle|processing) cycles: (\d+)", said)[:2])
            return (time.monotonic() - began) * busy / (idle + busy)
        return busy_seconds


def _tcp(lab: Lab, switch: Sluice | OpenVswitch, client: Guest, server: Guest, seconds: int) -> tuple[float, float]:
    """Gbit of payload per second, and per second in which the switch was busy."""
    for number, guest in enumerate((client, server), 1):
        if guest.wait_attached() != virtio.OFFLOADS:
            raise LabError(f"{switch.name} does not offer TSO")
        guest.ip(f"address add 192.0.2.{number}/24 dev eth0")
    lab.spawn(server.namespace, "iperf3", "--server", stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def gigabits(*limit: object) -> tuple[float, float]:
        wait_until(lambda: lab.execute(server.namespace, "ss", "-Hltn").stdout, PATIENCE)
        done = lab.execute(client.namespace, "iperf3", "--client", "192.0.2.2", "--congestion", "cubic", "--zerocopy",
                           "--json", *limit, timeout=seconds + PATIENCE)
        result = json.loads(done.stdout)
        if "error" in result:
            raise LabError(f"iperf3 through {switch.name}: {result['error']}")
        received = result["end"]["sum_received"]
        return received["bytes"] * 8e-9, received["seconds"]

    gigabits("--bytes", "100M")  # warms up
    busy_seconds = switch.stopwatch()
    carried, elapsed = gigabits("--time", seconds)
    return carried / elapsed, carried / busy_seconds()


def _super_frame(destination: int, source: int) -> bytes:
    ethernet = bytes([2, 0, 0, 0, 0, destination, 2, 0, 0, 0, 0, source, 8, 0])
    ip = struct.pack("!BxH4xBB2x8B", 0x45, 40 + MSS * SEGMENTS, 64, 6, 192, 0, 2, source, 192, 0, 2, destination)
    tcp = struct.pack("!HH8xBB6x", source, destination, 0x50, 0x10)
    return virtio.HEADER.pack(1, 1, 54, MSS, 34, 16, 0) + ethernet + ip + tcp + os.urandom(MSS * SEGMENTS)


def _prepared(source: virtio.Driver, sink: virtio.Driver, seconds: int) -> float:
    """Gbit of payload per second between two drivers that only move the indices of their rings."""
    message = _super_frame(4, 3)

    def passes_whole() -> bool:
        sink.send(_super_frame(3, 4))
        source.send(message)
        return message[-MSS * SEGMENTS:] in [b"".join(pieces)[-MSS * SEGMENTS:] for pieces in sink.arrivals()]

    if not wait_until(passes_whole, 3.0, every=0.05):
        raise LabError("a super-frame does not pass whole")
    source.fill(message)
    sent = received = 0
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        received += sum(len(first) + len(second) == len(message) for first, second in sink.arrivals())
        while sent - received < WINDOW:
            source.submit(len(message))
            sent += 1
    return received * MSS * SEGMENTS * 8e-9 / seconds


def _trial(kind: type[Sluice | OpenVswitch], seconds: int) -> tuple[float, ...]:
    """A figure for each of ROWS."""
    cpus = os.sched_getaffinity(0)
    with Lab() as lab:
        os.sched_setaffinity(0, cpus - {max(cpus)})
        client, server = (Guest(lab, port, lab.path(port)) for port in PORTS[:2])
        source, sink = (virtio.listen(lab.path(port)) for port in PORTS[2:])
        os.sched_setaffinity(0, cpus)
        switch = kind(lab, max(cpus))
        os.sched_setaffinity(0, cpus - {max(cpus)})
        tcp = _tcp(lab, switch, client, server, seconds)
        with closing(virtio.Driver(source)) as sender, closing(virtio.Driver(sink)) as receiver:
            prepared = _prepared(sender, receiver, seconds)
    os.sched_setaffinity(0, cpus)
    return *tcp, prepared


def main() -> None:
    parser = argparse.ArgumentParser(prog="./scripts/bench tcp", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="paired rounds (5)")
    parser.add_argument("--seconds", type=int, default=2, help="of each measurement (2)")
    options = parser.parse_args()
    if min(options.rounds, options.seconds) < 1:
        parser.error("--rounds and --seconds must be at least 1")
    if len(os.sched_getaffinity(0)) < 2:
        raise LabError("this needs two CPUs: one for the switch, and one for the guests")
    trials: dict[type[Sluice | OpenVswitch], list[tuple[float, ...]]] = {Sluice: [], OpenVswitch: []}
    for number in range(1, options.rounds + 1):
        for kind in trials if number % 2 else reversed(trials):
            trials[kind].append(_trial(kind, options.seconds))
            print(f"round {number}, {kind.name}:", *(f"{figure:.1f}" for figure in trials[kind][-1]), file=sys.stderr)
    print(f"{'':30}{Sluice.name:>8}{OpenVswitch.name:>14}  ratio (range)")
    for index, row in enumerate(ROWS):
        ours, theirs = ([trial[index] for trial in of_switch] for of_switch in trials.values())
        ratios = [one / other for one, other in zip(ours, theirs, strict=True)]
        print(f"{row:30}{statistics.median(ours):8.1f}{statistics.median(theirs):14.1f}"
              f"  {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})")


if __name__ == "__main__":
    try:
        main()
    except LabError as error:
        sys.exit(f"error: {error}")
