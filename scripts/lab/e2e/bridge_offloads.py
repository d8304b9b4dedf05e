"""Checksum offload and TSO from VMs: the kernel's TCP between guests, and frames that Scapy builds and judges."""

import hashlib
import json
import os
import pathlib
import random
import subprocess
import sys

from scapy.layers.inet import IP, TCP, UDP, in4_pseudoheader
from scapy.layers.l2 import Ether
from scapy.utils import checksum

from .. import virtio
from ..expectations import is_balanced
from ..gateway import Gateway
from ..guest import Guest
from ..netns import PATIENCE, Lab, inside, write_sysctl
from ..netns import run as command
from ..parts import Part, Tier

PART = Part(command="soak bridge", tier=Tier.LONG)
SITE = """\
hosts: [{name: gw-a, vtep: 198.51.100.1, underlay: [{interface: eth1, addresses: [198.51.100.1/24]}]}]
bridges: [{name: web, vni: 10}, {name: raw}]
tunnelZones: [{name: z, kind: vxlan, hosts: [gw-a], bfd: off}]
tunnels: [{name: far, zone: z, remote: 198.51.100.2, bridges: [web]}]
gatewayBridges: [{name: gw}]
trunks: [{name: trunk, gatewayBridge: gw, host: gw-a, interface: trunk}]
vlanLinks: [{gatewayBridge: gw, vid: 20, bridge: raw}]
accessPorts:
  - {name: a, bridge: web, host: gw-a, interface: a}
  - {name: b, bridge: web, host: gw-a, interface: b}
  - {name: bare, bridge: web, host: gw-a, interface: bare}
  - {name: default, bridge: web, host: gw-a, interface: default}
  - {name: one, bridge: raw, host: gw-a, interface: one}
  - {name: plain, bridge: raw, host: gw-a, interface: plain}
"""
GUESTS = {"a": virtio.OFFLOADS, "b": virtio.OFFLOADS, "bare": 0, "default": virtio.OFFLOADS}
DRIVERS = {"one": virtio.OFFLOADS, "trunk": virtio.OFFLOADS, "plain": 0}
MACS = {name: f"02:00:00:00:00:0{number}" for number, name in enumerate((*DRIVERS, "nobody"), 1)}
DATA = random.Random(1).randbytes(4_000_000)
TAG = bytes([0x81, 0, 0, 20])


def run(report):
    cpus = sorted(os.sched_getaffinity(0))
    for workers in (1, 2):
        report.title(f"Offloads of VMs, workers: {workers}")
        if len(cpus) < workers:
            report.skip("frames are handed over", "there is one CPU")
            continue
        with Lab() as lab:
            host, far = lab.quiet_namespace("gw"), lab.quiet_namespace("far")
            lab.veth((host, "eth1"), (far, "wire"), mtu=1600)
            guests = {name: Guest(lab, name, lab.path(name), offloads) for name, offloads in GUESTS.items()}
            listeners = {name: virtio.listen(lab.path(name)) for name in DRIVERS}
            interfaces = {name: {"kind": "vhost-user", "role": "client", "socket": lab.path(name), "tso": True}
                          for name in GUESTS | DRIVERS} | {"eth1": {"kind": "af_packet", "mtu": 1600}}
            del interfaces["default"]["tso"]
            gateway = Gateway(lab, host, interfaces)
            gateway.write_node_file(interfaces, f"cores = {cpus[:workers]}")
            gateway.start(SITE)
            drivers = {name: virtio.Driver(listeners[name], offloads) for name, offloads in DRIVERS.items()}
            offered = {name for name, guest in guests.items() if guest.wait_attached() & virtio.HOST_TSO4}
            report.check("TSO is offered only with tso = true", offered == {"a", "b"}, offered)
            gateway.wait_link_up(len(GUESTS | DRIVERS), PATIENCE)
            gateway.wait_programmed()
            _frames(report, gateway, drivers)
            _tcp(report, lab, gateway, {name: guest.namespace for name, guest in guests.items()} | {"far": far})
            report.eventually("every frame is accounted for", gateway.accounting, is_balanced)


def _ip(namespace, *lines):
    command("ip", "-n", namespace, "-batch", "-", input="\n".join(lines) + "\n")


def _tcp(report, lab, gateway, stations):
    _ip(stations["far"], "address add 198.51.100.2/24 dev wire",
        "link add eth0 mtu 1500 up type vxlan id 10 remote 198.51.100.1 dstport 4789")
    addresses = {name: (f"192.0.2.{number}", f"2001:db8::{number}") for number, name in enumerate(stations, 1)}
    for name, (v4, v6) in addresses.items():
        with inside(stations[name]):
            write_sysctl("net/ipv6/conf/eth0/disable_ipv6", 0)
            write_sysctl("net/ipv4/ip_forward", 1)
        _ip(stations[name], f"address add {v4}/24 dev eth0", f"address add {v6}/64 dev eth0 nodad")
    stations["behind"], addresses["behind"] = lab.quiet_namespace("behind"), ("203.0.113.2",)
    lab.veth((stations["b"], "eth1"), (stations["behind"], "eth0"))
    _ip(stations["b"], "address add 203.0.113.1/24 dev eth1")
    _ip(stations["behind"], "address add 203.0.113.2/24 dev eth0", "route add default via 203.0.113.1")
    _ip(stations["a"], "route add 203.0.113.0/24 via 192.0.2.2")
    gateway.wait_peers("far", seconds=PATIENCE)
    pathlib.Path(lab.path("data")).write_bytes(DATA)

    for name, whom in (("b", "a guest, in super-frames"), ("bare", "a guest without offloads"),
                       ("default", "a guest on an interface without tso"), ("far", "the kernel's VXLAN device"),
                       ("behind", "a station for which a guest routes and segments")):
        for address in addresses[name]:
            before = _frame_count(stations["a"], "tx"), _frame_count(stations[name], "rx")
            transfer = (sys.executable, "-m", "lab.transfer")
            receiver = lab.spawn(stations[name], *transfer, "receive", address, 5001, stdout=subprocess.PIPE)
            receiver.stdout.readline()
            lab.execute(stations["a"], *transfer, "send", address, 5001, lab.path("data"))
            is_same = json.loads(receiver.stdout.readline())["sha256"] == hashlib.sha256(DATA).hexdigest()
            sent, got = _frame_count(stations["a"], "tx") - before[0], _frame_count(stations[name], "rx") - before[1]
            errors = json.loads(lab.execute(stations[name], "nstat", "-asjz", "TcpInCsumErrors").stdout)["kernel"]
            on_wire = len(DATA) // 1500
            report.check(f"TCP reaches {whom} ({address})",
                         is_same and sent < on_wire and (got < on_wire) == (name == "b") and not errors["TcpInCsumErrors"],
                         f"same data: {is_same}; {sent} frames sent, {got} received; {errors}; {gateway.drops()}")


def _frame_count(namespace, way):
    return json.loads(command("ip", "-n", namespace, "-s", "-j", "link", "show", "eth0").stdout)[0]["stats64"][way]["packets"]


def _packet(to, transport, payload, source="one", **ip):
    return Ether(dst=MACS[to], src=MACS[source]) / IP(src="192.0.2.1", dst="192.0.2.2", **ip) / transport / payload


def _finished(packet):
    """A message as (fields of the virtio header, frame)."""
    return (0,) * 6, bytes(packet)


def _offloaded(packet, mss=0):
    """The message in which a driver leaves the checksum to its NIC, and segmentation if there is an `mss`."""
    ip = packet.copy()[IP]
    ip.payload.chksum = checksum(in4_pseudoheader(ip.proto, packet[IP], len(ip.payload))) ^ 0xffff
    return (1, int(mss > 0), 54 if mss else 0, mss, 34, 16 if TCP in ip else 6), bytes(packet)[:14] + bytes(ip)


def _tagged(message):
    (flags, kind, headers, mss, start, offset), frame = message
    return (flags, kind, headers and headers + 4, mss, start and start + 4, offset), frame[:12] + TAG + frame[12:]


def _whole(to, length, mss=1460, flags="A", **more):
    return _offloaded(_packet(to, TCP(flags=flags), DATA[:length], **more), mss)


def _segments(to, length, mss=1460, flags="A"):
    return [_finished(_packet(to, TCP(seq=at, flags="A" if at else flags), DATA[at:min(at + mss, length)], id=number))
            for number, at in enumerate(range(0, length, mss), 1)]


def _frames(report, gateway, drivers):
    def check(claim, messages, expected, source="one", dropped=None):
        before, seen = gateway.drops() if dropped else {}, {}
        for fields, frame in messages:
            drivers[source].send(virtio.HEADER.pack(*fields, 0) + frame)

        def is_done():
            for name, driver in drivers.items():
                for message in map(b"".join, driver.arrivals()):
                    # Not the gateway's own frames.
                    if message[18:24].hex(":") in MACS.values():
                        seen.setdefault(name, []).append((virtio.HEADER.unpack_from(message)[:6], message[12:]))
            return seen == expected and all(gateway.drops().get(key, 0) - before.get(key, 0) == count
                                            for key, count in (dropped or {}).items())
        report.eventually(claim, is_done, explain=lambda: (
            {name: [(fields, len(frame)) for fields, frame in got[:3]] for name, got in seen.items()}, gateway.drops()))

    for name in drivers:
        hello = _finished(_packet("nobody", UDP(), DATA[:100], name))
        forms = {port: [_tagged(hello) if port == "trunk" else hello] for port in drivers}
        check(f"a frame without offloads from {name} is flooded as it is", forms.pop(name), forms, name)
        gateway.wait_mac(MACS[name], name, 20 if name == "trunk" else None)

    ack, datagram = _packet("trunk", TCP(flags="A"), DATA[:6]), _packet("trunk", UDP(), DATA[:1001])
    check("a super-frame and a long datagram pass as they are, get their tag, and keep their order among others",
          [_offloaded(ack), _whole("trunk", 65000), _offloaded(datagram), _offloaded(ack)],
          {"trunk": [*map(_tagged, (_finished(ack), _whole("trunk", 65000), _offloaded(datagram), _finished(ack)))]})
    back = _whole("one", 65000, source="trunk")
    check("a super-frame loses its tag", [_tagged(back)], {"one": [back]}, "trunk")
    datagram = _packet("plain", UDP(), DATA[:1001])
    check("a guest without offloads gets segments and checksums",
          [_whole("plain", 65000), _whole("plain", 3 * 997, 997), _offloaded(datagram)],
          {"plain": [*_segments("plain", 65000), *_segments("plain", 3 * 997, 997), _finished(datagram)]})
    flooded = _segments("nobody", 5000)
    check("a super-frame is flooded in segments", [_whole("nobody", 5000)],
          {"plain": flooded, "trunk": [*map(_tagged, flooded)]})
    check("the longest IP packet, and one with CWR, are segmented",
          [_whole("trunk", 65495), _whole("trunk", 5000, flags="AC")],
          {"trunk": [*map(_tagged, _segments("trunk", 65495) + _segments("trunk", 5000, flags="AC"))]})
    frame = _whole("trunk", 5000)[1]
    for what, message, reason, port, count in (
            ("segments one byte above the MTU", _whole("trunk", 3 * 1461, 1461), "mtu_exceeded", "trunk", 3),
            ("segments longer than a buffer", _whole("trunk", 30000, 9000), "rx_too_long", "one", 1),
            ("1025 segments", _whole("trunk", 1025, 1), "malformed", "one", 1),
            ("a wrong IP length", _whole("trunk", 5000, len=1500), "malformed", "one", 1),
            ("an MSS of 0", ((1, 1, 54, 0, 34, 16), frame), "rx_too_long", "one", 1),
            ("an unknown type of segmentation", ((1, 9, 54, 1460, 34, 16), frame), "rx_too_long", "one", 1),
            ("UDP in it", _offloaded(_packet("trunk", UDP(), DATA[:5000]), 1460), "rx_too_long", "one", 1)):
        check(f"a super-frame with {what} is dropped as {reason}", [message, _finished(ack)],
              {"trunk": [_tagged(_finished(ack))]}, dropped={(reason, port): count})
