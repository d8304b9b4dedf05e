"""Many BFD peers in one thread, for benchmarks. Each keeps a multihop session (RFC 5883) up on a timer of its own.

The peers answer and send, but detect no failure. Tests of the protocol use FRR instead.
"""

import dataclasses
import heapq
import ipaddress
import random
import socket
import struct
import threading
import time

from .netns import inside, run

NETWORK = ipaddress.IPv4Network("10.200.0.0/16")
_PORT, _SOURCE_PORT = 4784, 49152
_IP_PKTINFO = 8
_PKTINFO = struct.Struct("i4s4s")  # interface, source, destination
_CONTROL = struct.Struct("!BBBBIIIII")  # RFC 5880 section 4.1
_VERSION = 1 << 5
_DOWN, _INIT, _UP = 1, 2, 3
_POLL, _FINAL = 0x20, 0x10
_INTERVAL_US = 100_000
# The rate of packets is that of the defaults, but a session outlasts a stall of this thread.
_MULTIPLIER = 100


@dataclasses.dataclass
class _Session:
    discriminator: int
    remote_discriminator: int = 0
    remote_state: int = _DOWN


class BfdPeers:
    """Peers of `gateway` at addresses of NETWORK, which becomes local to `namespace`."""

    def __init__(self, namespace: str, gateway: str, count: int) -> None:
        self.addresses: list[str] = [str(NETWORK[number]) for number in range(1, count + 1)]
        self._gateway: str = gateway
        self._sessions: dict[bytes, _Session] = {
            socket.inet_aton(address): _Session(number) for number, address in enumerate(self.addresses, start=1)}
        run("ip", "-n", namespace, "route", "add", "local", NETWORK, "dev", "lo")
        with inside(namespace):
            self._receiver: socket.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            self._sender: socket.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._receiver.setsockopt(socket.IPPROTO_IP, _IP_PKTINFO, 1)
        self._receiver.setblocking(False)
        self._receiver.bind(("", _PORT))
        self._sender.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, 255)
        self._sender.bind(("", _SOURCE_PORT))
        self._is_closed: bool = False
        self._thread: threading.Thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def are_up(self) -> bool:
        """Whether the gateway's last packet of every session said Up."""
        return all(session.remote_state == _UP for session in self._sessions.values())

    def close(self) -> None:
        self._is_closed = True
        self._thread.join()
        self._receiver.close()
        self._sender.close()

    def _run(self) -> None:
        interval = _INTERVAL_US / 1e6
        timers = sorted((time.monotonic() + random.uniform(0, interval), address) for address in self._sessions)
        while not self._is_closed:
            due, address = timers[0]
            time.sleep(max(0.0, due - time.monotonic()))
            self._receive()
            self._send(address, 0)
            heapq.heapreplace(timers, (time.monotonic() + interval * random.uniform(0.75, 1), address))

    def _receive(self) -> None:
        while True:
            try:
                packet, ancillary, _, _ = self._receiver.recvmsg(128, socket.CMSG_SPACE(_PKTINFO.size))
            except BlockingIOError:
                return
            address = _PKTINFO.unpack(ancillary[0][2])[2]
            session = self._sessions[address]
            _, flags, _, _, session.remote_discriminator, *_ = _CONTROL.unpack_from(packet)
            session.remote_state = flags >> 6
            if flags & _POLL:
                self._send(address, _FINAL)

    def _send(self, address: bytes, flags: int) -> None:
        session = self._sessions[address]
        if not session.remote_discriminator:
            return
        state = _UP if session.remote_state in (_INIT, _UP) else _INIT
        packet = _CONTROL.pack(_VERSION, state << 6 | flags, _MULTIPLIER, _CONTROL.size, session.discriminator,
                               session.remote_discriminator, _INTERVAL_US, _INTERVAL_US, 0)
        source = (socket.IPPROTO_IP, _IP_PKTINFO, _PKTINFO.pack(0, address, bytes(4)))
        self._sender.sendmsg([packet], [source], 0, (self._gateway, _PORT))
