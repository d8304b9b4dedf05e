"""The management network: what the members of a cluster talk over, apart from the fabric.

A bridge with one cable per host. A host that is cut off keeps its carrier: what it sends vanishes,
which is what a switch that has failed half does.
"""

import collections
import select
import socket
import threading
import time

from .fabric import device_mac
from .netns import inside, run

NETWORK = "10.254.0"
DEVICE = "mgmt0"
PEERS, API = 7400, 7443  # ports of the members' listener and of the API


class Management:
    """The namespace with the bridge, and the hosts on it."""

    def __init__(self, lab, name="mgmt", network=NETWORK, device=DEVICE):
        self.network, self.device = network, device
        self.lab = lab
        self.space = lab.quiet_namespace(name)
        self.addresses = {}
        self._hosts = {}
        self._introduced = 0
        self._slow = None
        run("ip", "-n", self.space, "link", "add", "name", "segment", "type", "bridge",
            "mcast_snooping", 0)
        run("ip", "-n", self.space, "link", "set", "segment", "up")

    def attach(self, name, number, namespace):
        """Lays the cable of a host; returns its address."""
        address = self.addresses[name] = f"{self.network}.{number}"
        self._hosts[name] = namespace
        self.lab.veth((namespace, self.device), (self.space, name))
        run("ip", "-n", namespace, "address", "add", f"{address}/24", "dev", self.device)
        self.heal(name)
        return address

    def cut(self, *names):
        """From now on these hosts reach nobody here, and nobody reaches them. One command cuts them all."""
        run("ip", "-n", self.space, "-batch", "-", input="".join(f"link set {name} nomaster\n" for name in names))

    def mute(self, name):
        """What the host sends vanishes; it still hears the others."""
        self._introduce()
        run("bridge", "-n", self.space, "link", "set", "dev", name, "locked", "on", "learning", "off")
        run("ip", "-n", self.space, "link", "set", "dev", name, "type", "bridge_slave", "fdb_flush")

    def deafen(self, name):
        """What is sent to the host vanishes; the others still hear it."""
        self._introduce()
        run("tc", "-n", self.space, "qdisc", "replace", "dev", name, "root", "pfifo", "limit", 0)

    def delay(self, name, seconds):
        """What the host sends and what it is sent takes so much longer. One host at a time."""
        self.lab.veth((self.space, "slow"), (self.space, "slow-port"))
        run("ip", "-n", self.space, "link", "set", "slow-port", "master", "segment")
        self.cut(name)
        self._slow = _SlowCable(self.space, (name, "slow"), seconds)

    def _introduce(self):
        """Tells each host the others' hardware addresses: asking for one takes both ways."""
        if self._introduced == len(self._hosts):
            return
        self._introduced = len(self._hosts)
        macs = {name: device_mac(space, self.device) for name, space in self._hosts.items()}
        for name, space in self._hosts.items():
            for other in macs.keys() - {name}:
                run("ip", "-n", space, "neighbour", "replace", self.addresses[other], "lladdr", macs[other],
                    "nud", "permanent", "dev", self.device)

    def heal(self, name):
        """Undoes `cut`, `mute`, `deafen` and `delay`."""
        if self._slow:
            self._slow.close()
            self._slow = None
            run("ip", "-n", self.space, "link", "del", "slow")
        for master in (("nomaster",), ("master", "segment")):  # a new port has forgotten what it was told
            run("ip", "-n", self.space, "link", "set", name, *master)
        run("tc", "-n", self.space, "qdisc", "del", "dev", name, "root", check=False)

    def hold_tcp(self, held):
        """No host sends TCP any more, or all do again: what a cluster agrees on by connections stands
        still, and datagrams pass."""
        for namespace in self._hosts.values():
            run("ip", "-n", namespace, "rule", "add" if held else "del", "pref", 1, "ipproto", "tcp",
                "to", f"{self.network}.0/24", "blackhole")


class _SlowCable:
    """Passes frames between two devices, late. Not every kernel has netem."""

    _ALL = 3  # ETH_P_ALL

    def __init__(self, namespace, devices, seconds):
        with inside(namespace):
            self._ends = [socket.socket(socket.AF_PACKET, socket.SOCK_RAW) for _ in devices]
            for end, device in zip(self._ends, devices):
                end.bind((device, self._ALL))
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._pass, args=(seconds,), daemon=True)
        self._thread.start()

    def _pass(self, seconds):
        other = dict(zip(self._ends, reversed(self._ends)))
        under_way = collections.deque()
        while not self._closed.is_set():
            wait = under_way[0][0] - time.monotonic() if under_way else seconds
            for end in select.select(self._ends, (), (), max(wait, 0))[0]:
                under_way.append((time.monotonic() + seconds, other[end], end.recv(65535)))
            while under_way and under_way[0][0] <= time.monotonic():
                _, end, frame = under_way.popleft()
                end.send(frame)

    def close(self):
        """What is under way is lost."""
        self._closed.set()
        self._thread.join()
        for end in self._ends:
            end.close()
