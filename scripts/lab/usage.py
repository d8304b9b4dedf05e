"""The CPU time and the wake-ups of running processes."""

import collections
import contextlib
import dataclasses
import pathlib
import time
from collections.abc import Sequence


@dataclasses.dataclass(frozen=True)
class Usage:
    """Rates per second, by thread name."""

    cpu_ms: dict[str, float]
    wakeups: dict[str, float]


def _threads(pids: Sequence[int]) -> dict[pathlib.Path, tuple[str, int, int]]:
    """Returns the name, the nanoseconds on a CPU and the number of turns on a CPU of each thread."""
    threads = {}
    for pid in pids:
        for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
                nanoseconds, _, turns = map(int, (thread / "schedstat").read_text().split())
                threads[thread] = ((thread / "comm").read_text().strip(), nanoseconds, turns)
    return threads


def cpu_seconds(pid: int) -> dict[str, float]:
    """The CPU time that the living threads of a process have used, by thread name."""
    seconds: dict[str, float] = collections.defaultdict(float)
    for name, nanoseconds, _ in _threads([pid]).values():
        seconds[name] += nanoseconds / 1e9
    return seconds


def measure(groups: Sequence[Sequence[int]], seconds: float) -> list[Usage]:
    """Watches groups of processes during the same time. A thread that ends meanwhile is not counted."""
    began, before = time.monotonic(), [_threads(pids) for pids in groups]
    time.sleep(seconds)
    elapsed, after = time.monotonic() - began, [_threads(pids) for pids in groups]
    usages = []
    for earlier, later in zip(before, after, strict=True):
        usage = Usage(collections.defaultdict(float), collections.defaultdict(float))
        for thread, (name, nanoseconds, turns) in later.items():
            _, nanoseconds_before, turns_before = earlier.get(thread, (name, 0, 0))
            usage.cpu_ms[name] += (nanoseconds - nanoseconds_before) / 1e6 / elapsed
            usage.wakeups[name] += (turns - turns_before) / elapsed
        usages.append(usage)
    return usages
