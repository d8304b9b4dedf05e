"""What a run prints: steps with expected, seen and ok/FAILED, and the closing count."""

import sys
import textwrap
import time
from collections.abc import Callable
from typing import Any

from .netns import PATIENCE, LabError

_INDENT = "       "


class Report:
    """Collects results and prints them as they come."""

    def __init__(self, colour=False, out=None):
        self.passed = 0
        self.failed = 0
        self.skipped = 0
        self._colour = colour
        self._out = out or sys.stdout

    def line(self, text=""):
        print(text, file=self._out, flush=True)

    def title(self, text):
        self.line()
        self.line(self._paint("1", text))

    def say(self, text):
        self.line(textwrap.fill(text, 98, initial_indent="  ", subsequent_indent="  "))

    def block(self, text):
        """Output of a command, as it was."""
        for line in text.rstrip().splitlines():
            self.line(f"{_INDENT}{line}")

    def step(self, number, what, expected, seen, passed):
        """One step of a walk: what happens, what was expected and seen, the verdict."""
        self.line(textwrap.fill(what, 98, initial_indent=f"  {number:>2}.  ",
                                subsequent_indent=_INDENT))
        self.line(f"{_INDENT}expected  {expected}")
        for index, line in enumerate(seen if isinstance(seen, list) else [seen]):
            self.line(f"{_INDENT}{'seen      ' if index == 0 else '          '}{line}")
        self.line(f"{_INDENT}{self._count(passed)}")
        return passed

    def check(self, claim, passed, detail=""):
        """One line: a claim, the verdict, and what was seen when it does not hold."""
        verdict = self._count(passed)
        self.line(f"  {verdict:<6} {claim}")
        if detail and not passed:
            for line in str(detail).splitlines():
                self.line(f"         {line}")
        return passed

    def eventually(self, claim: str, probe: Callable[[], Any], holds: Callable[[Any], object] = bool, *,
                   explain: Callable[[], object] | None = None, seconds: float = PATIENCE, every: float = 0.2) -> bool:
        """Checks a daemon's state: calls `probe` until its value `holds`, and shows the last value if none does.

        A daemon that does not answer, or an answer that lacks a key, is asked again, after pauses that grow to `every`.
        `explain` is called only after a failure. Never use this for what must not happen, such as a duplicate or a leak:
        a later look could miss it.
        """
        deadline, pause = time.monotonic() + seconds, 0.01
        while True:
            seen = "nothing"
            try:
                value = probe()
                seen = value
                if holds(value):
                    return self.check(claim, True)
            except (LabError, LookupError, StopIteration) as error:
                seen = f"{seen}\n{type(error).__name__}: {error}"
            if time.monotonic() >= deadline:
                self.check(claim, False, f"last seen: {seen}")
                if explain:
                    self.block(textwrap.indent(str(explain()), "  "))
                return False
            time.sleep(pause)
            pause = min(pause * 1.5, every)

    def skip(self, claim, why):
        """A check that could not be made. It counts as neither passed nor failed."""
        self.skipped += 1
        self.line(f"  {self._paint('33', 'skipped')} {claim}: {why}")

    def close(self):
        """The closing line; returns the exit code."""
        self.line()
        self.line(f"{self.passed} passed, {self.failed} failed" + (f", {self.skipped} skipped" if self.skipped else ""))
        return 0 if self.failed == 0 and self.passed > 0 else 1

    def _count(self, passed):
        if passed:
            self.passed += 1
            return self._paint("32", "ok")
        self.failed += 1
        return self._paint("31", "FAILED")

    def _paint(self, code, text):
        return f"\x1b[{code}m{text}\x1b[0m" if self._colour else text


def last_line(text, containing):
    """The last line of a command's output with this in it."""
    return next((line for line in reversed(text.splitlines()) if containing in line), "no answer")
