"""Runs the long runs that guard the promises, and ends with one table. Run it again to resume.

It needs root and the whole git history. A step that has passed on the present content of what it covers is not run again.
The exit code is 0 if every selected step has passed.
Three steps run at a time, in falling priority: one with real daemons, one in VMs, and one that only computes.
A step on request runs if a path that it covers differs from the last release, with --all, or by name.
"""

import argparse
import os
import signal
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from .runner import SIGNALS, Check, children_cpu_seconds
from .steps import Release, Step, all_steps, releases
from .tree import Tree, within


def _reasons(root: Path, steps: Sequence[Step], last: Release) -> dict[Step, str]:
    """The steps on request that the changes since the last release select, and why."""
    on_request = [step for step in steps if step.is_on_request]
    changes = Tree(root).changes_since(last.commit)
    if changes is None:
        return dict.fromkeys(on_request, f"the history lacks {last.commit}, so anything may have changed")
    return {step: f"{changed[0]} changed" + (f", and {len(changed) - 1} more" if changed[1:] else "")
            for step in on_request if (changed := within(step.covers, changes))}


def main(check: Check, steps: Sequence[Step], last: Release, words: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="./scripts/release-check", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="STEP", help="a step such as fuzz/wire, or a group such as fuzz")
    parser.add_argument("--all", action="store_true", help="every step on request, whatever has changed")
    only = parser.add_mutually_exclusive_group()
    only.add_argument("--list", action="store_true", help="show the steps, their commands and what selects them, and run nothing")
    only.add_argument("--table", action="store_true", help="show the results so far, and run nothing")
    arguments = parser.parse_args(words)

    def named(name: str) -> list[Step]:
        found = [step for step in steps if name in (step.name, step.name.partition("/")[0])]
        return found or parser.error(f"no such step: {name}; --list shows them")
    chosen = list(dict.fromkeys(step for name in arguments.names for step in named(name)))
    if chosen and arguments.all:
        parser.error("--all does not go with the name of a step: leave one out")

    reasons = _reasons(check.root, steps, last)
    if arguments.list:
        for step in chosen or steps:
            why = reasons.get(step, "nothing that it covers changed")
            remark = f"  # on request, {'selected' if step in reasons else 'left out'}: {why}" if step.is_on_request else ""
            print(f"{step.name:20}{step.command}{remark}")
        return 0
    selected = chosen or [step for step in steps if arguments.all or not step.is_on_request or step in reasons]
    if not chosen and not arguments.all:
        rest = f" --all adds the other {left_out}." if (left_out := len(steps) - len(selected)) else ""
        print(f"The changes since {last.version} select {len(reasons)} of the steps on request; --list says why.{rest}\n")
    if not arguments.table:
        for number in SIGNALS:
            if signal.getsignal(number) != signal.SIG_IGN:  # as nohup leaves it
                signal.signal(number, signal.default_int_handler)
        began = time.monotonic()
        try:
            check.run(selected)
        except KeyboardInterrupt:
            print("\ninterrupted: the same command resumes")
        minutes, cpu_minutes = (time.monotonic() - began) / 60, children_cpu_seconds() / 60
        print(f"\nThis run took {minutes:.0f} minutes, and {cpu_minutes:.0f} of CPU time.\n")
    return 0 if check.table(selected) else 1


if __name__ == "__main__":
    checkout = Path(__file__).resolve().parents[2]
    target = Path(os.environ.get("CARGO_TARGET_DIR") or checkout / "target").resolve()
    sys.exit(main(Check(checkout, target / "release-check"), all_steps(checkout), releases(checkout)[0], sys.argv[1:]))
