"""The gateway under test: a VM in which the packages are installed and operated as on a real host."""

import json
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from lab.netns import Lab, LabError, run, wait_until
from lab.report import Report

from .channel import PATIENCE
from .hardware import Hardware
from .image import Image
from .lane import Lane
from .vm import Launch, Vm

NODE_FILE = "/etc/sluice/sluice.toml"
PACKAGE_FOLDER = "/media"
LONG_IDLE_SLEEP = 'idle_sleep = "2ms"'
SLUICE = "sluice --timeout 120s"


@dataclass(frozen=True)
class Bench:
    """What every part is given."""

    report: Report
    lab: Lab
    image: Image
    packages: Sequence[Path]


class Appliance:
    """A VM that boots Debian with systemd, and has Sluice's packages on a second disk."""

    def __init__(self, bench: Bench, hardware: Hardware, launch: Launch | None = None) -> None:
        self._report = bench.report
        folder, disk = Path(bench.lab.path("packages")), Path(bench.lab.path("packages.img"))
        folder.mkdir()
        for package in bench.packages:
            _uncompress(package, folder)
        bench.image.tools.make_disk(folder, disk, "1G")
        self.vm = Vm(bench.lab, "gw-a", bench.image, replace(hardware, second_disk=disk), launch)

    def boot(self) -> None:
        self.vm.wait_booted()
        self.vm.run(f"systemctl is-system-running --wait; udevadm settle; mount -o ro /dev/vdb {PACKAGE_FOLDER}")

    def install(self) -> None:
        """The gateway and the CLI."""
        self.vm.run(f"dpkg --force-unsafe-io --install {PACKAGE_FOLDER}/sluice-cli_*.deb {PACKAGE_FOLDER}/sluice_*.deb")

    def write_node_file(self, *, cores: str = "0", mtu: int = 1500, more: str = "",
                        keys: Mapping[str, str] | None = None) -> None:
        """Names every NIC, with its lines of `keys`.

        With a worker on every CPU the workers sleep when idle, which spares this machine's CPUs.
        """
        hardware = self.vm.hardware
        self.vm.write(NODE_FILE, f'cores = "{cores}"\n{LONG_IDLE_SLEEP}\n' + "".join(
            f'[interfaces.{nic.name}]\nkind = "pci"\naddress = "{hardware.address(nic.name)}"\nmtu = {mtu}\n'
            + (keys or {}).get(nic.name, "") for nic in hardware.nics) + more)

    def set_up(self) -> None:
        self._sluice("host setup --yes")

    def apply(self, site: str) -> None:
        self._sluice("apply --prune -f -", site)

    def json(self, command: str) -> dict[str, Any]:
        """What a command prints, also if it finds problems."""
        done = self.vm.attempt(f"{SLUICE} {command} -o json")
        if done.code not in (0, 12):
            raise LabError(f"`sluice {command}` ended with {done}\n{self.diagnosis()}")
        return dict(json.loads(done.stdout))

    def interfaces(self) -> dict[str, dict[str, Any]]:
        return {interface["name"]: interface for interface in self.json("ports --interfaces")["interfaces"]}

    def conditions(self) -> set[tuple[str, str]]:
        """(reason, last part of the object's name) of what `sluice status` shows."""
        return {(condition["reason"], condition.get("object", "").rpartition("/")[2])
                for condition in self.json("status").get("conditions", [])}

    def unit(self, name: str) -> str:
        """A property of sluiced.service."""
        return self.vm.run(f"systemctl show --value --property {name} sluiced").strip()

    def wait_ready(self) -> None:
        """After a reboot: frames cross before the daemon answers on its socket."""
        self.vm.wait_booted()
        if not eventually(lambda: self.unit("ActiveState") == "active"):
            raise LabError(f"sluiced.service does not become active\n{self.diagnosis()}")

    def check(self, claim: str, holds: bool, detail: object = "") -> bool:
        """Reports a claim; if it does not hold, with the gateway's own view."""
        return bool(self._report.check(claim, holds, "" if holds else f"{detail}\n{self.diagnosis()}".strip()))

    def check_faultless(self, claim: str, faults: str) -> None:
        self.check(claim, not faults, faults)

    def require(self, claim: str, holds: bool, detail: object = "") -> None:
        """A claim without which the rest of the part would only wait for its time-outs."""
        if not self.check(claim, holds, detail):
            raise LabError("the remaining checks depend on the one that failed")

    def check_accounting(self) -> None:
        total = self.json("drops --accounting")["total"]
        self.check("every frame is accounted for", int(total["received"]) > 0 and int(total.get("difference", 0)) == 0, total)

    def diagnosis(self) -> str:
        done = self.vm.attempt("exec 2>&1; set +e; sluice status; sluice ports --interfaces; sluice drops; "
                               "journalctl --boot --lines 40 --output cat --unit sluiced --unit 'sluice-*'")
        return f"{done.stdout}{self.vm.console()}"

    def _sluice(self, command: str, stdin: str = "") -> None:
        done = self.vm.attempt(f"{SLUICE} {command}", stdin)
        if done.code != 0:
            raise LabError(f"`sluice {command}` ended with {done}\n{self.diagnosis()}")


def _uncompress(package: Path, into: Path) -> None:
    """The same package with plain archives in it. xz would take most of an emulated installation's time."""
    with tempfile.TemporaryDirectory() as members:
        Path(members, "debian-binary").write_text("2.0\n")
        for name, option in (("control.tar", "--ctrl-tarfile"), ("data.tar", "--fsys-tarfile")):
            with Path(members, name).open("wb") as archive:
                subprocess.run(["dpkg-deb", option, package], stdout=archive, check=True)
        run("ar", "rcS", into / package.name, "debian-binary", "control.tar", "data.tar", cwd=members)


def eventually(condition: Callable[[], bool]) -> bool:
    """For conditions that take a command in a VM to evaluate."""
    return bool(wait_until(condition, PATIENCE, every=1.0))


def site_of(lanes: Sequence[Lane], interfaces: Mapping[str, str] | None = None) -> str:
    """A site that gives each lane its own bridges. `interfaces` has the names that differ from those of the NICs."""
    def interface(nic: str) -> dict[str, str]:
        return {"name": nic, "host": "gw-a", "interface": (interfaces or {}).get(nic, nic)}

    def vids(lane: Lane) -> dict[str, int]:
        return dict(zip(("vid", "innerVid"), (tag.vid for tag in lane.tags), strict=False))

    return json.dumps({
        "hosts": [{"name": "gw-a"}],
        "bridges": [{"name": lane.name} for lane in lanes],
        "gatewayBridges": [{"name": f"gw-{lane.name}"} for lane in lanes],
        "trunks": [{**interface(lane.trunk), "gatewayBridge": f"gw-{lane.name}"} for lane in lanes],
        "vlanLinks": [{"gatewayBridge": f"gw-{lane.name}", "bridge": lane.name, **vids(lane)} for lane in lanes],
        "accessPorts": [{**interface(lane.access), "bridge": lane.name} for lane in lanes]})
