"""What a VM is made of, as QEMU's options."""

import fcntl
import os
import struct
from dataclasses import dataclass, field
from pathlib import Path

from lab.netns import Lab, inside, run

VIRTIO = "virtio-net-pci"

_TUNSETIFF, _IFF_TAP, _IFF_NO_PI = 0x400454CA, 0x0002, 0x1000
_TAP_MTU = 9600
_FIRST_ROOT_PORT = 8  # its slot on the root bus, above the disks and the agent's port
_BUSES_PER_NODE = 0x20


@dataclass(frozen=True)
class Cable:
    """What a NIC is plugged into: the value of `-netdev` without its id, and a descriptor that QEMU must inherit."""

    netdev: str
    descriptor: int | None = None

    @classmethod
    def tap(cls, lab: Lab, namespace: str, name: str) -> "Cable":
        """To a new kernel interface of this machine."""
        with inside(namespace):
            descriptor = os.open("/dev/net/tun", os.O_RDWR)
            lab.on_close(lambda: os.close(descriptor))
            fcntl.ioctl(descriptor, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _IFF_TAP | _IFF_NO_PI))
        run("ip", "-n", namespace, "link", "set", name, "mtu", _TAP_MTU, "txqueuelen", 10000, "up")
        return cls(f"tap,fd={descriptor}", descriptor)

    @classmethod
    def within_vm(cls, number: int) -> "Cable":
        """To the other NIC of the same VM whose cable has this number."""
        return cls(f"hubport,hubid={number}")

    @classmethod
    def between_vms(cls, lab: Lab, name: str) -> tuple["Cable", "Cable"]:
        """Both ends. The VM with the first end has to start first."""
        address = f"addr.type=unix,addr.path={lab.path(name)}.cable"
        return cls(f"stream,server=on,{address}"), cls(f"stream,server=off,{address}")


@dataclass(frozen=True)
class Nic:
    """`model` is QEMU's name of the device, and `node` its NUMA node, if it has one."""

    name: str
    model: str
    cable: Cable
    node: int | None = None


@dataclass(frozen=True)
class Hardware:
    """A q35 machine. Each NIC is behind a root port of its own, so it has its own IOMMU group and can be unplugged."""

    nics: list[Nic] = field(default_factory=list)
    cpus: int = 1
    memory_mib: int = 1024
    # Sockets, each a NUMA node with an equal part of the CPUs and of the memory.
    nodes: int = 1
    has_iommu: bool = False
    second_disk: Path | None = None
    # Tells apart the MACs of the VMs of one part.
    number: int = 0

    def address(self, nic: str) -> str:
        """The PCI address of a NIC in the VM."""
        node = self._nic(nic).node
        neighbours = [each.name for each in self.nics if each.node == node]
        return f"0000:{_root_bus(node) + 1 + neighbours.index(nic):02x}:00.0"

    def mac(self, nic: str) -> str:
        return f"52:54:00:aa:{self.number:02x}:{self._position(nic):02x}"

    def device(self, name: str) -> dict[str, str | int | bool]:
        """The properties of a NIC, for `-device` and `device_add`."""
        nic = self._nic(name)
        properties: dict[str, str | int | bool] = {
            "driver": nic.model, "id": name, "netdev": f"cable-{name}", "bus": f"port-{name}", "mac": self.mac(name),
            "romfile": ""}
        if nic.model == VIRTIO:
            # The kernel's bonding runs no LACP on a link of unknown speed.
            properties |= {"iommu_platform": self.has_iommu, "speed": 1000, "duplex": "full"}
        return properties

    def topology(self) -> list[tuple[str, str]]:
        """The options for CPUs and memory, and for the PCIe root complex of each node."""
        options = [("-smp", str(self.cpus)), ("-m", str(self.memory_mib))]
        if self.nodes == 1:
            return options
        options.append(("-smp", f"sockets={self.nodes}"))
        for node in range(self.nodes):
            options += [("-object", f"memory-backend-ram,id=ram{node},size={self.memory_mib // self.nodes}M"),
                        ("-numa", f"node,nodeid={node},memdev=ram{node}"), ("-numa", f"cpu,node-id={node},socket-id={node}"),
                        ("-device", f"pxb-pcie,id=node{node},bus=pcie.0,bus_nr={_root_bus(node)},numa_node={node}")]
        return options

    def root_port(self, nic: str) -> str:
        position, node = self._position(nic), self._nic(nic).node
        bus = "pcie.0" if node is None else f"node{node}"
        return f"pcie-root-port,id=port-{nic},bus={bus},chassis={position},addr={_FIRST_ROOT_PORT + position:x}"

    def _nic(self, name: str) -> Nic:
        return self.nics[self._position(name) - 1]

    def _position(self, nic: str) -> int:
        return 1 + [each.name for each in self.nics].index(nic)


def _root_bus(node: int | None) -> int:
    return 0 if node is None else (node + 1) * _BUSES_PER_NODE
