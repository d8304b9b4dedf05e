"""The longest gaps that the manual promises, as limits for real daemons."""

import re
from pathlib import Path

from .parts import IS_THOROUGH

_PAGE = Path(__file__).parents[2] / "docs/reference/failover-cases.md"
_DEFAULT_LEASE, _SCALE = 0.02, 0.3
# The short runs share their CPUs with other tests, so a daemon may not run for seconds while the frames go on.
_STALL_SECONDS = 2 if IS_THOROUGH else 8


def promised(*rows: str, lease_seconds: float) -> float:
    """The sum of these rows of the table "Longest gaps", in seconds."""
    table = dict(re.findall(r"^\| ([\w -]+) \| ([\d.]+) s", _PAGE.read_text(), re.MULTILINE))
    return sum(float(table[row]) for row in rows) * (1 + (lease_seconds - _DEFAULT_LEASE) / _SCALE)


def limit(*rows: str, lease_seconds: float) -> float:
    return promised(*rows, lease_seconds=lease_seconds) + _STALL_SECONDS
