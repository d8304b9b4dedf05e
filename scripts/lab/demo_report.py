"""The demo's report, which holds detail back unless a check fails or the user asks for it."""

# `Report` has no annotations, and mypy does not apply `untyped_calls_exclude` to calls through `super()`.
# mypy: allow-untyped-calls

import contextlib
from collections.abc import Iterator
from typing import TextIO

from .report import Report


class DemoReport(Report):
    def __init__(self, colour: bool = False, verbose: bool = False, out: TextIO | None = None) -> None:
        super().__init__(colour, out)
        self.verbose = verbose
        self._is_holding = False
        # The lines that were held back since the last title.
        self._held: list[str] = []
        self._title = ""

    def line(self, text: str = "") -> None:
        if self._is_holding:
            self._held.append(text)
        else:
            super().line(text)

    def title(self, text: str) -> None:
        self._title = text
        self._held.clear()
        super().title(text)

    def skip(self, claim: str, why: str) -> None:
        was_holding, self._is_holding = self._is_holding, False
        super().skip(claim, why)
        self._is_holding = was_holding

    @contextlib.contextmanager
    def detail(self) -> Iterator[None]:
        """The body's output appears only if a check fails before the next title, or if the body raises an error."""
        self._is_holding = not self.verbose
        try:
            yield
        except Exception:
            self._release()
            raise
        finally:
            self._is_holding = False

    @contextlib.contextmanager
    def summarised(self) -> Iterator[None]:
        """As `detail`, for a body with a title of its own. One line stands for it if its checks pass."""
        passed, failed = self.passed, self.failed
        with self.detail():
            yield
        count = self.passed - passed
        if count and self.failed == failed and not self.verbose:
            self._held.clear()
            self.line(f"  {self._paint('32', 'ok'):<6} {self._title} ({count} check{'s' if count > 1 else ''})")

    def _count(self, passed: object) -> str:
        if not passed:
            self._release()
        return str(super()._count(passed))

    def _release(self) -> None:
        self._is_holding = False
        for text in self._held:
            self.line(text)
        self._held.clear()
