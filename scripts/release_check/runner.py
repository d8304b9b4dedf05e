"""Runs steps, and keeps their results and logs."""

import contextlib
import dataclasses
import fcntl
import itertools
import json
import os
import re
import resource
import signal
import subprocess
import time
from collections.abc import Generator, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from .steps import Lane, Step
from .tree import Tree, git

POLL_SECONDS = 0.05
PROGRESS_SECONDS = 60
# For a step to remove its namespaces and stop its VMs.
CLEAN_UP_SECONDS = 60
# The signals that interrupt a check.
SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)

PASSED, FAILED, INTERRUPTED = "passed", "FAILED", "interrupted"
# The closing line of our scripts, or that of a Rust test program.
_COUNTS = re.compile(r"^(?:test result: \w+\. )?(\d+) passed[,;] (\d+) failed(?:, (\d+) skipped)?", re.MULTILINE)
# Sluice's other variables could narrow a step, or point it at another tree's programs.
_INHERITED = ("SLUICE_COMPAT", "SLUICE_DEBIAN_MIRROR")


@dataclass(frozen=True)
class Record:
    """The last run of a step."""

    content: str
    commit: str
    result: str = INTERRUPTED
    counts: str = ""
    wall_seconds: float = 0
    cpu_seconds: float = 0


class Check:
    """The steps' records and logs in `folder`, for the git checkout `root`."""

    def __init__(self, root: Path, folder: Path) -> None:
        self.root, self._folder = root, folder

    def run(self, steps: Sequence[Step]) -> None:
        """Runs the steps that have not passed on the present content."""
        with contextlib.ExitStack() as stack:
            lanes = [stack.enter_context(contextlib.closing(self._lane([one for one in steps if one.lane == lane])))
                     for lane in Lane]
            for _ in itertools.zip_longest(*lanes):
                time.sleep(POLL_SECONDS)

    def _lane(self, steps: Sequence[Step]) -> Generator[None, None, None]:
        """Runs steps one after the other. It yields whenever it waits, and closing it ends the step that runs."""
        for step in steps:
            with self._locked(step) as is_ours:
                record = self._record(step)
                if is_ours and not (record and (record.result, record.content) == (PASSED, _content(step, Tree(self.root)))):
                    print(f"{step.name}: {step.command}", flush=True)
                    yield from self._run(step)

    def table(self, steps: Sequence[Step]) -> bool:
        """Prints the table. True if every step has passed on the present content."""
        tree = Tree(self.root)
        rows = [("STEP", "RESULT", "COUNTS", "WALL", "CPU", "COMMIT", "LOG")]
        for step in steps:
            with self._locked(step) as is_idle:
                record = self._record(step)
            if not record:
                rows.append((step.name, "not run", "", "", "", "", ""))
                continue
            result = record.result if record.content == _content(step, tree) else f"other tree: {record.result}"
            log = self._file(step, "log")
            rows.append((step.name, result if is_idle else "running", record.counts, _minutes(record.wall_seconds),
                         _minutes(record.cpu_seconds), record.commit,
                         str(log.relative_to(self.root) if log.is_relative_to(self.root) else log)))
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        for row in rows:
            print("  ".join(map(str.ljust, row, widths)).rstrip())
        passed, failed = (sum(row[1] == result for row in rows) for result in (PASSED, FAILED))
        rest = len(steps) - passed - failed
        print(f"\n{passed} passed, {failed} failed" + (f", {rest} not run" if rest else ""))
        return passed == len(steps)

    def _run(self, step: Step) -> Generator[None, None, None]:
        commit = git(self.root, "rev-parse", "--short", "HEAD").strip()
        commit += "+" if git(self.root, "status", "--porcelain") else ""
        record = Record(_content(step, Tree(self.root)), commit)
        # Saved first, so that not even a power cut leaves an older result beside the new log.
        self._save(step, record)
        log, began = self._file(step, "log"), time.monotonic()
        try:
            code, cpu_seconds = yield from _execute(step, self.root, log)
            result, counts = _judge(code, log.read_text(errors="replace"))
            # If its paths were edited meanwhile, nobody knows which content was tested.
            content = record.content if record.content == _content(step, Tree(self.root)) else "edited"
            record = dataclasses.replace(record, result=result, counts=counts, content=content, cpu_seconds=cpu_seconds)
        finally:
            record = dataclasses.replace(record, wall_seconds=time.monotonic() - began)
            self._save(step, record)
        print(f"  {step.name} {_minutes(record.wall_seconds)} {record.result}: {record.counts}", flush=True)

    def _file(self, step: Step, extension: str) -> Path:
        return self._folder / f"{step.name.replace('/', '-')}.{extension}"

    def _record(self, step: Step) -> Record | None:
        try:
            return Record(**json.loads(self._file(step, "json").read_text()))
        except (FileNotFoundError, ValueError, TypeError):  # none, a torn one, or one of another format
            return None

    def _save(self, step: Step, record: Record) -> None:
        self._file(step, "json").write_text(json.dumps(dataclasses.asdict(record)))

    @contextlib.contextmanager
    def _locked(self, step: Step) -> Iterator[bool]:
        """False if another release check is running the step."""
        self._folder.mkdir(parents=True, exist_ok=True)
        with self._file(step, "lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                is_ours = True
            except BlockingIOError:
                is_ours = False
            yield is_ours


def _content(step: Step, tree: Tree) -> str:
    """What a result belongs to. A step on request does not cover the file that has its command."""
    return f"{tree.digest(step.covers, step.ignores)} {step.command}"


def _judge(code: int, output: str) -> tuple[str, str]:
    """Result and counts. Without a closing line the exit code alone decides. A skipped check has shown nothing."""
    found = _COUNTS.findall(output)
    if not found:
        return FAILED if code else PASSED, f"exit code {code}"
    passed, failed, skipped = (int(count or 0) for count in found[-1])
    counts = f"{passed} passed, {failed} failed" + (f", {skipped} skipped" if skipped else "")
    if code and not failed:
        counts += f", exit code {code}"
    return FAILED if code or failed or skipped or not passed else PASSED, counts


def _execute(step: Step, root: Path, log: Path) -> Generator[None, None, tuple[int, float]]:
    """Runs a step in a process group of its own, and shows the last line of its log now and then.

    Returns its exit code and CPU time.
    """
    environment = {name: value for name, value in os.environ.items() if not name.startswith("SLUICE") or name in _INHERITED}
    command = ["nice", "-n", str(step.lane), "sh", "-c", step.command]
    began = shown = time.monotonic()
    with contextlib.ExitStack() as stack:
        with _deferring_signals(), log.open("w") as output:
            process = subprocess.Popen(command, cwd=root, env=environment, process_group=0,
                                       stdin=subprocess.DEVNULL, stdout=output, stderr=output)
            stack.callback(_end_group, process)
        while True:
            # A child's CPU time is added when it is reaped.
            cpu_before = children_cpu_seconds()
            if (code := process.poll()) is not None:
                return code, children_cpu_seconds() - cpu_before
            if time.monotonic() >= shown + PROGRESS_SECONDS:
                shown, last_line = time.monotonic(), log.read_text(errors="replace").rstrip().rpartition("\n")[2]
                print(f"  {step.name} {_minutes(shown - began)} {last_line.strip()[:100]}", flush=True)
            yield


@contextlib.contextmanager
def _deferring_signals() -> Iterator[None]:
    """An interrupt inside `Popen` would leave a step that nobody ends. A signal mask would be inherited by the step."""
    caught: list[int] = []
    handlers = {number: signal.signal(number, lambda one, _: caught.append(one))
                for number in SIGNALS if callable(signal.getsignal(number))}
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        if caught:
            signal.raise_signal(caught[0])


def _end_group(leader: "subprocess.Popen[bytes]") -> None:
    """Waits for the whole group: a script ends at once, while the lab that it started still cleans up."""
    deadline = time.monotonic() + CLEAN_UP_SECONDS
    with contextlib.suppress(ProcessLookupError):
        os.killpg(leader.pid, signal.SIGTERM)
        try:
            while time.monotonic() < deadline:
                time.sleep(0.05)
                leader.poll()
                os.killpg(leader.pid, 0)
        finally:  # also at a second Ctrl-C
            os.killpg(leader.pid, signal.SIGKILL)


def children_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _minutes(seconds: float) -> str:
    return f"{int(seconds) // 60:3}:{int(seconds) % 60:02}"
