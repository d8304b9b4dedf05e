"""A MAC that flaps between hosts, and the keys that restrict learning and flooding, in a cluster of three."""

import contextlib
import os
import pathlib
import time
from collections.abc import Iterator

from ..expectations import has, lacks
from ..netns import held_up, wait_until
from ..parts import Part, Tier
from ..report import Report
from .frames import frame
from .trio import NAMES, Trio

PART = Part(command="soak bridge", tier=Tier.LONG)
ALL = "ff:ff:ff:ff:ff:ff"
CLIENT, OWN, FOREIGN, NOBODY = (f"52:54:00:00:00:0{number}" for number in range(1, 5))
A, B, C = NAMES
# Well below the 30 s of a hold.
FOLLOWS_WITHIN = 10


def run(report: Report) -> None:
    report.title("Two VRRP masters on different hosts")
    with Trio(report) as trio:
        _two_masters(report, trio, "00:00:5e:00:01:01", survivor=A)
        _two_masters(report, trio, "00:00:5e:00:01:02", survivor=B)
        _flush(report, trio)
        report.title("A learning thread without a CPU")
        _starved(report, trio)
        report.title("Learning and flooding, restricted")
        _static_only(report, trio)
        _no_learning(report, trio)


def _places(trio: Trio, mac: str) -> dict[str, str | None]:
    return {gateway.name: next((entry["port"] for entry in gateway.macs() if entry["mac"] == mac), None)
            for gateway in trio}


def _is_behind(trio: Trio, mac: str, host: str) -> bool:
    return _places(trio, mac) == {name: f"p-{host}" if name == host else f"@{host}" for name in NAMES}


def _is_pinned(trio: Trio, mac: str, host: str) -> bool:
    return f"{mac} is flapping" in trio.gateways[host].cli("status", "-o", "json", check=False).stdout


def _flap_until_pinned(trio: Trio, mac: str) -> bool:
    def flaps() -> bool:
        for host in (A, B) * 20:
            trio.guests[host].send(frame(dst="01:00:5e:00:00:12", src=mac))
            time.sleep(0.01)
        return _is_pinned(trio, mac, A) and _is_pinned(trio, mac, B)
    return bool(wait_until(flaps, 30, 0))


def _two_masters(report: Report, trio: Trio, mac: str, survivor: str) -> None:
    advert = frame(dst="01:00:5e:00:00:12", src=mac)
    report.check(f"{mac} sends on {A} and {B}: both pin it", _flap_until_pinned(trio, mac), _places(trio, mac))

    def follows() -> bool:
        trio.guests[survivor].send(advert)
        time.sleep(0.5)
        return _is_behind(trio, mac, survivor)
    report.eventually(f"only the router on {survivor} goes on: every host finds it there",
                      follows, explain=lambda: _places(trio, mac), seconds=FOLLOWS_WITHIN)
    copies = trio.exchange(frame(dst=mac, src=CLIENT), C, survivor)
    report.check("a client on the third host reaches it, and only it",
                 copies == {host: int(host == survivor) for host in (A, B)}, copies)


def _flush(report: Report, trio: Trio) -> None:
    mac = "00:00:5e:00:01:02"
    was_pinned = _flap_until_pinned(trio, mac)
    trio.gateways[B].cli("fdb", "flush", "--bridge", "web")
    report.check("a flush ends the pin",
                 was_pinned and wait_until(lambda: not _is_pinned(trio, mac, B), FOLLOWS_WITHIN, 0.1), was_pinned)


@contextlib.contextmanager
def _held_asleep(thread: pathlib.Path) -> Iterator[None]:
    """Stops a thread between two turns, when it holds no lock."""
    sleeps = ("230", "219")  # clock_nanosleep, restart_syscall
    while True:
        with held_up(int(thread.name)):
            if (thread / "syscall").read_text().split()[0] in sleeps:
                yield
                return
        time.sleep(0.01)


def _starved(report: Report, trio: Trio) -> None:
    gateway, mac = trio.gateways[A], "52:54:00:00:01:01"
    threads = pathlib.Path(f"/proc/{gateway.daemon.pid}/task").iterdir()
    learner = next(thread for thread in threads if (thread / "comm").read_text() == "sluice-learn\n")
    nice = os.getpriority(os.PRIO_PROCESS, int(learner.name))
    report.check("it runs ahead of ordinary threads", nice < 0, nice)
    with _held_asleep(learner):
        copies = trio.exchange(frame(dst=ALL, src=mac), A, B, C)
        report.check("stopped: frames from a new MAC still pass", copies == {B: 1, C: 1}, copies)
        report.eventually("`sluice status` shows LEARNING_BEHIND", gateway.conditions, has("LEARNING_BEHIND"))
    report.eventually("running again: every host learns the MAC",
                      lambda: _is_behind(trio, mac, A), explain=lambda: _places(trio, mac), seconds=FOLLOWS_WITHIN)
    report.eventually("and the condition ends", gateway.conditions, lacks("LEARNING_BEHIND"))


def _apply(trio: Trio, site: str) -> None:
    trio.any().apply(site)
    trio.settle()


def _static_only(report: Report, trio: Trio) -> None:
    trio.exchange(frame(dst=ALL, src=FOREIGN), A, B, C)
    site = trio.site.replace(f"name: p-{A},", f"name: p-{A}, staticMacsOnly: true, floodUnknownUnicast: false,")
    _apply(trio, f"{site}staticMacs: [{{bridge: web, mac: '{OWN}', port: p-{A}}}]\n")
    report.eventually("`staticMacsOnly`: every host forgets what the port had learned",
                      lambda: _places(trio, FOREIGN), lambda seen: not any(seen.values()), seconds=10)
    trio.guests[A].send(frame(dst=ALL, src=FOREIGN))
    report.eventually("that MAC is dropped now",
                      lambda: "source_not_static" in trio.gateways[A].cli("drops").stdout, seconds=10)
    copies = trio.exchange(frame(dst=ALL, src=OWN), A, B, C)
    report.check("the static MAC passes", copies == {B: 1, C: 1}, copies)
    copies = trio.exchange(frame(dst=NOBODY, src=CLIENT), C, B)
    report.check("`floodUnknownUnicast: false`: unknown unicast spares the port", copies == {A: 0, B: 1}, copies)
    copies = trio.exchange(frame(dst=OWN, src=CLIENT), C, A)
    report.check("unicast to its static MAC arrives", copies == {A: 1, B: 0}, copies)


def _no_learning(report: Report, trio: Trio) -> None:
    _apply(trio, trio.site.replace("name: web,", "name: web, learning: false,"))
    trio.exchange(frame(dst=ALL, src=CLIENT), C, A, B)
    copies = trio.exchange(frame(dst=CLIENT, src=FOREIGN), B, A, C)
    report.check("`learning: false` on the bridge: no host knows a sender, and frames to it are flooded",
                 copies == {A: 1, C: 1} and not any(_places(trio, CLIENT).values()), (copies, _places(trio, CLIENT)))
