"""Many workers on shared CPUs flood to many VMs, most of which do not read their rings."""

import contextlib
import os
import pathlib
import resource
import time
from collections.abc import Sequence

from scapy.layers.inet import IP, TCP, UDP, fragment
from scapy.layers.inet6 import IPv6, IPv6ExtHdrFragment, fragment6
from scapy.layers.l2 import Ether
from scapy.packet import Packet
from scapy.utils import checksum

from .. import virtio
from ..gateway import Gateway
from ..netns import PATIENCE, Lab, wait_until
from ..report import Report

# ./scripts/soak raises both. With two numbers of VMs, the memory of the two runs is compared.
WORKERS = int(os.environ.get("SLUICE_LAB_WORKERS", "4"))
VM_COUNTS = [int(count) for count in os.environ.get("SLUICE_LAB_VMS", "48").split(",")]

_ROUNDS = 3
# A VM's whole transmit ring, and so a full burst for its worker.
_BURST = 64
_RECEIVE_BUFFERS = _BURST
_OLD_GUEST = virtio.CSUM | virtio.GSO | virtio.HOST_UFO
_SITE = "hosts: [{name: gw-a}]\nbridges: [{name: web}]\naccessPorts:\n"
# Loop probes would take room in the VMs' rings.
_PORT = "  - {{name: {0}, bridge: web, host: gw-a, interface: {0}, loopProbes: false}}\n"


def run(report: Report) -> None:
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    memory = [_run_with(report, count) for count in VM_COUNTS]
    if len(memory) > 1:
        report.check(f"{VM_COUNTS[-1]} VMs take {memory[-1] / memory[0]:.2f} times the memory of {VM_COUNTS[0]}, at most 12",
                     memory[-1] <= 12 * memory[0], memory)


def _run_with(report: Report, count: int) -> int:
    """Returns the daemon's memory after the flood, in MiB."""
    report.title(f"{WORKERS} workers and {count} VMs")
    with Lab() as lab, contextlib.ExitStack() as held:
        sockets = {f"vm{number}": lab.path(f"vm{number}.sock") for number in range(count)}
        listeners = [held.enter_context(virtio.listen(path)) for path in sockets.values()]
        gateway = Gateway(lab, lab.quiet_namespace("gw"), {})
        interfaces = {name: {"kind": "vhost-user", "role": "client", "socket": path} for name, path in sockets.items()}
        gateway.write_node_file(interfaces, f"workers = {WORKERS}\ncores = {sorted(os.sched_getaffinity(0))[:2]}")
        gateway.start(_SITE + "".join(map(_PORT.format, sockets)))
        vms = [held.enter_context(contextlib.closing(virtio.Driver(listener, _OLD_GUEST, _RECEIVE_BUFFERS)))
               for listener in listeners]
        is_up = gateway.wait_link_up(count, PATIENCE)
        polled = [len(worker.get("interfaces", [])) for worker in gateway.read("status", check=False)["workers"]]
        report.check("the VMs connect, and the workers share them evenly",
                     is_up and len(polled) == WORKERS and max(polled) - min(polled) <= 1, f"{polled}\n{gateway.log()}")
        delivered = _one_burst(report, gateway, vms)
        delivered += _old_guest(report, gateway, vms)
        delivered += _flood(report, gateway, vms)
        delivered += _pass_full_vms(report, gateway, vms)
        line = gateway.accounting()
        report.check(f"the VMs have received the {delivered} frames that count as sent", line["sent"] == delivered, line)
        memory = _memory(gateway)
        report.line(f"  memory of the daemon: {memory} MiB")
        report.check("the gateway stops in order", gateway.stop(PATIENCE) == 0, gateway.log())
        return memory


def _one_burst(report: Report, gateway: Gateway, vms: Sequence[virtio.Driver]) -> int:
    """Returns the number of frames that the VMs have received."""
    burst = [_broadcast(0)[:-1] + bytes([serial]) for serial in range(_BURST)]
    for message in burst:
        vms[0].send(message)
    is_settled = _settle(gateway, _BURST)
    arrived = [_frames(vm) for vm in vms[1:]]
    whole = arrived.count([message[virtio.HEADER.size:] for message in burst])
    report.check(f"a burst of {_BURST} broadcasts reaches all {len(arrived)} other VMs, in order",
                 is_settled and whole == len(arrived), f"{whole} VMs; {gateway.drops()}")
    return sum(map(len, arrived))


def _old_guest(report: Report, gateway: Gateway, vms: Sequence[virtio.Driver]) -> int:
    """A VM on an interface without `tso` uses UFO and legacy GSO. Returns the number of frames that the VMs have received."""
    macs = [_broadcast(number)[virtio.HEADER.size:][6:12].hex(":") for number in (0, 1)]
    gateway.wait_mac(macs[0], "vm0")
    ether, data = Ether(dst=macs[0], src=macs[1]), bytes(range(250)) * 16
    v4, v6 = IP(src="192.0.2.1", dst="192.0.2.2"), IPv6(src="2001:db8::1", dst="2001:db8::2")

    def cut(ip: Packet, transport: Packet, kind: int, size: int, count: int) -> list[bytes]:
        frame, start = bytearray(bytes(ether / ip / transport / data)), len(ether / ip)
        # The checksum field holds the sum of the pseudo header.
        protocol, offset = (6, 16) if TCP in transport else (17, 6)
        pseudo = bytes(ip)[12 if IP in ip else 8:] + bytes([0, protocol]) + len(frame[start:]).to_bytes(2, "big")
        frame[start + offset:start + offset + 2] = (checksum(pseudo) ^ 0xffff).to_bytes(2, "big")
        offered = gateway.accounting()["received"] + count
        vms[1].send(virtio.HEADER.pack(1, kind, start + len(transport), size, start, offset, 0) + frame)
        _settle(gateway, offered)
        return _frames(vms[0])

    udp = UDP(sport=9, dport=9)
    arrived = [cut(v4, udp, 3, 1480, 3), cut(v6, udp, 3, 1448, 3), cut(v4, TCP(), 1, 1460, 3)]
    identifier = int.from_bytes(b"".join(arrived[1])[58:62], "big")
    segments = [IP(src=v4.src, dst=v4.dst, id=1 + number) / TCP(seq=at) / data[at:at + 1460]
                for number, at in enumerate(range(0, len(data), 1460))]
    expected = [fragment(v4 / udp / data, 1480), fragment6(v6 / IPv6ExtHdrFragment(id=identifier) / udp / data, 1500), segments]
    for what, frames, packets in zip(("UFO over IPv4", "UFO over IPv6", "legacy GSO"), arrived, expected, strict=True):
        report.check(f"{what} is offered, and Sluice makes the frames that Scapy would",
                     vms[1].offloads == _OLD_GUEST and frames == [bytes(ether / packet) for packet in packets],
                     f"{[frame[:70].hex() for frame in frames]}; {gateway.drops()}")
    return sum(map(len, arrived))


def _flood(report: Report, gateway: Gateway, vms: Sequence[virtio.Driver]) -> int:
    """One VM of each worker sends bursts of broadcasts. Returns the number of frames that the VMs have received."""
    began, before, offered = time.monotonic(), gateway.accounting(), 0
    is_settled = True
    for _ in range(_ROUNDS):
        for number, vm in enumerate(vms[:WORKERS]):
            for _ in range(_BURST):
                vm.send(_broadcast(number))
        offered += WORKERS * _BURST
        is_settled = _settle(gateway, before["received"] + offered)
        if not is_settled:
            break
    line, drops = gateway.accounting(), gateway.drops()
    took, copied = time.monotonic() - began, line["copied"] - before["copied"]
    report.check(f"{offered} broadcasts and their {copied} copies are accounted for after {took:.1f} s",
                 is_settled and copied == offered * (len(vms) - 2), line)
    reasons = {reason for reason, _ in drops}
    report.check("no buffer was lacking: all drops are for full rings", reasons == {"tx_full"}, reasons)
    return sum(_drain(vm) for vm in vms[::2])


def _pass_full_vms(report: Report, gateway: Gateway, vms: Sequence[virtio.Driver]) -> int:
    """Every other VM still has a full ring. Returns the number of frames that the VMs have received."""
    offered = gateway.accounting()["received"] + 1
    vms[1].send(_broadcast(1))
    is_settled = _settle(gateway, offered)
    arrived = [_drain(vm) for vm in vms]
    report.check("one more broadcast reaches every VM that has emptied its ring",
                 is_settled and set(arrived[::2]) == {1}, arrived)
    return sum(arrived)


def _settle(gateway: Gateway, received: int) -> bool:
    """Waits until this many frames were received, and each of them and its copies was sent or dropped."""
    def is_settled() -> bool:
        line = gateway.accounting()
        ends = line["sent"] + line["consumed"] + line["dropped"]
        return (line["received"], line["difference"]) == (received, 0) and ends == received + line["originated"] + line["copied"]

    return bool(wait_until(is_settled, PATIENCE, 0.1))


def _broadcast(sender: int) -> bytes:
    frame = b"\xff" * 6 + b"\x52\x54\x00\x00" + sender.to_bytes(2, "big") + b"\x88\xb5"
    return bytes(virtio.HEADER.size) + frame.ljust(60, b"\0")


def _frames(vm: virtio.Driver) -> list[bytes]:
    return [b"".join(pieces)[virtio.HEADER.size:] for pieces in vm.arrivals()]


def _drain(vm: virtio.Driver) -> int:
    return sum(1 for _ in vm.arrivals())


def _memory(gateway: Gateway) -> int:
    """The daemon's resident memory and hugepages in MiB, without the memory of the VMs."""
    kibibytes, is_guest = 0, False
    for line in pathlib.Path(f"/proc/{gateway.daemon.pid}/smaps").read_text(encoding="utf-8").splitlines():
        key, value, *_ = [*line.split(), ""]
        if not key.endswith(":"):
            is_guest = "memfd:guest" in line
        elif key in {"Rss:", "Shared_Hugetlb:", "Private_Hugetlb:"} and not is_guest:
            kibibytes += int(value)
    return kibibytes >> 10
