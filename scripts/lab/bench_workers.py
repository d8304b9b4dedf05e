"""`./scripts/bench workers`: the daemon on the main job with one worker and with several, in turns.

`net_pcap` replays the traffic, so no core is needed for a generator. docs/develop/benchmarks.md has the method.
"""

import argparse
import collections
import contextlib
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import worker_profile

from . import replay, usage
from .control import Control
from .netns import LabError, wait_until

DEVICE = Path(__file__).resolve().parents[2] / "perf/devices/sluice"
# A turn is much shorter than the lease, and than the machine's changes of speed.
TURN_SECONDS, TURNS = 0.2, 5
START_SECONDS = 90
# The share of frames that may be dropped or flooded: the replayed LACPDUs and ARP replies exceed their rate limits.
STRAY_MAX = 0.001


class Turn(NamedTuple):
    rate: float
    """Million frames a second."""
    net_rate: float
    """The same, counting only the time in which the workers had their CPUs."""
    is_clean: bool


class Cluster:
    """An MLAG's two gateways and their witness, as one process group."""

    def __init__(self, folder: Path, cpus: Sequence[int], helper_cpu: int) -> None:
        replay.write(folder, len(cpus))
        settings = {"FOLDER": folder, "CPU": ",".join(map(str, cpus)), "HELPER_CPU": helper_cpu, "ETHDEV": "net_pcap",
                    "WORK": "gateway", "REDUNDANT": "yes", "PASSES": 1, "UNDERLAY": "ipv4", "UNDERLAY_MTU": 1550,
                    "FIRST_VID": replay.FIRST_VID, "VLANS": replay.VLANS, "PEERS": replay.PEERS, "PEERS_PER_VNI": replay.PEERS}
        self._workers = [f"sluice-work-{worker}" for worker in range(len(cpus))]
        self._log, self._control = folder / "device.log", Control(str(folder / "control.sock"))
        with self._log.open("w") as log:
            self._script = subprocess.Popen([DEVICE, "run"], stdin=subprocess.PIPE, stdout=log, stderr=log, process_group=0,
                                            env=os.environ | {name: str(value) for name, value in settings.items()})

    def close(self) -> None:
        self._control.close()
        self.signal(signal.SIGCONT)
        self._script.terminate()
        self._script.communicate()

    def signal(self, number: int) -> None:
        if self._script.poll() is None:
            os.killpg(self._script.pid, number)

    def failure(self, what: str) -> LabError:
        return LabError(f"the gateway with {len(self._workers)} worker(s) {what}; repeat on an idle machine. Its log ends:\n"
                        + "\n".join(self._log.read_text().splitlines()[-15:]))

    def forwards(self) -> bool:
        if self._script.poll() is not None:
            raise self.failure("has ended")
        with contextlib.suppress(LabError):
            return self.turn().is_clean
        return False

    def _daemon(self) -> int:
        """The script starts the measured gateway first."""
        return int(Path(f"/proc/{self._script.pid}/task/{self._script.pid}/children").read_text().split()[0])

    @contextlib.contextmanager
    def profiled(self) -> Iterator[collections.Counter[str]]:
        """Yields the workers' samples by stage, which are counted when the block ends."""
        daemon, data, counts = self._daemon(), self._log.with_name("perf.data"), collections.Counter[str]()
        # perf records until `cat` sees its input closed.
        with subprocess.Popen([*worker_profile.RECORD, "--freq=1000", f"--pid={daemon}", f"--output={data}", "--", "cat"],
                              stdin=subprocess.PIPE):
            yield counts
        samples = worker_profile.read_samples(data, Path(f"/proc/{daemon}/exe").resolve(), f"--comms={','.join(self._workers)}")
        counts.update(sample.stage for sample in samples)

    def turn(self) -> Turn:
        before, began = self._control.get("accounting")["total"], time.monotonic()
        cpu_ms = usage.measure([[self._daemon()]], TURN_SECONDS)[0].cpu_ms
        after, seconds = self._control.get("accounting")["total"], time.monotonic() - began
        sent, dropped, copied = (int(after.get(key, 0)) - int(before.get(key, 0)) for key in ("sent", "dropped", "copied"))
        share = statistics.mean(cpu_ms[worker] for worker in self._workers) / 1000
        rate = sent / seconds / 1e6
        return Turn(rate, rate / (share or 1), dropped + copied < STRAY_MAX * sent)


@contextlib.contextmanager
def _started(cpus: Sequence[int], helper_cpu: int) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory() as folder, contextlib.closing(Cluster(Path(folder), cpus, helper_cpu)) as cluster:
        if not wait_until(cluster.forwards, START_SECONDS, 0.2):
            raise cluster.failure("does not forward every frame")
        yield cluster


def _turn(clusters: Sequence[Cluster]) -> Turn:
    """Measures clusters that run at once, and adds their rates."""
    with ThreadPoolExecutor(len(clusters)) as pool:
        turns = list(pool.map(Cluster.turn, clusters))
    for cluster, turn in zip(clusters, turns, strict=True):
        if not turn.is_clean:
            raise cluster.failure("has dropped or flooded frames")
    return Turn(sum(turn.rate for turn in turns), sum(turn.net_rate for turn in turns), True)


def _round(groups: Sequence[Sequence[Cluster]]) -> list[Turn]:
    """Returns the medians of each group's turns. The clusters of the other groups are stopped meanwhile."""
    turns: list[list[Turn]] = [[] for _ in groups]
    for group, own in [*zip(groups, turns, strict=True)] * TURNS:
        for cluster in {cluster for each in groups for cluster in each}:
            cluster.signal(signal.SIGCONT if cluster in group else signal.SIGSTOP)
        own.append(_turn(group))
    return [Turn(statistics.median(turn.rate for turn in own), statistics.median(turn.net_rate for turn in own), True)
            for own in turns]


def rates_table(headings: tuple[str, str], pairs: Sequence[tuple[Turn, Turn]]) -> str:
    """The median and range of both sides' rates, and of each round's second rate divided by its first."""
    rows = {"by the clock": [(first.rate, second.rate) for first, second in pairs],
            "by the workers' CPU time": [(first.net_rate, second.net_rate) for first, second in pairs]}
    lines = [f"| million frames/s | {headings[0]} | {headings[1]} | ratio |", "|---|---:|---:|---:|"]
    for name, rates in rows.items():
        columns = [*zip(*rates, strict=True), tuple(second / first for first, second in rates)]
        cells = (f" {statistics.median(each):.2f} ({min(each):.2f} to {max(each):.2f}) |" for each in columns)
        lines.append(f"| {name} |" + "".join(cells))
    return "\n".join(lines)


def nanoseconds(workers: int, turns: Sequence[Turn], counts: collections.Counter[str]) -> dict[str, float]:
    """Splits the time that a worker takes for a frame into the stages, and the time without its CPU."""
    whole = 1000 * workers / statistics.median(turn.rate for turn in turns)
    running = 1000 * workers / statistics.median(turn.net_rate for turn in turns)
    stages = {stage: running * counts[stage] / counts.total() for stage in (*worker_profile.STAGES, worker_profile.REST)}
    return stages | {"other threads on the worker's CPU": whole - running, "all": whole}


def main() -> None:
    parser = argparse.ArgumentParser(prog="./scripts/bench workers", description=__doc__)
    parser.add_argument("--workers", type=int, default=2, choices=range(2, 17), metavar="N", help="on the last N CPUs (2)")
    parser.add_argument("--rounds", type=int, default=5, help="of two seconds each (5)")
    parser.add_argument("--quick", action="store_true", help="measure the demo's build instead of a release build")
    parser.add_argument("--profile", action="store_true", help="also show a frame's time in each stage")
    parser.add_argument("--apart", action="store_true",
                        help="also run N gateways of one worker at once: they share nothing, and show what the machine allows")
    options, cpus = parser.parse_args(), sorted(os.sched_getaffinity(0))
    if options.workers > len(cpus):
        parser.error(f"--workers {options.workers} needs as many CPUs, and there are {len(cpus)}")
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    used = cpus[-options.workers:]
    with contextlib.ExitStack() as stack:
        one, many = (stack.enter_context(_started(own, cpus[0])) for own in (used[-1:], used))
        groups = [[one], [many]]
        if options.apart:
            groups.append([stack.enter_context(_started([cpu], cpus[0])) for cpu in used])
        counts = [stack.enter_context(cluster.profiled()) for cluster in (one, many) if options.profile]
        rounds = [_round(groups) for _ in range(options.rounds)]
    workers = f"{options.workers} workers"
    print(rates_table(("1 worker", workers), [(turns[0], turns[1]) for turns in rounds]))
    if options.apart:
        apart = f"{options.workers} gateways of 1 worker"
        print("\n" + rates_table((apart, workers), [(turns[2], turns[1]) for turns in rounds]))
    if options.profile:
        alone, together = map(nanoseconds, (1, options.workers), zip(*rounds, strict=True), counts)
        print(f"\n| ns of a worker for each frame | 1 worker | {workers} |\n|---|---:|---:|")
        for stage in alone:
            print(f"| {stage} | {alone[stage]:.1f} | {together[stage]:.1f} |")


if __name__ == "__main__":
    try:
        main()
    except LabError as error:
        sys.exit(f"error: {error}")
