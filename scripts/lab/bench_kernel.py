"""`./scripts/bench kernel`: one TCP stream through Sluice on `af_packet`, beside a Linux bridge with a VXLAN device.

A veth runs the receiver's stack on the sender's CPU, so only the CPU time of the whole path compares the two gateways.
docs/develop/benchmarks.md explains the rows.
"""

import argparse
import contextlib
import json
import os
import pathlib
import resource
import statistics
import subprocess
import sys

from .kernel_path import GUEST, KernelPath
from .netns import PATIENCE, Lab, LabError, wait_until

DIRECTIONS = {"into VXLAN": (), "out of VXLAN": ("--reverse",)}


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


def _stream(lab: Lab, path: KernelPath, seconds: int, options: tuple[str, ...]) -> dict[str, float]:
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


def _measure(rounds: int, seconds: int, ip_version: int) -> dict[str, tuple[list[float], list[float]]]:
    """Returns the samples of each row: Sluice's, and Linux's."""
    rows: dict[str, tuple[list[float], list[float]]] = {}
    with Lab() as lab:
        paths = [KernelPath(lab, with_sluice=with_sluice, ip_version=ip_version) for with_sluice in (True, False)]
        for number in range(1, rounds + 1):
            print(f"round {number} of {rounds}", file=sys.stderr)
            for direction, options in DIRECTIONS.items():
                for side in (0, 1) if number % 2 else (1, 0):
                    for unit, figure in _stream(lab, paths[side], seconds, options).items():
                        rows.setdefault(f"{direction}, {unit}", ([], []))[side].append(figure)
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
    print(f"{'':26}{'Sluice':>9}{'Linux':>9}  ratio (range)")
    for row, (ours, theirs) in rows.items():
        ratios = [one / other for one, other in zip(ours, theirs, strict=True)]
        print(f"{row:26}{statistics.median(ours):9.1f}{statistics.median(theirs):9.1f}"
              f"  {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})")


if __name__ == "__main__":
    try:
        main()
    except LabError as error:
        sys.exit(f"error: {error}")
