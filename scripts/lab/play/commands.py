"""The playground's commands. Each returns the text to print or a program to run, or raises `LabError` with a remedy."""

import inspect
import itertools
import random
import textwrap
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from ..netns import PATIENCE, LabError, stop_process
from . import faults
from .cables import Cable
from .site import GATEWAYS, PICTURE, WITNESS, Site

USAGE = {
    "on": "on MACHINE [PROGRAM...]", "pull": "pull MACHINE [INTERFACE]", "plug": "plug MACHINE [INTERFACE]",
    "crash": "crash MEMBER", "stop": "stop MEMBER", "start": "start MEMBER", "log": "log MEMBER",
    "fault": "fault [KIND]", "reveal": "reveal", "repair": "repair", "map": "map", "tips": "tips"}

_TIPS = """\
Five things to try:
  1. sluice status --all-hosts        also `sluice top` and `sluice get vlans`
  2. on server10 ping vm10            through switch, gateway and tunnel
  3. crash {forwarder:<26} watch the web page; then `start {forwarder}`
  4. sluice rebalance                 spread the VLANs over both gateways again
  5. fault                            find a hidden fault; `reveal`, `repair`

Also: `pull gw-a eth1`, `plug gw-a eth1`, `stop gw-a`, `log gw-a`, `map`, `tips`
The timers are slowed for a busy laptop: a fail-over takes about 2.5 s here.
`exit` removes everything.

The web page: {url}"""


@dataclass(frozen=True)
class Program:
    """A command line that the caller runs, in its own terminal."""

    arguments: list[str]


class Commands:
    """Has one method for each key of `USAGE`."""

    def __init__(self, site: Site, url: str) -> None:
        self._site, self._url = site, url
        self._fault: faults.Fault | None = None

    def run(self, name: str, arguments: list[str]) -> str | Program:
        method = getattr(self, _choose("command", name, USAGE))
        if arguments[:1] in (["-h"], ["--help"]):
            return f"usage: {USAGE[name]}\n{inspect.getdoc(method)}"
        try:
            inspect.signature(method).bind(*arguments)
        except TypeError:
            raise LabError(f"usage: {USAGE[name]}") from None
        result: str | Program = method(*arguments)
        return result

    def on(self, machine: str, *program: str) -> Program:
        """Runs a program or a shell on a machine. On a member, `sluice` talks to that member."""
        namespace = self._site.namespaces[_choose("machine", machine, self._site.namespaces)]
        variables = [f"PS1={machine}$ "]
        if machine in self._site.sockets:
            variables.append(f"SLUICE_ENDPOINTS=unix:{self._site.sockets[machine]}")
        return Program(["ip", "netns", "exec", namespace, "env", *variables, *(program or ("bash", "--norc"))])

    def pull(self, machine: str, interface: str | None = None) -> str:
        """Pulls a cable, so that the interface loses its carrier."""
        interface, cable = self._find_cable(machine, interface)
        cable.set_plugged(False)
        return f"{interface} of {machine} has no carrier. `plug {machine} {interface}` brings it back."

    def plug(self, machine: str, interface: str | None = None) -> str:
        """Plugs a cable in again."""
        interface, cable = self._find_cable(machine, interface)
        cable.set_plugged(True)
        return f"{interface} of {machine} is plugged in."

    def crash(self, member: str) -> str:
        """Ends a member's daemon with SIGKILL."""
        process = self._site.process(self._running(member))
        process.kill()
        process.wait()
        return f"{member} is killed. `start {member}` brings it back."

    def stop(self, member: str) -> str:
        """Ends a member's daemon with SIGTERM. A gateway hands its VLANs over first."""
        process = self._site.process(self._running(member))
        stop_process(process.pid, PATIENCE)
        process.wait()
        return f"{member} has stopped. `start {member}` brings it back."

    def start(self, member: str) -> str:
        """Starts a member's daemon again."""
        if self._site.is_running(_choose("member", member, self._site.sockets)):
            raise LabError(f"{member} is running already")
        if member == WITNESS:
            self._site.witness.start()
        else:
            self._site.hosts[member].restart(seconds=2 * PATIENCE)
        if member in GATEWAYS:
            return f"{member} runs. In about 10 s it is a backup, and `sluice rebalance` can use it."
        return f"{member} runs."

    def log(self, member: str) -> Program:
        """Prints the log of a member's daemon."""
        if _choose("member", member, self._site.sockets) == WITNESS:
            return Program(["cat", self._site.lab.path(f"{WITNESS}.log")])
        return Program(["cat", self._site.hosts[member].log_file])

    def fault(self, kind: str | None = None) -> str:
        """Plants a hidden fault at a random place. Without a kind, that is random too."""
        if self._fault:
            raise LabError("a fault is planted already; `repair` it first")
        kind = random.choice(list(faults.KINDS)) if kind is None else _choose("kind", kind, faults.KINDS)
        self._fault = faults.KINDS[kind](self._site)
        return ("Something in the network has just broken. Give it half a minute to show, and\n"
                "find out what and where with `sluice` or the web page. `reveal` has the answer.")

    def reveal(self) -> str:
        """Tells the hidden fault, and how Sluice shows it."""
        fault = self._planted()
        return _wrap(fault.cause, fault.evidence, "`repair` removes the fault.")

    def repair(self) -> str:
        """Removes the hidden fault."""
        fault = self._planted()
        fault.repair()
        self._fault = None
        return _wrap(f"Repaired: {fault.cause}", fault.recovery)

    def map(self) -> str:
        """Shows the network, who forwards which VLANs, and what you have stopped or pulled."""
        site = self._site
        lines = [f"{name} forwards {_format_vlans(site.forwarded_vids(name))}" for name in GATEWAYS if site.is_running(name)]
        lines += [f"{name} is not running" for name in site.sockets if not site.is_running(name)]
        lines += [f"{interface} of {machine} is pulled" for machine, cables in site.cables.items()
                  for interface, cable in cables.items() if not cable.is_plugged]
        return "\n".join([PICTURE, "", *(f"  {line}" for line in lines)])

    def tips(self) -> str:
        """Shows things to try, and the address of the web page."""
        forwarder = next((name for name in GATEWAYS if 10 in self._site.forwarded_vids(name)), GATEWAYS[0])
        return _TIPS.format(forwarder=forwarder, url=self._url)

    def _find_cable(self, machine: str, interface: str | None) -> tuple[str, Cable]:
        cables = self._site.cables[_choose("machine", machine, self._site.cables)]
        if interface is None:
            if len(cables) > 1:
                raise LabError(f"{machine} has several cables; add one of {', '.join(cables)}")
            [interface] = cables
        return interface, cables[_choose("interface", interface, cables)]

    def _running(self, member: str) -> str:
        if not self._site.is_running(_choose("member", member, self._site.sockets)):
            raise LabError(f"{member} is not running; `start {member}` starts it")
        return member

    def _planted(self) -> faults.Fault:
        if not self._fault:
            raise LabError("no fault is planted; `fault` plants one")
        return self._fault


def _choose(noun: str, name: str, known: Collection[str]) -> str:
    if name not in known:
        raise LabError(f"there is no {noun} {name!r}; choose one of {', '.join(known)}")
    return name


def _wrap(*paragraphs: str) -> str:
    return "\n".join(textwrap.fill(paragraph, 80, break_on_hyphens=False) for paragraph in paragraphs)


def _format_vlans(vids: Iterable[int]) -> str:
    """Such as "VLANs 10,20-22"."""
    ordered = sorted(vids)
    runs = [[vid for _, vid in run] for _, run in itertools.groupby(enumerate(ordered), lambda item: item[1] - item[0])]
    spans = ",".join(f"{run[0]}-{run[-1]}" if len(run) > 1 else str(run[0]) for run in runs)
    return f"VLAN{'s' if len(ordered) > 1 else ''} {spans}" if ordered else "no VLAN"
