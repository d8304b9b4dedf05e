"""The pair of gateways in a real OVN, set up by the blocks of the guide. Only addresses and folders are replaced."""

import os
import re
import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml

from .. import numbered
from ..expectations import has
from ..gateway import Gateway
from ..management import NETWORK
from ..netns import PATIENCE, LabError, wait_listening
from ..ovn import Central, Hypervisor, Programs
from .fabric_pair import STREAM_MACS, FabricPair, guide_blocks
from .pair import GATEWAYS
from .redundancy_lease import judge_planned, play, steady, whole


def block(language: str, words: str = "") -> str:
    """The one block of the guide that has these words."""
    (text,) = (text for text in guide_blocks("ovn.md", language) if words in text)
    return text.replace("192.0.2.", "10.255.0.").replace("198.51.100.", f"{NETWORK}.")


class Vtep(Programs):
    """The database and the controller of one gateway."""

    def __init__(self, gateway: Gateway) -> None:
        super().__init__(gateway.lab, gateway.namespace, f"vtep-{gateway.name}")
        with open(gateway.node_file, "a", encoding="utf-8") as file:
            file.write(self._here(block("toml")))
        self.create()

    def _here(self, text: str) -> str:
        return re.sub(r"/(run|var/lib)/vtep", str(self.folder), text)

    def _command(self, unit: str) -> list[str]:
        return shlex.split(re.findall(r"ExecStart=(.*)", self._here(block("ini", f"system/{unit}")))[0])

    def create(self) -> None:
        (self.folder / "vtep.db").unlink(missing_ok=True)
        self.shell(self._here(block("sh", "On each gateway")))

    def start_both(self) -> None:
        self._database = self.start(*self._command("vtep-db"))
        wait_listening(self.folder / "db.sock")
        self.start_controller()

    def start_controller(self) -> None:
        self._controller = self.start(*self._command("vtep-controller"))

    def ctl(self, *words: str) -> str:
        return self.run("vtep-ctl", *words)

    # Faults. Each returns what ends it.

    def stop_controller(self) -> Callable[[], None]:
        self._controller.terminate()
        self._controller.wait(PATIENCE)
        return self.start_controller

    def exit_controller(self) -> Callable[[], None]:
        """As the distribution's unit stops it."""
        self.run("ovs-appctl", "-t", str(self.folder / f"ovn-controller-vtep.{self._controller.pid}.ctl"), "exit")
        self._controller.wait(PATIENCE)
        return self.start_controller

    def stop_database(self) -> Callable[[], None]:
        """The controller's unit is bound to it."""
        self._database.terminate()
        self._database.wait(PATIENCE)
        self.stop_controller()
        return self.start_both


class OvnPair(FabricPair):
    """The network `web` has guests on `hv-1` and `hv-2`. The guest `vm-N` is the station 10 + N."""

    def overlay(self) -> dict[str, Any]:
        site = yaml.safe_load(block("yaml"))
        # A tunnel must not go down for want of a CPU.
        site["tunnelZones"][0]["bfd"] = {"interval": "1s", "multiplier": 5}
        # The lab sees by an access port that a gateway runs, even one that stands by.
        site["bridges"] += [{"name": name} for name in GATEWAYS]
        site["accessPorts"] = [{"name": f"p-{name}", "bridge": name, "host": name, "interface": "guest"} for name in GATEWAYS]
        return site

    def form(self) -> None:
        space = self.lab.quiet_namespace("central")
        self.central = Central(self.lab, space, self.management.attach("central", 20, space))
        self.central.nbctl("ls-add", "web")
        self.chassis: dict[str, Hypervisor] = {}
        self.add_hypervisor(1, *STREAM_MACS)
        self.add_hypervisor(2)
        self.vteps = {name: Vtep(gateway) for name, gateway in self.gateways.items()}
        for vtep in self.vteps.values():
            vtep.start_both()
        self.bind("web")
        super().form()

    def add_hypervisor(self, number: int, *more_macs: str) -> None:
        name = f"hv-{number}"
        hypervisor = self.chassis[name] = Hypervisor(self.lab, self.hypervisor(name, quiet=True), self.central)
        hypervisor.shell(block("sh", "On each hypervisor"))
        self.central.add_guest("web", f"vm-{number}", numbered.address(10 + number), *more_macs)
        hypervisor.plug(f"vm-{number}")

    def bind(self, network: str) -> None:
        """Joins a network to the bridge of the same name."""
        self.central.shell(block("sh", "Where ovn-nbctl runs").replace("web", network))

    def operator(self, words: str) -> str:
        """Runs a block of the guide where both `sluice` and `ovn-nbctl` work."""
        sluice = [str(Path(os.environ["SLUICE"]).resolve()), "--endpoints", f"unix:{self.gateways[GATEWAYS[0]].socket}"]
        return self.central.shell(f'sluice() {{ {shlex.join(sluice)} --timeout 40s "$@"; }}\n{block("sh", words)}')

    def settle(self) -> bool:
        for name, gateway in self.gateways.items():
            if not all(gateway.wait_reason(f"CONTROLLER_{state}", there=False, seconds=PATIENCE) for state in ("STALE", "DOWN")):
                raise LabError(f"OVN does not serve {name}: {gateway.said('status')}")
        return super().settle()

    def try_faults(self) -> None:
        """Everything that can fail at the DF, under streams."""
        self.reaches("the first guest", "hv-1", 11)
        self.reaches("the second guest", "hv-2", 12)
        self.watch()
        steady(self.report, self)
        self.faults({"ovn-controller-vtep exits and deletes its rows": self._exit_controller})
        name = self.forwarder()
        judge_planned(self.report, f"{name}, which forwards: its database and controller stop",
                      play(self, lambda: self._stop_database(name)))
        whole(self.report, self.streams)

    def _exit_controller(self, name: str) -> Callable[[], None]:
        start = self.vteps[name].exit_controller()
        self.report.check(f"the chassis {name} is gone from OVN", not self.central.find("chassis", "name", f"name={name}"))
        return start

    def _stop_database(self, name: str) -> Callable[[], None]:
        start = self.vteps[name].stop_database()
        self.report.eventually(f"{name} reports the database", self.gateways[name].conditions, has("CONTROLLER_STALE"))
        return start
