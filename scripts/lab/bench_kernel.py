"""`./scripts/bench kernel`: a TCP stream and short frames through Sluice on `af_packet`, beside a Linux bridge.

A veth runs the receiver's stack on the sender's CPU, so only the CPU time of the whole path compares the two gateways.
docs/develop/benchmarks.md explains the rows.
"""

import argparse
import contextlib
import json
import os
import pathlib
import resource
import socket
import statistics
import subprocess
import sys
import time

from .kernel_path import GUEST, SERVER, KernelPath
from .netns import PATIENCE, Lab, LabError, inside, wait_until

DIRECTIONS = {"into VXLAN": False, "out of VXLAN": True}
# Makes a frame of 64 bytes.
_SHORT_PAYLOAD = bytes(18)


def _thread_seconds(folder: str, name: str) -> float:
    """The CPU time of the processes or threads in a folder of /proc whose names begin with `name`."""
    nanoseconds = 0
    for task in pathlib.Path(folder).glob("[0-9]*"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it has ended
            if (task / "comm").read_bytes().startswith(name.encode()):
                nanoseconds += int((task / "schedstat").read_text().split()[0])
    return nanoseconds / 1e9


def _cpu_seconds(path: KernelPath) -> float:
    """That of the programs that have ended, of deferred work in the kernel, and of Sluice's workers."""
    ended = resource.getrusage(resource.RUSAGE_CHILDREN)
    daemon = path.gateway.daemon if path.gateway else None
    workers = _thread_seconds(f"/proc/{daemon.pid}/task", "sluice-work") if daemon else 0.0
    return ended.ru_utime + ended.ru_stime + _thread_seconds("/proc", "ksoftirqd/") + workers


def _stream(lab: Lab, path: KernelPath, seconds: int, is_reverse: bool) -> dict[str, float]:
    options = ["--reverse"] if is_reverse else []
    listener = lab.spawn(path.vtep, "iperf3", "--server", "--one-off", "--bind", GUEST, stdout=subprocess.DEVNULL)
    if not wait_until(lambda: lab.execute(path.vtep, "ss", "-Hltn").stdout, PATIENCE):
        raise LabError("iperf3 does not listen")
    before = _cpu_seconds(path)
    report = json.loads(lab.execute(path.server, "iperf3", "--client", GUEST, "--json", "--time", seconds, *options,
                                    timeout=seconds + PATIENCE).stdout)
    if "error" in report:
        raise LabError(f"iperf3: {report['error']}")
    listener.wait(PATIENCE)
    received = report["end"]["sum_received"]
    if not received["bytes"]:
        raise LabError("no byte has arrived: look for other load on this machine")
    return {"CPU ns/kB": (_cpu_seconds(path) - before) / received["bytes"] * 1e12, "Gbit/s": received["bits_per_second"] / 1e9}


def _discarded_datagrams(namespace: str) -> int:
    with inside(namespace):
        lines = pathlib.Path("/proc/thread-self/net/snmp").read_text().splitlines()
    names, values = (line.split() for line in lines if line.startswith("Udp:"))
    return int(values[names.index("RcvbufErrors")])


def _short_frames(path: KernelPath, seconds: int, is_reverse: bool) -> dict[str, float]:
    """Floods a socket that nobody reads. The sender's time is divided by all its frames, the rest by those that arrive."""
    source, target, address = (path.vtep, path.server, SERVER) if is_reverse else (path.server, path.vtep, GUEST)
    with inside(source):
        sender = socket.socket(type=socket.SOCK_DGRAM)
    with inside(target):
        sink = socket.socket(type=socket.SOCK_DGRAM)
    with sender, sink:
        sink.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
        sink.bind((address, 0))
        sender.connect(sink.getsockname())
        arrived, others, own = -_discarded_datagrams(target), -_cpu_seconds(path), -time.thread_time()
        sent, end = 0, time.monotonic() + seconds
        while time.monotonic() < end:
            sent += sum(sender.send(_SHORT_PAYLOAD) > 0 for _ in range(64))
        own += time.thread_time()
        time.sleep(0.05)
        arrived, others = arrived + _discarded_datagrams(target), others + _cpu_seconds(path)
    if not arrived:
        raise LabError("no short frame has arrived: look for other load on this machine")
    return {"CPU ns/short frame": (own / sent + others / arrived) * 1e9}


def _paths(lab: Lab, ip_version: int) -> dict[str, KernelPath]:
    paths = {name: KernelPath(lab, with_sluice=name == "Sluice", ip_version=ip_version) for name in ("Sluice", "Linux")}
    if folder := os.environ.get("SLUICE_OLD_RELEASE"):
        os.environ["SLUICED"] = os.path.join(folder, "sluiced")
        if not os.access(os.environ["SLUICED"], os.X_OK):
            raise LabError(f"SLUICE_OLD_RELEASE is {folder!r}: name a folder with sluiced")
        paths["older"] = KernelPath(lab, with_sluice=True, ip_version=ip_version, name="older")
    return paths


def _measure(rounds: int, seconds: int, ip_version: int) -> dict[str, dict[str, list[float]]]:
    """Returns the samples of each row and gateway."""
    rows: dict[str, dict[str, list[float]]] = {}
    with Lab() as lab:
        paths = _paths(lab, ip_version)
        for number in range(1, rounds + 1):
            print(f"round {number} of {rounds}", file=sys.stderr)
            for direction, is_reverse in DIRECTIONS.items():
                for name, path in paths.items() if number % 2 else reversed(paths.items()):
                    figures = _stream(lab, path, seconds, is_reverse) | _short_frames(path, seconds, is_reverse)
                    for unit, figure in figures.items():
                        rows.setdefault(f"{direction}, {unit}", {}).setdefault(name, []).append(figure)
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(prog="./scripts/bench kernel", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="paired rounds (5)")
    parser.add_argument("--seconds", type=int, default=2, help="of each stream (2)")
    parser.add_argument("--ip-version", type=int, choices=(4, 6), default=4, help="of the underlay (4)")
    options = parser.parse_args()
    if min(options.rounds, options.seconds) < 1:
        parser.error("--rounds and --seconds must be at least 1")
    os.environ.pop("SLUICE_LAB_IDLE_SLEEP", None)
    rows = _measure(options.rounds, options.seconds, options.ip_version)
    for peer in list(next(iter(rows.values())))[1:]:
        print(f"{'':34}{'Sluice':>9}{peer:>9}  ratio (range)")
        for row, samples in rows.items():
            ours, theirs = samples["Sluice"], samples[peer]
            ratios = [one / other for one, other in zip(ours, theirs, strict=True)]
            print(f"{row:34}{statistics.median(ours):9.1f}{statistics.median(theirs):9.1f}"
                  f"  {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})")


if __name__ == "__main__":
    try:
        main()
    except LabError as error:
        sys.exit(f"error: {error}")
