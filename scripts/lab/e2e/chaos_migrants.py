"""Silent end hosts that appear and migrate during a chaos run, between a tenant's VLAN and the place of its VM."""

import contextlib
import dataclasses
import random
import socket
import struct
import threading
import time

from .. import gaps
from ..netns import LabError, inside, wait_until
from ..wire import BROADCAST, Tag, ethernet
from .pair import GATEWAYS
from .rack import LEASE_SECONDS, VIDS, Rack

_ETHERTYPE, _RARP = 0x88B6, 0x8035  # the streams have the other experimental type
_KEPT = 6
_QEMU_WAITS = (0, 0.05, 0.15, 0.25, 0.35)  # seconds before each announcement of a migrated VM
# In the VLAN a migrant has another switch port than the server, so a wrong announcement cuts the two apart.
_SERVER, _IN_VLAN = "server", "control"


@dataclasses.dataclass
class Migrant:
    mac: str
    tenant: str
    device: str
    has_moved: bool = False

    def senders(self) -> tuple[str, ...]:
        return (_SERVER, self.tenant) if self.device == _IN_VLAN else (_SERVER,)

    def __str__(self) -> str:
        return f"{self.mac} {'in the VLAN' if self.device == _IN_VLAN else 'beside the VM'} of {self.tenant}"


def _talker(tenant: str, device: str) -> str:
    return f"52:54:00:01:{VIDS[tenant]:02x}:{int(device == _SERVER):02x}"


class Migrants:
    """Each speaks only when it comes to a place. The draws prefer a tenant on a VTEP."""

    def __init__(self, rack: Rack) -> None:
        self._rack = rack
        self._tenants = (*VIDS, *rack.ON_VTEP, *rack.ON_VTEP)
        self._hosts: list[Migrant] = []
        self._count = 0
        self.last_appeared = 0.0
        self._moving: threading.Thread | None = None
        self._sockets = {}
        with inside(rack.stations):
            for device in (_SERVER, _IN_VLAN, *VIDS):
                opened = self._sockets[device] = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
                rack.lab.on_close(opened.close)
                opened.bind((device, _ETHERTYPE))
                opened.setblocking(False)
        rack.lab.on_close(self._wait_for_move)

    def _send(self, tenant: str, device: str, addresses: tuple[str, str], ethertype: int, content: bytes = b"") -> None:
        tags = () if device == tenant else (Tag(VIDS[tenant]),)
        with contextlib.suppress(OSError):  # not sent is lost
            self._sockets[device].send(ethernet(*addresses, ethertype, content.ljust(46, b"\0"), tags))

    def appear(self, draw: random.Random) -> Migrant:
        """The first frame is unicast, which no backup sees once the talkers are known."""
        self._count += 1
        tenant = draw.choice(self._tenants)
        device, far = draw.choice(((tenant, _SERVER), (_IN_VLAN, tenant)))
        host = Migrant(f"52:54:00:02:{self._count >> 8:02x}:{self._count & 0xFF:02x}", tenant, device)
        self._send(tenant, device, (_talker(tenant, far), host.mac), _ETHERTYPE)
        self._hosts = [*self._hosts, host][-_KEPT:]
        self.last_appeared = time.monotonic()
        return host

    def migrate(self, draw: random.Random) -> Migrant | None:
        """Moves one to the other side, in the background."""
        self._wait_for_move()
        if not self._hosts:
            return None
        host = draw.choice(self._hosts)
        host.device = host.tenant if host.device == _IN_VLAN else _IN_VLAN
        host.has_moved = True
        mac = bytes.fromhex(host.mac.replace(":", ""))
        request = struct.pack("!HHBBH6s4x6s4x", 1, 0x0800, 6, 4, 3, mac, mac)

        def announce() -> None:
            for wait in _QEMU_WAITS:
                time.sleep(wait)
                self._send(host.tenant, host.device, (BROADCAST, host.mac), _RARP, request)
        self._moving = threading.Thread(target=announce, daemon=True)
        self._moving.start()
        return host

    def _wait_for_move(self) -> None:
        if self._moving:
            self._moving.join()

    def forget(self, *tenants: str) -> None:
        """These tenants' migrants are gone for good."""
        self._wait_for_move()
        self._hosts = [host for host in self._hosts if host.tenant not in tenants]

    def forget_moved(self) -> None:
        """The migrants that have moved are gone for good."""
        self._wait_for_move()
        self._hosts = [host for host in self._hosts if not host.has_moved]

    def _receive(self) -> set[tuple[str, bytes]]:
        """{(device, content)} of what has arrived since the last call."""
        arrived = set()
        for device, opened in self._sockets.items():
            with contextlib.suppress(OSError):
                while True:
                    arrived.add((device, opened.recv(128)[14:].rstrip(b"\0")))
        return arrived

    def expect_reached(self) -> None:
        """Call it while the streams pass."""
        self._wait_for_move()
        self._receive()
        waiting = {(host.device, f"{host.mac} {sender}".encode()): (host, sender)
                   for host in self._hosts for sender in host.senders()}

        def are_reached() -> bool:
            for arrived in self._receive():
                waiting.pop(arrived, None)
            for (_, content), (host, sender) in waiting.items():
                self._send(host.tenant, sender, (host.mac, _talker(host.tenant, sender)), _ETHERTYPE, content)
            return not waiting
        if not wait_until(are_reached, gaps.limit("stale entry", lease_seconds=LEASE_SECONDS), 0.05):
            raise LabError("\n".join(self._explain(host, sender) for host, sender in waiting.values()))

    def _explain(self, host: Migrant, sender: str) -> str:
        histories = (f"on {name}:\n{self._rack.ask(name, 'fdb', 'history', host.mac).stdout}"
                     for name in self._rack.running(GATEWAYS))
        return f"{host} is cut off from the {'server' if sender == _SERVER else 'VM'}\n{''.join(histories)}"
