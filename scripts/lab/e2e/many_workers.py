"""Many workers on shared CPUs flood to many VMs, most of which do not read their rings."""

import contextlib
import os
import pathlib
import resource
import time
from collections.abc import Sequence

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
_RECEIVE_BUFFERS = 16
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
        gateway = Gateway(lab, lab.namespace("gw"), {})
        interfaces = {name: {"kind": "vhost-user", "role": "client", "socket": path} for name, path in sockets.items()}
        gateway.write_node_file(interfaces, f"workers = {WORKERS}\ncores = {sorted(os.sched_getaffinity(0))[:2]}")
        gateway.start(_SITE + "".join(map(_PORT.format, sockets)))
        vms = [held.enter_context(contextlib.closing(virtio.Driver(listener, 0, _RECEIVE_BUFFERS))) for listener in listeners]
        is_up = gateway.wait_link_up(count, PATIENCE)
        polled = [len(worker.get("interfaces", [])) for worker in gateway.json("status", check=False)["workers"]]
        report.check("the VMs connect, and the workers share them evenly",
                     is_up and len(polled) == WORKERS and max(polled) - min(polled) <= 1, f"{polled}\n{gateway.log()}")
        delivered = _flood(report, gateway, vms)
        delivered += _pass_full_vms(report, gateway, vms)
        line = gateway.accounting()
        report.check(f"the VMs have received the {delivered} frames that count as sent", line["sent"] == delivered, line)
        memory = _memory(gateway)
        report.line(f"  memory of the daemon: {memory} MiB")
        report.check("the gateway stops in order", gateway.stop(PATIENCE) == 0, gateway.log())
        return memory


def _flood(report: Report, gateway: Gateway, vms: Sequence[virtio.Driver]) -> int:
    """One VM of each worker sends bursts of broadcasts. Returns the number of frames that the VMs have received."""
    began, offered = time.monotonic(), 0
    is_settled = True
    for _ in range(_ROUNDS):
        for number, vm in enumerate(vms[:WORKERS]):
            for _ in range(_BURST):
                vm.send(_broadcast(number))
        offered += WORKERS * _BURST
        is_settled = _settle(gateway, offered)
        if not is_settled:
            break
    line, drops = gateway.accounting(), gateway.drops()
    took = time.monotonic() - began
    report.check(f"{offered} broadcasts and their {line['copied']} copies are accounted for after {took:.1f} s",
                 is_settled and line["copied"] == offered * (len(vms) - 2), line)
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
