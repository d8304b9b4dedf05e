"""A host without an IOMMU, under the shipped unit."""

from .gateway import SLUICE, Appliance, Bench, site_of
from .hardware import VIRTIO, Hardware
from .lane import Lane


def run(bench: Bench) -> None:
    lane = Lane(bench.lab, "uio", "e1000e", VIRTIO)
    gateway = Appliance(bench, Hardware(lane.nics))
    vm = gateway.vm
    gateway.boot()
    gateway.install()
    gateway.write_node_file(more='[interfaces.tap0]\nkind = "tap"\n')
    gateway.set_up()
    drivers = [vm.driver(nic.name) for nic in lane.nics]
    gateway.check("`sluice host setup` binds e1000e and virtio to uio_pci_generic", drivers == ["uio_pci_generic"] * 2, drivers)
    gateway.apply(site_of([lane]))
    gateway.require("frames cross", lane.comes_up())
    gateway.check_faultless("the longest frame crosses with a tag", lane.faults_at(1500))
    gateway.check("the unit also lets the daemon make a tap", gateway.interfaces()["tap0"]["present"])
    done = vm.attempt(f"{SLUICE} check --host")
    gateway.check("`sluice check --host` finds no fault, and does not advise binding to vfio-pci",
                  done.code == 0 and "host setup --nic" not in done.stdout, done)
    vm.reboot()
    gateway.require("after a reboot frames cross again, with no command typed", lane.comes_up())
    gateway.wait_ready()
    gateway.check("and the daemon came up at its first start", gateway.unit("NRestarts") == "0")
    gateway.check_accounting()
