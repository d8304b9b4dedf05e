"""Two NUMA nodes with a NIC on each: where workers, other threads, queues and hugepages are."""

import re
from dataclasses import dataclass, replace

from .gateway import Appliance, Bench, site_of
from .hardware import Hardware
from .lane import Lane
from .vm import Launch, Vm

# Node 0 has the CPUs 0 and 1, and node 1 has 2 and 3.
_WORKER_CPUS, _CONTROL_CPUS = (1, 3), {0, 2}
_ISOLATION = "isolcpus=managed_irq,domain,1,3 irqaffinity=0,2"
_HUGEPAGE = 2 << 20
# The 82576's registers with the address of the first RX and TX descriptor ring, and the distance to those of the next.
_RDBAL, _TDBAL, _NEXT_QUEUE = 0xC000, 0xE000, 0x40
_FRAMES = 20


@dataclass(frozen=True)
class Segment:
    """Adjacent hugepages that the daemon has mapped."""

    start: int
    # By node.
    pages: dict[int, int]

    def __contains__(self, address: int) -> bool:
        return 0 <= address - self.start < sum(self.pages.values()) * _HUGEPAGE


def run(bench: Bench) -> None:
    lane = Lane(bench.lab, "igb", "igb")
    nics = [replace(nic, node=node) for node, nic in enumerate(lane.nics)]
    hardware = Hardware(nics, cpus=4, memory_mib=2048, nodes=2, has_iommu=True)
    gateway = Appliance(bench, hardware, Launch(kernel_arguments=_ISOLATION))
    vm = gateway.vm
    gateway.boot()
    names = {nic.name: vm.kernel_name(nic.name) for nic in nics}
    gateway.install()
    gateway.set_up()
    gateway.apply(site_of([lane], names))
    gateway.require("after `sluice host setup` without options, frames cross between the nodes", lane.comes_up())
    findings = gateway.json("check --host")["findings"]
    gateway.check("`sluice check --host` has no warning", {finding["severity"] for finding in findings} == {"ok"}, findings)
    plan = "\n".join(finding["text"] for finding in findings)
    bench.report.block(plan)
    gateway.check("it plans a worker on the isolated CPU of each node, and hugepages on both",
                  "workers on 1,3, polling without a pause; control on 0,2" in plan and "free on NUMA 0,1" in plan)
    opened = vm.run("journalctl --unit sluiced --output cat | grep 'NIC is open'")
    gateway.check("the reserved pages suffice for each NIC's control queue",
                  opened.count("queue_pairs=2") == 2 and "LACP" not in opened, opened)
    _threads(gateway)
    _polling(gateway, lane, names)
    _memory(gateway)
    gateway.check_accounting()


def _threads(gateway: Appliance) -> None:
    """Covers the link watchdog, which is a process of its own."""
    text = gateway.vm.run("grep -h -e ^Name: -e ^Cpus_allowed: "
                          "$(sed 's|.*|/proc/&/status|' /sys/fs/cgroup/system.slice/sluiced.service/cgroup.threads)")
    threads = [(name, {cpu for cpu in range(gateway.vm.hardware.cpus) if int(mask, 16) >> cpu & 1})
               for name, mask in re.findall(r"Name:\s+(.*)\nCpus_allowed:\s+(\w+)", text)]
    workers = {name: cpus for name, cpus in threads if name.startswith("sluice-work-")}
    gateway.check("each worker is pinned to its CPU",
                  workers == {f"sluice-work-{index}": {cpu} for index, cpu in enumerate(_WORKER_CPUS)}, workers)
    others = [(name, cpus) for name, cpus in threads if name not in workers]
    gateway.check(f"the other {len(others)} threads, DPDK's interrupt thread among them, stay on the control CPUs",
                  any("intr" in name for name, _ in others) and all(cpus <= _CONTROL_CPUS for _, cpus in others), others)


def _polling(gateway: Appliance, lane: Lane, names: dict[str, str]) -> None:
    def received() -> list[int]:
        return [int(worker.get("received", 0)) for worker in gateway.json("drops --accounting")["workers"]]

    polled = {worker["cpu"]: worker["interfaces"] for worker in gateway.json("status")["workers"]}
    gateway.check("`sluice status` shows each NIC polled from its own node",
                  polled == {cpu: [name] for cpu, name in zip(_WORKER_CPUS, names.values(), strict=True)}, polled)
    before = received()
    flows = lane.flows(_FRAMES)
    # Twice as many from node 0, to tell the workers' counts apart.
    passages = flows + lane.flows(_FRAMES)[::2]
    gateway.check_faultless("flows that RSS spreads over the queues cross both ways", lane.faults(passages))
    counts = [now - then for now, then in zip(received(), before, strict=True)]
    gateway.check("and each worker has received those of its own NIC", counts[0] - counts[1] == _FRAMES, counts)


def _memory(gateway: Appliance) -> None:
    vm, daemon = gateway.vm, gateway.unit("MainPID")
    segments = [Segment(int(line.split()[0], 16), {int(node): int(count) for node, count in re.findall(r" N(\d+)=(\d+)", line)})
                for line in vm.run(f"grep ' huge ' /proc/{daemon}/numa_maps").splitlines()]

    def nodes(addresses: list[int]) -> list[list[int]]:
        return [[node for segment in segments if address in segment for node in segment.pages] for address in addresses]

    for nic in vm.hardware.nics:
        receive, transmit = (_rings(vm, nic.name, register) for register in (_RDBAL, _TDBAL))
        # An RX descriptor that waits for a frame begins with its buffer's address.
        buffers = [int(vm.run(f"dd if=/proc/{daemon}/mem bs=8 skip={ring // 8} count=1 status=none | od -An -tx8"), 16)
                   for ring in receive]
        found = nodes(receive + transmit + buffers)
        gateway.check(f"the NIC of node {nic.node} has the rings of its queues, and their buffers, in hugepages of that node",
                      all(each == [nic.node] for each in found), found)


def _rings(vm: Vm, nic: str, register: int) -> list[int]:
    """The addresses of an igb's descriptor rings, one for each worker. Behind an IOMMU they are virtual ones of the daemon."""
    registers = int(vm.run(f"cat /sys/bus/pci/devices/{vm.hardware.address(nic)}/resource").split()[0], 16)
    lows = (registers + register + queue * _NEXT_QUEUE for queue in range(len(_WORKER_CPUS)))
    return [vm.register(low) | vm.register(low + 4) << 32 for low in lows]
