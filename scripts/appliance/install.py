"""From a bare host to forwarding, over a reboot, and back."""

from .gateway import LONG_IDLE_SLEEP, NODE_FILE, PACKAGE_FOLDER, SLUICE, Appliance, Bench, site_of
from .hardware import Cable, Hardware, Nic
from .lane import Lane

_MANAGEMENT = "mgmt"
_APT = "DEBIAN_FRONTEND=noninteractive apt-get --yes --no-install-recommends -o DPkg::Options::=--force-unsafe-io"
_GATEWAY = f"{PACKAGE_FOLDER}/sluice_*.deb"
# What `sluice host setup` may change.
_HOST = "find /etc -type f -o -type l | grep -v ^/etc/sluice/ | sort; cat /proc/sys/vm/nr_hugepages"
_STATE = "find /etc/sluice /var/lib/sluice /run/sluice-vm -type f | sort"


def run(bench: Bench) -> None:
    lane = Lane(bench.lab, "igb", "igb")
    management = Nic(_MANAGEMENT, "igb", Cable.tap(bench.lab, bench.lab.quiet_namespace(_MANAGEMENT), _MANAGEMENT))
    gateway = Appliance(bench, Hardware([*lane.nics, management], has_iommu=True))
    vm = gateway.vm
    gateway.boot()
    names = {nic.name: vm.kernel_name(nic.name) for nic in vm.hardware.nics}
    vm.run(f"ip link set {names[_MANAGEMENT]} up; ip address add 192.0.2.2/24 dev {names[_MANAGEMENT]}; "
           "ip route add default via 192.0.2.1")

    done = vm.attempt(f"{_APT} install {PACKAGE_FOLDER}/*.deb")
    states = vm.run("systemctl show --value --property ActiveState,UnitFileState sluiced sluice-witness").split()
    gateway.require("apt installs the three packages, and nothing is enabled or started",
                    done.code == 0 and states == ["inactive", "disabled"] * 2, f"{done}{states}")
    bare = vm.run(_HOST)
    _refusal(gateway, names[_MANAGEMENT], bare)
    _setup(gateway, lane)
    gateway.apply(site_of([lane], names))
    gateway.require("with a site applied, frames cross", lane.comes_up())
    done = vm.attempt(f"{SLUICE} check --host")
    gateway.check("`sluice check --host` finds no fault beside the running daemon", done.code == 0, done)

    # By default an idle worker wakes so often that it takes most of an emulated CPU.
    vm.run(f"sed -i '1i {LONG_IDLE_SLEEP}' {NODE_FILE}")
    vm.reboot()
    gateway.require("after a reboot frames cross again, with no command typed", lane.comes_up())
    gateway.boot()
    gateway.check("and the daemon came up at its first start, with nothing to report",
                  gateway.unit("NRestarts") == "0" and vm.attempt(f"{SLUICE} status").code == 0)
    gateway.check_accounting()
    _management(gateway)
    _units(gateway)
    _reinstall_and_remove(gateway, lane, names)
    _undo(gateway, names, bare)


def _refusal(gateway: Appliance, management: str, bare: str) -> None:
    vm = gateway.vm
    done = vm.attempt(f"{SLUICE} host setup --yes --nic {management}")
    gateway.check("`sluice host setup` refuses the NIC with the default route, and changes nothing",
                  done.code == 12 and "default route" in str(done) and vm.run(_HOST) == bare
                  and vm.driver(_MANAGEMENT) == "igb", done)


def _setup(gateway: Appliance, lane: Lane) -> None:
    vm = gateway.vm
    done = vm.attempt(f"{SLUICE} host setup --yes")
    drivers = [vm.driver(nic) for nic in (lane.trunk, lane.access, _MANAGEMENT)]
    gateway.require("without options it binds the other two NICs to vfio-pci, and starts the daemon",
                    done.code == 0 and drivers == ["vfio-pci", "vfio-pci", "igb"]
                    and gateway.unit("ActiveState") == "active", f"{done}{drivers}")
    again = gateway.json("host setup --dry-run")
    gateway.check("a second run has nothing to do", again["steps"] == [], again)


def _management(gateway: Appliance) -> None:
    vm = gateway.vm
    gateway.check("the management NIC, which is of the same model, has stayed with the kernel", vm.driver(_MANAGEMENT) == "igb")
    # The order of a boot is chance. vfio-pci accepts a NIC without an override only if it has been given the model's ID.
    address = vm.hardware.address(_MANAGEMENT)
    done = vm.attempt(f"cd /sys/bus/pci; echo {address} > drivers/igb/unbind; "
                      f"if echo {address} > drivers/vfio-pci/bind; then echo taken; fi; "
                      f"echo {address} > drivers_probe; udevadm settle")
    gateway.check("and vfio-pci does not take it even while it has no driver",
                  "taken" not in done.stdout and vm.driver(_MANAGEMENT) == "igb", done)


def _units(gateway: Appliance) -> None:
    vm = gateway.vm
    codes = [vm.attempt(f"setpriv --reuid=nobody --regid=nogroup {groups} {SLUICE} status").code
             for groups in ("--groups=sluice", "--clear-groups")]
    gateway.check("a user may use the daemon only as a member of the group sluice", codes == [0, 8], codes)
    daemon = gateway.unit("MainPID")
    done = vm.attempt(f"systemctl reload sluiced; {SLUICE} status")
    gateway.check("a reload keeps the daemon running", done.code == 0 and gateway.unit("MainPID") == daemon, done)
    vm.write("/etc/default/sluice-witness", 'OPTIONS="--name w1 --listen 127.0.0.1:7400"\n')
    done = vm.attempt(f"systemctl start sluice-witness; {SLUICE} --endpoints unix:/run/sluice-witness/sluice.sock version; "
                      "systemctl stop sluice-witness")
    gateway.check("the witness starts under its unit, and answers", done.code == 0, done)


def _reinstall_and_remove(gateway: Appliance, lane: Lane, names: dict[str, str]) -> None:
    vm = gateway.vm
    daemon = gateway.unit("MainPID")
    done = vm.attempt(f"{_APT} install --reinstall {_GATEWAY}")
    gateway.check("a reinstallation leaves the daemon running",
                  done.code == 0 and gateway.unit("MainPID") == daemon and not lane.faults_at(46), done)

    files = vm.run(f"touch /run/sluice-vm/vm1.sock; {_STATE}").split()
    done = vm.attempt(f"{_APT} remove sluice")
    kept = vm.run(_STATE).split()
    gateway.check("a removal stops the daemon, and keeps the node file, the site file, the store and the VMs' sockets",
                  done.code == 0 and gateway.unit("MainPID") == "0" and kept == files and NODE_FILE in kept,
                  f"{done}before: {files}\nafter: {kept}")
    vm.write(NODE_FILE, LONG_IDLE_SLEEP + "".join(f'\n[interfaces.{name}]\nkind = "pci"\nkernel = "{name}"'
                                                  for name in (names[lane.trunk], names[lane.access])))
    done = vm.attempt(f"{_APT} install {_GATEWAY}; systemctl start sluiced")
    gateway.require("installed again, the daemon forwards its old site, and finds bound NICs by their kernel names",
                    done.code == 0 and lane.comes_up(), done)


def _undo(gateway: Appliance, names: dict[str, str], bare: str) -> None:
    vm = gateway.vm
    done = vm.attempt(f"{SLUICE} host setup --undo --yes; udevadm settle")
    gateway.require("`--undo` stops the daemon and gives the NICs back to the kernel",
                    done.code == 0 and gateway.unit("MainPID") == "0"
                    and {nic: vm.kernel_name(nic) for nic in names} == names, done)
    changed = set(vm.run(_HOST).split()) ^ set(bare.split())
    gateway.check("and leaves neither hugepages nor files outside /etc/sluice", not changed, changed)
