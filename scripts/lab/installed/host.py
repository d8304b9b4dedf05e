"""A host with Sluice installed, between a server on VLAN 10 and a VM. Each of the three is a network namespace."""

import contextlib
import select
import socket
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from ..netns import PATIENCE, Lab, LabError, inside, run, wait_until

INTERFACES = """\
[interfaces.eth1]
kind = "af_packet"
[interfaces.vm1]
kind = "af_packet"
"""

# The IEEE keeps this EtherType for experiments.
_ETHERTYPE = 0x88B5
_ADDRESSES = bytes.fromhex("525400000002 525400000001")
_VLAN_10 = bytes.fromhex("8100 000a")
_REST = _ETHERTYPE.to_bytes(2, "big") + b"through the installed gateway".ljust(46, b".")


@dataclass(frozen=True)
class Installation:
    """How to run the installed programs."""

    # What goes before a program's name to run it as root, and to run it as its service does.
    as_root: list[str]
    as_gateway: list[str]
    as_witness: list[str]
    # Where the programs keep their files: `/`, or a folder in its place.
    prefix: Path = Path("/")


class Host:
    def __init__(self, lab: Lab, installation: Installation) -> None:
        self._lab = lab
        self._installation = installation
        self._server, self._gateway, self._vm = (lab.quiet_namespace(node) for node in ("server", "gateway", "vm"))
        lab.veth((self._server, "eth0"), (self._gateway, "eth1"))
        lab.veth((self._vm, "eth0"), (self._gateway, "vm1"))
        self._socket = installation.prefix / "run/sluice/sluiced.sock"

    def sluice(self, *arguments: str, text: str | None = None) -> str:
        """What a command prints that asks the gateway."""
        return str(run(*self._cli(self._socket), *arguments, input=text).stdout)

    def gateway(self) -> contextlib.AbstractContextManager[None]:
        """sluiced runs for the body."""
        node_file = self._installation.prefix / "etc/sluice/sluice.toml"
        return self._running([*self._installation.as_gateway, "sluiced", "--config", str(node_file)], self._socket)

    def witness_says(self, *arguments: str) -> str:
        """Starts the witness, and returns what a command prints that asks it."""
        state = self._installation.prefix / "var/lib/sluice-witness"
        control = self._installation.prefix / "run/sluice-witness/sluice.sock"
        options = ["--name", "w1", "--listen", "127.0.0.1:7400", "--state", str(state), "--socket", str(control)]
        with self._running([*self._installation.as_witness, "sluice-witness", *options], control):
            return str(run(*self._cli(control), *arguments).stdout)

    def forwards(self) -> bool:
        """Whether a frame from the server on VLAN 10 reaches the VM, once the ports are up."""
        with self._wire(self._server) as server, self._wire(self._vm) as vm:

            def crosses() -> bool:
                server.send(_ADDRESSES + _VLAN_10 + _REST)
                return bool(select.select([vm], [], [], 0.2)[0]) and vm.recv(2048) == _ADDRESSES + _REST

            return bool(wait_until(crosses, PATIENCE))

    def _cli(self, control: Path) -> list[str]:
        return [*self._installation.as_root, "sluice", "--timeout", f"{PATIENCE:.0f}s", "--endpoints", f"unix:{control}"]

    @contextlib.contextmanager
    def _running(self, command: list[str], control: Path) -> Iterator[None]:
        log = Path(self._lab.path("log"))
        with log.open("w") as file:
            process = self._lab.spawn(self._gateway, *command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, cwd="/")

        def answers() -> bool:
            return bool(run(*self._cli(control), "cluster", "status", check=False).returncode in (0, 12))

        if not wait_until(lambda: process.poll() is not None or answers(), 2 * PATIENCE, 0.2) or process.poll() is not None:
            raise LabError(f"nothing answers at {control}:\n{log.read_text()}")
        yield
        process.terminate()
        if process.wait(PATIENCE) != 0:
            raise LabError(f"the program at {control} ended with {process.returncode}:\n{log.read_text()}")

    @staticmethod
    def _wire(namespace: str) -> socket.socket:
        with inside(namespace):
            wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
            wire.bind(("eth0", _ETHERTYPE))
        return wire
