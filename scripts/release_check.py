"""Runs the long runs that guard the promises, and ends with one table. Run it again to resume.

It needs root and the whole git history. A step that has passed on the tree's present content is not run again.
The exit code is 0 if every selected step has passed.
Three steps run at a time, in falling priority: one with real daemons, one in VMs, and one that only computes.
Steps on request run with --all, or by name.
"""

import argparse
import contextlib
import dataclasses
import enum
import fcntl
import hashlib
import itertools
import json
import os
import re
import resource
import signal
import subprocess
import sys
import time
from collections.abc import Generator, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from appliance.__main__ import PARTS as APPLIANCE_PARTS

POLL_SECONDS = 0.05
PROGRESS_SECONDS = 60
# For a step to remove its namespaces and stop its VMs.
CLEAN_UP_SECONDS = 60

PASSED, FAILED, INTERRUPTED = "passed", "FAILED", "interrupted"
# The closing line of our scripts, or that of a Rust test program.
_COUNTS = re.compile(r"^(?:test result: \w+\. )?(\d+) passed[,;] (\d+) failed(?:, (\d+) skipped)?", re.MULTILINE)
# The appliance lab runs the QEMU command of the first page, and the second has the limits of gaps.
_EXECUTED_PAGES = ("docs/setup/vms.md", "docs/reference/failover-cases.md")
_CONTROLLER_PARTS = {"evpn": "evpn_lease evpn_mlag evpn_restart", "ovn": "ovn_lease ovn_mlag"}
# Each guards a single component, and costs a long build or a VM.
_ON_REQUEST = re.compile(r"fuzz/.*|appliance/(?!install$).*|upgrade/0\.[1-4]\.0")
# Sluice's other variables could narrow a step, or point it at another tree's programs.
_INHERITED = ("SLUICE_COMPAT", "SLUICE_DEBIAN_MIRROR")


class Lane(enum.IntEnum):
    """Steps that run one after the other. The value is their niceness."""

    REAL_TIME = 0
    # A VM's clock counts instructions, so it can wait for the CPU.
    EMULATED = 10
    COMPUTING = 19


@dataclass(frozen=True)
class Step:
    name: str
    command: str
    lane: Lane = Lane.REAL_TIME
    is_on_request: bool = False


def all_steps(root: Path) -> list[Step]:
    """The quickest to find something come first. Each content of the tree has other seeds."""
    fuzz_targets = subprocess.check_output([root / "scripts/fuzz", "--list"], text=True).split()
    seed = int(_content(root)[:8], 16) % 1_000_000
    in_real_time = {
        **({"compat": "./scripts/soak compat"} if os.environ.get("SLUICE_COMPAT") else {}),
        "chaos/lease": f"./scripts/soak chaos {seed} 50",
        "chaos/stp": f"./scripts/soak chaos {seed} 30 stp",
        "restart": "./scripts/soak restart",
        **{f"fabric/{name}": f"./scripts/soak fabric {parts}" for name, parts in _CONTROLLER_PARTS.items()},
        "switches": "./scripts/soak switches",
        **{f"upgrade/{release}": f"./scripts/soak upgrade {release}"
           for release in ("0.5.0", "0.4.0", "0.3.0", "0.2.0", "0.1.0")},
        **{f"delays/{half}": f"./scripts/soak delays {seed} {half}" for half in ("rust", "lab")},
        # Its daemon runs on this machine.
        "appliance/vm": "./scripts/soak appliance vm"}
    emulated = {f"appliance/{part}": f"./scripts/soak appliance {part}" for part in APPLIANCE_PARTS if part != "vm"}
    computing = {
        **{f"failover/{at + 1}": f"./scripts/sim --failover --from {seed + 50 * at} --seeds 50" for at in range(3)},
        "raft": f"./scripts/sim --from {seed} --seeds 250",
        "oracle": "./scripts/soak oracle",
        "bugs/raft": "./scripts/sim --bugs",
        # These patch the same copy of the tree, so two release checks must take turns.
        **{f"bugs/{kind}": f"flock --close scripts/sim ./scripts/sim --{kind} --bugs" for kind in ("failover", "pipeline")},
        **{f"fuzz/{target}": f"./scripts/fuzz 30 {target}" for target in fuzz_targets}}
    lanes = {Lane.REAL_TIME: in_real_time, Lane.EMULATED: emulated, Lane.COMPUTING: computing}
    return [Step(name, command, lane, bool(_ON_REQUEST.fullmatch(name)))
            for lane, commands in lanes.items() for name, command in commands.items()]


def _content(root: Path) -> str:
    """A digest of the files that git tracks or would add, without the documents."""
    digest = hashlib.sha256()
    for name in sorted(set(_git(root, "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0"))):
        path = root / name
        if path.is_file() and (name in _EXECUTED_PAGES or not (name.startswith("docs/") or name.endswith(".md"))):
            digest.update(name.encode() + hashlib.sha256(path.read_bytes()).digest())
    return digest.hexdigest()


def _git(root: Path, *arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=root, text=True)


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
        self._root, self._folder = root, folder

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
                if is_ours and not (record and (record.result, record.content) == (PASSED, _content(self._root))):
                    print(f"{step.name}: {step.command}", flush=True)
                    yield from self._run(step)

    def table(self, steps: Sequence[Step]) -> bool:
        """Prints the table. True if every step has passed on the present content."""
        content = _content(self._root)
        rows = [("STEP", "RESULT", "COUNTS", "WALL", "CPU", "COMMIT", "LOG")]
        for step in steps:
            with self._locked(step) as is_idle:
                record = self._record(step)
            if not record:
                rows.append((step.name, "not run", "", "", "", "", ""))
                continue
            result = record.result if record.content == content else f"other tree: {record.result}"
            log = self._file(step, "log")
            rows.append((step.name, result if is_idle else "running", record.counts, _minutes(record.wall_seconds),
                         _minutes(record.cpu_seconds), record.commit,
                         str(log.relative_to(self._root) if log.is_relative_to(self._root) else log)))
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        for row in rows:
            print("  ".join(map(str.ljust, row, widths)).rstrip())
        passed, failed = (sum(row[1] == result for row in rows) for result in (PASSED, FAILED))
        rest = len(steps) - passed - failed
        print(f"\n{passed} passed, {failed} failed" + (f", {rest} not run" if rest else ""))
        return passed == len(steps)

    def _run(self, step: Step) -> Generator[None, None, None]:
        commit = _git(self._root, "rev-parse", "--short", "HEAD").strip()
        record = Record(_content(self._root), commit + ("+" if _git(self._root, "status", "--porcelain") else ""))
        # Saved first, so that not even a power cut leaves an older result beside the new log.
        self._save(step, record)
        log, began = self._file(step, "log"), time.monotonic()
        try:
            code, cpu_seconds = yield from _execute(step, self._root, log)
            result, counts = _judge(code, log.read_text(errors="replace"))
            # If the tree was edited meanwhile, nobody knows which content was tested.
            content = record.content if record.content == _content(self._root) else "edited"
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
    with log.open("w") as output:
        process = subprocess.Popen(command, cwd=root, env=environment, process_group=0,
                                   stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        while True:
            # A child's CPU time is added when it is reaped.
            cpu_before = _cpu_seconds()
            if (code := process.poll()) is not None:
                return code, _cpu_seconds() - cpu_before
            if time.monotonic() >= shown + PROGRESS_SECONDS:
                shown, last_line = time.monotonic(), log.read_text(errors="replace").rstrip().rpartition("\n")[2]
                print(f"  {step.name} {_minutes(shown - began)} {last_line.strip()[:100]}", flush=True)
            yield
    finally:
        _end_group(process)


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


def _cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _minutes(seconds: float) -> str:
    return f"{int(seconds) // 60:3}:{int(seconds) % 60:02}"


def main(check: Check, steps: Sequence[Step], words: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="./scripts/release-check", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="STEP", help="a step such as fuzz/wire, or a group such as fuzz")
    parser.add_argument("--all", action="store_true", help="also the steps on request")
    only = parser.add_mutually_exclusive_group()
    only.add_argument("--list", action="store_true", help="show the steps and their commands, and run nothing")
    only.add_argument("--table", action="store_true", help="show the results so far, and run nothing")
    arguments = parser.parse_args(words)

    def named(name: str) -> list[Step]:
        found = [step for step in steps if name in (step.name, step.name.partition("/")[0])]
        return found or parser.error(f"no such step: {name}; --list shows them")
    chosen = list(dict.fromkeys(step for name in arguments.names for step in named(name)))
    if chosen and arguments.all:
        parser.error("--all does not go with the name of a step: leave one out")

    if arguments.list:
        for step in chosen or steps:
            print(f"{step.name:20}{step.command}{'  # on request' if step.is_on_request else ''}")
        return 0
    selected = chosen or [step for step in steps if arguments.all or not step.is_on_request]
    if not chosen and (left_out := len(steps) - len(selected)):
        print(f"--all adds the {left_out} steps on request, which --list marks.\n")
    if not arguments.table:
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            if signal.getsignal(number) != signal.SIG_IGN:  # as nohup leaves it
                signal.signal(number, signal.default_int_handler)
        began = time.monotonic()
        try:
            check.run(selected)
        except KeyboardInterrupt:
            print("\ninterrupted: the same command resumes")
        print(f"\nThis run took {(time.monotonic() - began) / 60:.0f} minutes, and {_cpu_seconds() / 60:.0f} of CPU time.\n")
    return 0 if check.table(selected) else 1


if __name__ == "__main__":
    checkout = Path(__file__).resolve().parents[1]
    target = Path(os.environ.get("CARGO_TARGET_DIR") or checkout / "target").resolve()
    sys.exit(main(Check(checkout, target / "release-check"), all_steps(checkout), sys.argv[1:]))
