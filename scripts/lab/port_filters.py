"""Switch ports that keep their carrier and drop frames."""

import contextlib
import functools
from collections.abc import Iterator

from .netns import run

FROM_TRUNK, TO_TRUNK = "ingress", "egress"
# Classic BPF. It returns 2 to drop a frame, and 0 to pass it.
DROP_ALL = "1,6 0 0 2"
# Compares the first four bytes of the destination with 03:53:4c:50.
DROP_PROBES = f"4,32 0 0 0,21 0 1 {0x03534c50},6 0 0 2,6 0 0 0"


def drop_vlan(vid: int) -> str:
    """A program that loads the tag, masks the VID and compares it."""
    return f"5,32 0 0 4294963244,84 0 0 4095,21 0 1 {vid},6 0 0 2,6 0 0 0"


@contextlib.contextmanager
def dropping(switch: str, port: str, program: str, ways: tuple[str, ...] = (FROM_TRUNK, TO_TRUNK)) -> Iterator[None]:
    tc = functools.partial(run, "tc", "-n", switch)
    tc("qdisc", "add", "dev", port, "clsact")
    for way in ways:
        tc("filter", "add", "dev", port, way, "bpf", "direct-action", "bytecode", program)
    try:
        yield
    finally:
        tc("qdisc", "del", "dev", port, "clsact")
