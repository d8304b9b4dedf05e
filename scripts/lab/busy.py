"""Keeps one thread of a process from running, as a long compile on a busy host does."""

import contextlib
import ctypes
import os
from collections.abc import Iterator
from pathlib import Path

from .netns import PATIENCE, LabError, wait_until

_LIBC = ctypes.CDLL(None, use_errno=True)
_SEIZE, _INTERRUPT, _DETACH = 0x4206, 0x4207, 17
_ALL_THREADS = 0x40000000
_FUTEX = "202"  # on x86-64


def _hold_if_asleep(task: Path) -> bool:
    """A compile holds no lock that other threads need, and neither does a thread that sleeps."""
    thread = int(task.name)
    if _LIBC.ptrace(_SEIZE, thread, None, None) or _LIBC.ptrace(_INTERRUPT, thread, None, None):
        raise LabError(f"cannot hold a thread: {os.strerror(ctypes.get_errno())}")
    os.waitpid(thread, _ALL_THREADS)
    is_asleep = (task / "syscall").read_text().split()[0] == _FUTEX
    if not is_asleep:
        _LIBC.ptrace(_DETACH, thread, None, None)
    return is_asleep


@contextlib.contextmanager
def busy_control_thread(pid: int) -> Iterator[None]:
    (task,) = (one for one in Path(f"/proc/{pid}/task").iterdir() if _name(one) == "sluice-control")
    if not wait_until(lambda: _hold_if_asleep(task), PATIENCE):
        raise LabError("the control thread never sleeps")
    try:
        yield
    finally:
        _LIBC.ptrace(_DETACH, int(task.name), None, None)


def _name(task: Path) -> str:
    try:
        return (task / "comm").read_text().strip()
    except (FileNotFoundError, ProcessLookupError):  # a short-lived thread
        return ""
