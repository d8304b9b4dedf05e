"""Starts the playground, and ends it when its shell exits."""

import os
import socket
import sys

from ..netns import Lab, LabError
from . import sandbox, shell
from .commands import Commands
from .site import Site
from .web import WebProxy


def play(listener: socket.socket) -> int:
    """Runs inside the sandbox, whose end removes the lab. Returns the shell's exit code."""
    print("Starting two gateways, a witness and a compute host...", flush=True)
    site = Site(Lab().__enter__())
    site.start()
    proxy = WebProxy(site)
    url = proxy.serve(listener)
    # The shell has a loopback of its own, where the same address should work.
    proxy.serve(socket.create_server(listener.getsockname()))
    commands = Commands(site, url)
    environment = shell.prepare(site, commands) | {"SLUICE_WEB": url}
    print(f"\n{commands.map()}\n\n{commands.tips()}\n", flush=True)
    return shell.run(environment)


def main() -> int:
    for name in ("SLUICED", "SLUICE", "SLUICE_WITNESS"):
        os.environ[name] = os.path.abspath(os.environ[name])
    # Bound before the sandbox, so that it is on the user's own loopback.
    try:
        listener = socket.create_server(("127.0.0.1", 0))
    except OSError as error:
        raise LabError(f"cannot listen on 127.0.0.1 for the web page ({error.strerror}): is the interface lo up?") from error
    return sandbox.run(lambda: play(listener))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except LabError as error:
        sys.exit(f"error: {error}")
