"""Runs the parts of a test run side by side, each exactly once and in a process of its own."""

import enum
import os
import re
import resource
import subprocess
import tempfile
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import IO

from .netns import die_with_parent
from .report import Report

_CLOSING = re.compile(r"^(\d+) passed, (\d+) failed(?:, (\d+) skipped)?\n?\Z", re.MULTILINE)
# Set by ./scripts/soak, and for some parts by `lab e2e --ci`: a part tries every variant of its feature, not a sample.
IS_THOROUGH = os.environ.get("SLUICE_LAB_THOROUGH") == "1"
# Far beyond what a part needs: a hang should fail that part, not the whole run.
HANG_SECONDS = 3600.0 if IS_THOROUGH else 900.0


class Weight(enum.IntEnum):
    LIGHT = 0
    # Keeps half a CPU or more busy once its streams run.
    HEAVY = 1
    # Heavy, and among the longest.
    LONGEST = 2


class Tier(enum.Enum):
    """The quickest run that includes a part."""

    TEST = "./scripts/test"
    CI = ".ci/run"
    LONG = "a long run"


@dataclass(frozen=True)
class Part:
    """The declaration `PART` of a module in `lab.e2e`. A module without one has the defaults."""

    weight: Weight = Weight.LIGHT
    # Debian packages beyond those in scripts/lib.sh.
    packages: tuple[str, ...] = ()
    # The long run that includes the part, such as "soak fabric".
    command: str | None = None
    tier: Tier = Tier.TEST
    # Whether .ci/run runs it with the variants behind IS_THOROUGH.
    thorough_in_ci: bool = False

    def __post_init__(self) -> None:
        if self.tier is Tier.LONG and not self.command:
            raise ValueError("a part that only a long run includes must name its command")


@dataclass(frozen=True)
class _Running:
    name: str
    process: "subprocess.Popen[bytes]"
    output: IO[bytes]
    began: float


class Headroom:
    """Whether the CPUs can take another part. Saturated, they would starve the drivers and sniffers of the parts that run."""

    _WINDOW_SECONDS = 1.0
    _IDLE_SHARE = 0.3

    def __init__(self) -> None:
        self._since, self._ticks = time.monotonic(), _cpu_ticks()

    def __call__(self) -> bool:
        """True at most once in a window, so that the load of the part that started last is seen."""
        if time.monotonic() < self._since + self._WINDOW_SECONDS:
            return False
        (idle_before, total_before), (idle, total) = self._ticks, _cpu_ticks()
        self._since, self._ticks = time.monotonic(), (idle, total)
        return idle - idle_before >= self._IDLE_SHARE * (total - total_before)


def _cpu_ticks() -> tuple[int, int]:
    """Idle and all clock ticks of the machine. Niced work gives way to the lab, so it counts as idle."""
    with open("/proc/stat", encoding="ascii") as file:
        ticks = [int(word) for word in file.readline().split()[1:9]]
    return ticks[1] + ticks[3] + ticks[4], sum(ticks)


def run(report: Report, commands: Mapping[str, Sequence[str]], jobs: int, has_room: Callable[[], bool],
        hang_seconds: float = HANG_SECONDS, *, heavy: Collection[str] = (), heavy_jobs: int = 1,
        verbose: bool = False) -> None:
    """Starts the commands in their order, up to `jobs` at a time, and adds the counts of each to the report.

    Of the `heavy` ones only `heavy_jobs` run at a time: their load comes too late for `has_room` to see it.
    A command ends its output with the closing line of a `Report`. The output is shown if it fails, or if `verbose`.
    """
    waiting = dict(commands)
    running: list[_Running] = []
    try:
        while waiting or running:
            takes_heavy = sum(part.name in heavy for part in running) < heavy_jobs
            name = next((name for name in waiting if takes_heavy or name not in heavy), None)
            if (has_room() or not running) and name and len(running) < jobs:
                running.append(_start(name, waiting.pop(name)))
            time.sleep(0.05)
            for part in list(running):
                cpu = _children_cpu_seconds()
                if time.monotonic() > part.began + hang_seconds:
                    _stop(part)
                if part.process.poll() is not None:
                    running.remove(part)
                    cost = f"{time.monotonic() - part.began:.0f} s, {_children_cpu_seconds() - cpu:.0f} s of CPU"
                    counts = _add(report, part, verbose)
                    report.line(f"[{len(commands) - len(waiting) - len(running)}/{len(commands)}] {part.name}: {counts}, {cost}")
    finally:
        for part in running:
            _stop(part)


def _start(name: str, command: Sequence[str]) -> _Running:
    output = tempfile.TemporaryFile()  # noqa: SIM115 - `_add` closes it
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT,
                               preexec_fn=die_with_parent)
    return _Running(name, process, output, time.monotonic())


def _stop(part: _Running) -> None:
    """SIGTERM first, so that the part removes its namespaces."""
    part.process.terminate()
    try:
        part.process.wait(60)
    except subprocess.TimeoutExpired:
        part.process.kill()
        part.process.wait()


def _children_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _add(report: Report, part: _Running, verbose: bool) -> str:
    """Returns the part's counts in words."""
    with part.output as file:
        file.seek(0)
        output = file.read().decode(errors="replace")
    closing = _CLOSING.search(output)
    passed, failed, skipped = (int(count or 0) for count in closing.groups()) if closing else (0, 0, 0)
    is_broken = not failed and (not closing or part.process.returncode != 0)
    for line in output[:closing.start() if closing else None].rstrip().splitlines():
        if verbose or failed or is_broken or line.startswith("  skipped "):
            report.line(line)
    report.passed += passed
    report.failed += failed
    report.skipped += skipped
    if is_broken:
        report.check(f"{part.name} runs to its end", False, f"exit code {part.process.returncode}")
    others = {"failed": failed + is_broken, "skipped": skipped}
    return f"{passed} passed" + "".join(f", {count} {word}" for word, count in others.items() if count)
