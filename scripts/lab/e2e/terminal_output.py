"""What an operator reads on a terminal of 80 columns, and whom a conflict blames."""

import contextlib
import os
import pty
import subprocess
import termios

from ..gateway import Gateway
from ..netns import PATIENCE, wait_until
from ..report import Report

_COLUMNS = 80


def on_terminal(gateway: Gateway, line: str) -> list[str]:
    """The lines that a command prints to a terminal."""
    ours, theirs = pty.openpty()
    termios.tcsetwinsize(theirs, (24, _COLUMNS))
    command = [os.environ["SLUICE"], "--endpoints", f"unix:{gateway.socket}", "--timeout", f"{PATIENCE}", "--color", "never"]
    printed = b""
    # In a session of its own, the command does not see the terminal that the lab runs on.
    with subprocess.Popen([*command, *line.split()], stdout=theirs, stderr=subprocess.DEVNULL, start_new_session=True):
        os.close(theirs)
        with contextlib.suppress(OSError):  # EIO ends the output of a terminal
            while chunk := os.read(ours, 65536):
                printed += chunk
    os.close(ours)
    return printed.decode().splitlines()


def check(report: Report, gateway: Gateway) -> None:
    for line in ("status", "ports", "cluster status", "history", "tunnels", "underlay"):
        lines = on_terminal(gateway, line)
        report.check(f"`sluice {line}` fits a terminal of {_COLUMNS} columns",
                     len(lines) > 1 and max(map(len, lines)) <= _COLUMNS, "\n".join(lines))
    wait_until(lambda: gateway.apply("bridges: [{name: z-live, vni: 7777}]", check=False).returncode == 0, PATIENCE, 0.2)
    refused = gateway.cli("create", "bridge", "a-new", "vni=7777", check=False)
    report.check("a VNI that is in use is the fault of the new bridge",
                 "give bridges/a-new another vni" in refused.stderr, refused)
    gateway.cli("delete", "bridges/z-live", check=False)
