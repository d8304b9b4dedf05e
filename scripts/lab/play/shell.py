"""The playground's shell: its environment, and the socket over which its commands reach the site."""

import contextlib
import json
import os
import shlex
import socket
import subprocess
import sys
import threading
from pathlib import Path

from .. import netns
from ..netns import LabError
from . import faults
from .commands import USAGE, Commands, Program
from .site import GATEWAYS, Site

_STARTUP = """\
PS1='play$ '
source <(sluice completion bash)
complete -o default -W '{machines}' on
complete -W '{machines} {interfaces}' pull plug
complete -W '{members}' crash stop start log
complete -W '{kinds}' fault
help() {{ if (($#)); then builtin help "$@"; else tips; fi; }}
"""


def prepare(site: Site, commands: Commands) -> dict[str, str]:
    """Installs the commands and the machines' names. Returns the shell's environment."""
    folder = Path(site.lab.path("shell"))
    folder.mkdir()
    control = folder / "commands.sock"
    listener = socket.create_server(str(control), family=socket.AF_UNIX)
    threading.Thread(target=_serve, args=(listener, commands), daemon=True).start()

    programs = folder / "bin"
    programs.mkdir()
    (programs / "sluice").symlink_to(os.environ["SLUICE"])
    for name in USAGE:
        client = shlex.join([sys.executable, "-I", str(Path(__file__).with_name("client.py")), str(control), name])
        (programs / name).write_text(f'#!/bin/sh\nexec {client} "$@"\n')
        (programs / name).chmod(0o755)

    addresses = {name: station.v4 for name, station in site.stations.items()} | site.management.addresses
    hosts = folder / "hosts"
    hosts.write_text("127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for name, address in addresses.items()))
    netns.run("mount", "--bind", hosts, "/etc/hosts")

    interfaces = {interface for cables in site.cables.values() for interface in cables}
    (folder / "bashrc").write_text(_STARTUP.format(machines=" ".join(site.namespaces), interfaces=" ".join(interfaces),
                                                   members=" ".join(site.sockets), kinds=" ".join(faults.KINDS)))
    return {**os.environ, "PATH": f"{programs}:{os.environ['PATH']}", "HISTFILE": str(folder / "history"),
            "SLUICE_PLAY": str(folder), "SLUICE_ENDPOINTS": ",".join(f"unix:{site.sockets[name]}" for name in GATEWAYS)}


def run(environment: dict[str, str]) -> int:
    """Runs bash to its end. Without a terminal it reads its commands from stdin."""
    code = subprocess.call(["bash", "--rcfile", f"{environment['SLUICE_PLAY']}/bashrc"], env=environment)
    return code if code >= 0 else 128 - code


def _serve(listener: socket.socket, commands: Commands) -> None:
    """Runs one command at a time. The thread must last, because a daemon that it starts ends with it."""
    while True:
        connection, _ = listener.accept()
        # The user may interrupt a command at any point.
        with contextlib.suppress(OSError, ValueError), connection, connection.makefile("rw") as stream:
            name, *arguments = json.loads(stream.readline())
            json.dump(_answer(commands, name, arguments), stream)


def _answer(commands: Commands, name: str, arguments: list[str]) -> dict[str, object]:
    try:
        result = commands.run(name, arguments)
    except (LabError, OSError, subprocess.SubprocessError) as error:
        return {"error": str(error)}
    return {"program": result.arguments} if isinstance(result, Program) else {"text": result}
