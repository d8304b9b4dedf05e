"""Runs a function in PID, mount and network namespaces of its own, with an empty /run in memory.

The kernel ends every process of a PID namespace with its first one, and then frees the mounts and network namespaces
that they held. So nothing needs cleaning up, even after SIGKILL.
"""

import contextlib
import ctypes
import os
import signal
import sys
import tempfile
import termios
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path

from .. import netns
from ..netns import LabError

_LIBC = ctypes.CDLL(None, use_errno=True)
_CLONE_NEWNS, _CLONE_NEWUSER, _CLONE_NEWPID, _CLONE_NEWNET = 0x0002_0000, 0x1000_0000, 0x2000_0000, 0x4000_0000
_PR_SET_PDEATHSIG = 1
_AWAITED_SIGNALS = {signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, signal.SIGCHLD}


def run(function: Callable[[], int]) -> int:
    """Returns the function's exit code once all its processes are gone, or 128 plus the signal that ended them."""
    _unshare()
    with _restoring_terminal():
        signal.pthread_sigmask(signal.SIG_BLOCK, _AWAITED_SIGNALS)
        init = _fork(lambda: _init(function))
        while (number := signal.sigwait(_AWAITED_SIGNALS)) == signal.SIGCHLD:
            pid, status = os.waitpid(init, os.WNOHANG)
            if pid:
                return _exit_code(status)
        os.kill(init, signal.SIGKILL)
        os.waitpid(init, 0)
        return 128 + number


def _unshare() -> None:
    """An ordinary user becomes root of a user namespace. The next child is the first process of the PID namespace."""
    user, group = os.geteuid(), os.getegid()
    try:
        if _LIBC.unshare(_CLONE_NEWNS | _CLONE_NEWPID | _CLONE_NEWNET | (_CLONE_NEWUSER if user else 0)):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        if user:
            for name, text in (("setgroups", "deny"), ("uid_map", f"0 {user} 1"), ("gid_map", f"0 {group} 1")):
                Path("/proc/self", name).write_text(text)
    except OSError as error:
        remedy = ("run this as root, or allow unprivileged user namespaces (sysctl kernel.unprivileged_userns_clone, "
                  "kernel.apparmor_restrict_unprivileged_userns)" if user else "a container must be privileged for this")
        raise LabError(f"the playground cannot make its namespaces ({error.strerror}): {remedy}") from error


def _init(function: Callable[[], int]) -> int:
    """Process 1. It reaps orphans, so the function, which waits for children of its own, runs in another process."""
    _LIBC.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _AWAITED_SIGNALS)
    netns.run("mount", "--make-rprivate", "/")
    netns.run("mount", "-t", "proc", "proc", "/proc")
    netns.run("mount", "-t", "tmpfs", "-o", "mode=0755", "run", "/run")
    netns.run("ip", "link", "set", "lo", "up")
    # The lab deletes the temporary folders of runs whose process it cannot see, and here it sees no other run.
    os.environ["TMPDIR"] = tempfile.tempdir = "/run"
    child = _fork(function)
    while True:
        pid, status = os.wait()
        if pid == child:
            return _exit_code(status)


def _fork(function: Callable[[], int]) -> int:
    """Returns the id of a new process that exits with the function's result."""
    if pid := os.fork():
        return pid
    code = 1
    try:
        code = function()
    except LabError as error:
        print(f"error: {error}", file=sys.stderr)
    except Exception:
        traceback.print_exc()
    finally:
        os._exit(code)


def _exit_code(status: int) -> int:
    code = os.waitstatus_to_exitcode(status)
    return code if code >= 0 else 128 - code


@contextlib.contextmanager
def _restoring_terminal() -> Iterator[None]:
    """A shell in another PID namespace cannot hand the terminal back, and a killed one leaves it in raw mode."""
    try:
        modes = termios.tcgetattr(0) if os.tcgetpgrp(0) == os.getpgrp() else None
    except (OSError, termios.error):
        modes = None
    try:
        yield
    finally:
        if modes:
            signal.signal(signal.SIGTTOU, signal.SIG_IGN)
            with contextlib.suppress(OSError, termios.error):  # the terminal may be closed
                os.tcsetpgrp(0, os.getpgrp())
                termios.tcsetattr(0, termios.TCSANOW, modes)
