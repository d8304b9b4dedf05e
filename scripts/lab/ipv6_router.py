"""The IPv6 router of a VLAN: a kernel that forwards, and its router advertisements (RFC 4861)."""

import contextlib
import select
import socket
import struct
import threading

from .fabric import add_address, device_mac
from .netns import Lab, inside, write_sysctl
from .wire import mac_bytes

ADDRESS = "fe80::1"
_SOLICITATION, _ADVERTISEMENT = 133, 134
_ICMP6_FILTER = 1
# Within the defaults of RFC 4861, section 6.2.1.
_INTERVAL_SECONDS, _LIFETIME_SECONDS = 200, 1800
_ON_LINK_AND_AUTONOMOUS = 0xC0


class Ipv6Router:
    """Advertises itself and 2001:db8:NETWORK::/64 on `eth0`: at once, when it is solicited, and every few minutes."""

    def __init__(self, lab: Lab, namespace: str, network: int) -> None:
        self._namespace, prefix = namespace, f"2001:db8:{network}::"
        self.set_forwarding(is_on=True)
        for address in (ADDRESS, f"{prefix}1"):
            add_address(namespace, "eth0", f"{address}/64")
        self._message = (
            struct.pack("!BBHBBHII", _ADVERTISEMENT, 0, 0, 64, 0, _LIFETIME_SECONDS, 0, 0)
            + b"\1\1" + mac_bytes(device_mac(namespace, "eth0"))
            + struct.pack("!BBBBII4x", 3, 4, 64, _ON_LINK_AND_AUTONOMOUS, 86400, 14400)
            + socket.inet_pton(socket.AF_INET6, prefix))
        with inside(namespace):
            self._index = socket.if_nametoindex("eth0")
            self._socket = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
        blocked = [0xFFFF_FFFF] * 8
        blocked[_SOLICITATION // 32] ^= 1 << _SOLICITATION % 32
        self._socket.setsockopt(socket.IPPROTO_ICMPV6, _ICMP6_FILTER, struct.pack("8I", *blocked))
        self._socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
        self._socket.bind((ADDRESS, 0, 0, self._index))
        self._stop, self._stopped = socket.socketpair()
        self._thread = threading.Thread(target=self._serve, daemon=True)
        self._thread.start()
        lab.on_close(self._close)

    def set_forwarding(self, *, is_on: bool) -> None:
        """The kernel's neighbour advertisements have flag R while it forwards."""
        with inside(self._namespace):
            write_sysctl("net/ipv6/conf/all/forwarding", int(is_on))

    def advertise(self) -> None:
        with contextlib.suppress(OSError):  # its cable is pulled
            self._socket.sendto(self._message, ("ff02::1", 0, 0, self._index))

    def _serve(self) -> None:
        while True:
            self.advertise()
            ready, _, _ = select.select([self._socket, self._stopped], [], [], _INTERVAL_SECONDS)
            if self._stopped in ready:
                return
            if ready:
                self._socket.recv(1)

    def _close(self) -> None:
        self._stop.close()
        self._thread.join()
        self._stopped.close()
        self._socket.close()
