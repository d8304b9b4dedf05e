"""Two gateways and a witness at the edge of an overlay that others run: what the parts for EVPN and OVN share.

A server is on VLAN 100. Each hypervisor has a cable for a guest, and numbered frames run between the server and one of them.
"""

import contextlib
import json
import pathlib
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from .. import numbered
from ..capture import Port
from ..fabric import Leg
from ..netns import PATIENCE, wait_until
from ..report import Report
from ..tally import Place, Tally, Way
from .guide_result import SERVER
from .pair import DOWN, DOWN_ONE, GATEWAYS, UP, UP_ONE, VID, Pair
from .redundancy_lease import judge, judge_planned, play

# Begins a fault at the named gateway, and returns what ends it.
Cause = Callable[[str], Callable[[], object]]

# The MACs from which the guest sends the streams of `watch`.
STREAM_MACS = (numbered.address(0), numbered.address(2))
_FRAMES = 20
_GUIDES = pathlib.Path(__file__).parents[3] / "docs" / "integrate"


def guide_blocks(page: str, language: str) -> list[str]:
    """The code blocks of a guide in one language."""
    return re.findall(rf"^```{language}\n(.*?)^```$", (_GUIDES / page).read_text(), re.DOTALL | re.MULTILINE)


class FabricPair(Pair):
    """In mode `lease`. For `mlag`, derive from `redundancy_mlag.Bond` too."""

    HOSTS = GATEWAYS

    def __init__(self, report: Report) -> None:
        super().__init__(report)
        self.hypervisors: dict[str, Leg] = {}
        self._number = 0

    def overlay(self) -> dict[str, Any]:
        """The site's `tunnelZones` and `bridges` (one is `web`), and whatever else differs from `document`."""
        raise NotImplementedError

    def document(self) -> str:
        return json.dumps({
            "hosts": [self.fabric.legs[name].host() for name in GATEWAYS],
            "accessPorts": [{"name": f"p-{name}", "bridge": "web", "host": name, "interface": "guest"} for name in GATEWAYS],
            "vlanLinks": [{"gatewayBridge": "gw", "vid": VID, "bridge": "web"}],
            **self.physical(), **self.overlay()})

    def hypervisor(self, name: str, *, quiet: bool = False) -> Leg:
        """A namespace with `up0`, which has no address yet, and `guest`, whose far end is `name` among the stations."""
        space = self.lab.namespace(name, quiet=quiet)
        self.lab.veth((space, "guest"), (self.stations, name))
        self.hypervisors[name] = self.fabric.attach(name, 11 + len(self.hypervisors), space, capture=False)
        return self.hypervisors[name]

    def watch(self) -> None:
        """Starts the streams between the server and the guest of the first hypervisor."""
        guests = {f"guest of {name}": Place(self.stations, name) for name in self.hypervisors}
        trunks = {f"trunk of {name}": Place(self.segment, name, VID) for name in GATEWAYS}
        guest, *others = guests
        above, below = (self.stations, guests[guest].device), (self.stations, "server")
        self.streams = Tally(self.lab, "streams", {
            UP: Way(above, None, "server", (*others, *trunks)),
            DOWN: Way(below, VID, guest, tuple(others)),
            UP_ONE: Way(above, None, "server", (*others, *trunks), DOWN_ONE),
            DOWN_ONE: Way(below, VID, guest, tuple(others), UP_ONE),
        }, {"server": Place(self.stations, "server", VID), **guests, **trunks})

    def reaches(self, what: str, hypervisor: str, station: int, vid: int = VID) -> None:
        """Checks unicast between the server and a guest with the MAC `numbered.address(station)`: each frame arrives once,
        and none crosses the underlay to another hypervisor."""
        with contextlib.ExitStack() as stack:
            def port(namespace: str, device: str) -> Port:
                return stack.enter_context(contextlib.closing(Port(namespace, device)))
            server, guest = port(self.stations, "server"), port(self.stations, hypervisor)
            others = [port(leg.namespace, leg.device) for name, leg in self.hypervisors.items() if name != hypervisor]

            def count(ports: Sequence[Port], sender: int) -> int:
                payload = numbered.frame(sender, self._number)[12:]
                return sum(payload in frame.raw for one in ports for frame in one.recorder.since())

            def exchange(frames: int, seconds: float) -> tuple[int, int, int]:
                self._number += 1
                for _ in range(frames):
                    server.send(numbered.frame(SERVER, self._number, vid, station))
                    guest.send(numbered.frame(station, self._number, None, SERVER))
                wait_until(lambda: min(count([guest], SERVER), count([server], station)) >= frames, seconds)
                # A copy too many may be on its way.
                wait_until(lambda: max(count([guest], SERVER), count([server], station)) > frames, 0.2)
                return count([guest], SERVER), count([server], station), count(others, SERVER)

            def has_converged() -> bool:
                down, up, flooded = exchange(1, 0.5)
                return bool(down and up and not flooded)
            seen = exchange(_FRAMES, PATIENCE if wait_until(has_converged, PATIENCE) else 1)
        self.report.check(f"{what}: unicast arrives once each way, and is not flooded", seen == (_FRAMES, _FRAMES, 0),
                          f"of {_FRAMES} frames at the guest, at the server, at other hypervisors: {seen}")

    def check_drain_warning(self, remedy: str) -> None:
        """Drains the DF, which must go ahead after a warning that names `remedy`."""
        wait_until(self.is_redundant, PATIENCE, 0.2)
        gateway = self.gateways[self.holder()]
        done = gateway.cli("drain", gateway.name, check=False)
        self.report.check(f"a drain warns once, and advises {remedy}",
                          done.returncode == 0 and remedy in done.stderr and remedy not in done.stdout, done)
        gateway.cli("undrain", gateway.name)

    def check_lossless_drain(self) -> None:
        """Drains the DF under the streams."""
        wait_until(self.is_redundant, PATIENCE, 0.2)
        gateway, warnings = self.gateways[self.forwarder()], []

        def drain() -> Callable[[], object]:
            warnings.append(gateway.cli("drain", gateway.name).stderr)
            return lambda: gateway.cli("undrain", gateway.name)
        judge_planned(self.report, f"{gateway.name}, which forwards: a drain", play(self, drain))
        self.report.check("and it gave no warning", warnings == [""], warnings)

    def faults(self, more: Mapping[str, Cause]) -> None:
        """The DF is killed, loses its trunk, and suffers each of `more`. The gaps are figures of the benchmark."""
        for what, cause in {"kill -9 and a start": self.kill, "no carrier on the trunk": self.unplug, **more}.items():
            wait_until(self.is_redundant, PATIENCE, 0.2)
            name = self.forwarder()
            judge(self.report, f"{name}, which forwards: {what}", play(self, lambda cause=cause, name=name: cause(name)))
