"""A program on a pseudo-terminal, as a user sees it in a terminal window."""

import contextlib
import fcntl
import os
import re
import select
import struct
import subprocess
import termios
import time
from collections.abc import Mapping, Sequence

from .netns import PATIENCE, Lab, LabError

_CONTROL_SEQUENCE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|\r")


class Terminal:
    """The program leads a session, of which this is the controlling terminal."""

    def __init__(self, lab: Lab, namespace: str, command: Sequence[str], environment: Mapping[str, str]) -> None:
        master, slave = os.openpty()
        self._master = os.fdopen(master, "r+b", buffering=0)
        lab.on_close(self.close)
        fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("4H", 50, 200, 0, 0))
        self.process: subprocess.Popen[bytes] = lab.spawn(namespace, "setsid", "--ctty", *command, stdin=slave, stdout=slave,
                                                          stderr=slave, env={**environment, "TERM": "dumb"})
        os.close(slave)
        self._unread = b""

    def type(self, keys: str) -> None:
        self._master.write(keys.encode())

    def read_until(self, pattern: str, seconds: float = 3 * PATIENCE) -> str:
        """Returns the plain text up to the end of the next match."""
        deadline = time.monotonic() + seconds
        while not (match := re.search(pattern.encode(), self._unread)):
            chunk = b""
            if select.select([self._master], [], [], max(deadline - time.monotonic(), 0))[0]:
                with contextlib.suppress(OSError):  # EIO: the program has ended
                    chunk = self._master.read(4096)
            if not chunk:
                raise LabError(f"the terminal does not show {pattern!r}, but:\n{self._unread.decode(errors='replace')}")
            self._unread += chunk
        text, self._unread = self._unread[:match.end()], self._unread[match.end():]
        return _CONTROL_SEQUENCE.sub("", text.decode(errors="replace"))

    def close(self) -> None:
        """Closes the window, which sends SIGHUP."""
        self._master.close()
