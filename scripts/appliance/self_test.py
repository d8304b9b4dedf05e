"""`sluice host test` from the installed packages, on NICs that are cabled to each other."""

import contextlib
import re
import threading
from collections.abc import Iterator, Sequence

from .gateway import SLUICE, Appliance, Bench
from .hardware import Cable, Hardware, Nic
from .vm import Done, Vm

_IGB, _E1000 = ("igb-a", "igb-b"), ("e1000-a", "e1000-b")
_CONFLICT, _PROBLEMS = 4, 12
_HOST = ("readlink /sys/bus/pci/devices/*/driver; grep ^HugePages /proc/meminfo; "
         "find /etc /var/lib/sluice /dev/hugepages /run/dpdk /tmp -type f | sort")
# QEMU logs each write to a register of igb's PHY. Register 0 has the power-down bit (IEEE 802.3, 22.2.4.1).
_PHY_EVENT, _PHY_CONTROL, _POWER_DOWN = "igb_core_mdic_write", re.compile(r"PHY\[0\] = (0x\w+)"), 0x800


def run(bench: Bench) -> None:
    nics = [Nic(name, name.partition("-")[0], Cable.within_vm(number))
            for number, pair in enumerate((_IGB, _E1000)) for name in pair]
    gateway = Appliance(bench, Hardware(nics, memory_mib=2048, has_iommu=True))
    vm = gateway.vm
    gateway.boot()
    gateway.install()
    gateway.write_node_file()
    gateway.set_up()

    def check(claim: str, done: Done, code: int, *words: str) -> None:
        gateway.check(claim, done.code == code and all(one in " ".join(str(done).split()) for one in words), done)

    check("NICs that the daemon uses are refused", _test(vm, _IGB), _CONFLICT, "sluiced")
    vm.run("systemctl stop sluiced")
    before = vm.run(_HOST)
    with _carrier_follows_power(vm, _IGB):
        done = _test(vm, _IGB)
    bench.report.line(done.stdout)
    check("two igb ports pass, and the report names their model and driver", done, 0,
          "8086:10c9", "net_e1000_igb", "ok short frames", "ok backlog", "ok link down and up", "ok jumbo frames",
          "ok checksums", "ok RSS 64 VXLAN")
    check("RSS is tried behind tags and GRE, and a lack of it is only a warning", done, 0,
          "ok RSS, one tag", "RSS, two tags", "RSS, 802.1ad", "warn RSS, GRE", "the port is usable")
    for name in _IGB:
        vm.set_link(name, up=False)
    check("a pulled cable is named", _test(vm, _IGB), _PROBLEMS, "FAIL cable", "no carrier")
    done = _test(vm, _E1000)
    bench.report.line(done.stdout)
    check("e1000 fails for its lack of RSS, with a remedy", done, _PROBLEMS, "ok VLAN tag", "FAIL RSS", "use another port")
    after = vm.run(_HOST)
    gateway.check("the host is as it was", after == before, set(after.splitlines()) ^ set(before.splitlines()))
    vm.run("systemctl start sluiced")
    present = {name for name, interface in gateway.interfaces().items() if interface.get("present")}
    gateway.check("and the daemon opens all four NICs again", present == {*_IGB, *_E1000}, present)


def _test(vm: Vm, nics: Sequence[str]) -> Done:
    return vm.attempt(f"{SLUICE} host test {' '.join(nics)} --duration 100ms")


@contextlib.contextmanager
def _carrier_follows_power(vm: Vm, nics: Sequence[str]) -> Iterator[None]:
    """A real cable loses its carrier when a PHY is powered down. QEMU only stores that bit, so the lab passes it on."""
    def follow() -> None:
        was_up = True
        while not has_ended.wait(0.1):
            writes = _PHY_CONTROL.findall("\n".join(vm.traced(_PHY_EVENT)))
            is_up = not (writes and int(writes[-1], 16) & _POWER_DOWN)
            if is_up != was_up:
                for name in nics:
                    vm.set_link(name, up=is_up)
            was_up = is_up

    has_ended, thread = threading.Event(), threading.Thread(target=follow, daemon=True)
    vm.trace(_PHY_EVENT)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()
