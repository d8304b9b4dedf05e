"""Stations that the hosts of a cluster tell each other."""

import time

from ..expectations import is_empty
from ..netns import PATIENCE, wait_until
from ..netns import run as run_command
from .frames import frame
from .trio import NAMES, SLOW_BFD, Trio

ALL = "ff:ff:ff:ff:ff:ff"
STATIONS = {name: f"52:54:00:00:0{number}:01" for number, name in enumerate(NAMES, start=1)}


def run(report):
    report.title("Stations are shared")
    with Trio(report, bfd=SLOW_BFD) as trio:
        _usable(report, trio)
        _many(report, trio)
        _withdrawn(report, trio)
        _partition(report, trio)


def _where(gateway, mac):
    return next((entry["port"] for entry in gateway.macs() if entry["mac"] == mac), None)


def _known(trio, mac, host, seconds=PATIENCE):
    """Waits until a station is known everywhere: at its port on its host, behind its host on others."""
    wanted = {name: f"p-{host}" if name == host else f"@{host}" for name in NAMES}
    return wait_until(lambda: all(_where(gateway, mac) == wanted[gateway.name]
                                  for gateway in trio), seconds, 0.05)


def _usable(report, trio):
    a, b, c = NAMES
    first = trio.exchange(frame(dst=ALL, src=STATIONS[a]), a, b, c)
    known = _known(trio, STATIONS[a], a)
    report.check("a broadcast reaches both others once, and its sender is known on all three",
                 first == {b: 1, c: 1} and known, (first, [g.macs() for g in trio]))
    # The sender is new, the target is known: the frame goes to gw-a only.
    sent = trio.exchange(frame(dst=STATIONS[a], src=STATIONS[b]), b, a)
    known = _known(trio, STATIONS[b], b)
    report.check("a station that has sent one unicast, to gw-a, is known on gw-c as well",
                 sent == {a: 1, c: 0} and known, (sent, [g.macs() for g in trio]))
    sent = trio.exchange(frame(dst=STATIONS[b], src=STATIONS[c]), c, b)
    report.check("gw-c sends to it without flooding: the frame is at its guest only",
                 sent == {a: 0, b: 1}, sent)
    trio.gateways[a].cli("fdb", "flush", "--bridge", "web")
    report.eventually("what its own host forgets, every host forgets",
                      lambda: [entry for gateway in trio for entry in gateway.macs(mac=STATIONS[a])], is_empty)
    moved = trio.exchange(frame(dst=ALL, src=STATIONS[b]), c, a, b)
    report.check("a station that moves to another host is known there by everyone",
                 _known(trio, STATIONS[b], c) and moved == {a: 1, b: 1},
                 (moved, [g.macs() for g in trio]))


def _burst(trio, host, prefix, count):
    """Stations of one guest, each of which sends one frame. All but the first send to the first, so that
    their frames stay on that port, and other hosts can know them only by MAC sync."""
    macs = [f"52:54:{prefix:02x}:00:{number >> 8:02x}:{number & 255:02x}"
            for number in range(count)]
    trio.guests[host].send(frame(dst=ALL, src=macs[0]))
    wait_until(lambda: _where(trio.gateways[host], macs[0]), PATIENCE)
    for number, mac in enumerate(macs[1:]):
        trio.guests[host].send(frame(dst=macs[0], src=mac))
        if number % 20 == 19:
            time.sleep(0.02)  # a packet socket holds few frames; nothing is measured here
    return macs


def _have(gateway, macs, port):
    there = {entry["mac"]: entry["port"] for entry in gateway.macs(bridge="web")}
    return sum(there.get(mac) == port for mac in macs)


def _many(report, trio):
    macs = _burst(trio, "gw-a", 0xA0, 500)
    wait_until(lambda: _have(trio.gateways["gw-a"], macs, "p-gw-a") == len(macs), PATIENCE, 0.1)
    local = _have(trio.gateways["gw-a"], macs, "p-gw-a")
    counts = {}

    def shared():
        counts.update({name: _have(trio.gateways[name], macs, "@gw-a") for name in NAMES[1:]})
        return all(count == local for count in counts.values())
    report.check(f"{local} stations learned on gw-a are known on both others",
                 wait_until(shared, PATIENCE, 0.1) and local > 400, counts)


def _withdrawn(report, trio):
    """The port of all these goes down: they are gone everywhere, at once."""
    run_command("ip", "-n", trio.peers, "link", "set", "gw-a", "down")
    counts = []

    def gone():
        counts.append(sum(entry["port"] == "@gw-a" for entry
                          in trio.gateways["gw-c"].macs(bridge="web")))
        return counts[-1] == 0
    withdrawn = wait_until(gone, PATIENCE, 0.01)
    between = sorted({count for count in counts if 0 < count < counts[0]})
    report.check("the port goes down: gw-c has none of its stations any more, and they went in one "
                 "step", withdrawn and not between, f"counts seen: {counts[:3]}, between {between}")
    run_command("ip", "-n", trio.peers, "link", "set", "gw-a", "up")
    trio.wait_guest_port(trio.gateways["gw-a"])


def _partition(report, trio):
    """A host is cut off while stations come and go elsewhere."""
    a, b, c = NAMES
    before = _burst(trio, b, 0xB0, 50)
    wait_until(lambda: _have(trio.gateways[c], before, f"@{b}") == len(before), PATIENCE, 0.1)
    trio.management.cut(c)
    trio.gateways[c].wait_reason("NO_LEADER", seconds=30)
    meanwhile = _burst(trio, b, 0xB1, 50)
    trio.gateways[b].cli("fdb", "del", before[0], "--bridge", "web")
    wait_until(lambda: _have(trio.gateways[a], meanwhile, f"@{b}") == len(meanwhile), PATIENCE, 0.1)
    sent = trio.exchange(frame(dst=STATIONS[c], src=STATIONS[a]), a, c)
    report.check("frames go to and from the host that is cut off", sent[c] == 1, sent)
    trio.management.heal(c)
    whole = wait_until(lambda: _have(trio.gateways[c], before[1:] + meanwhile, f"@{b}") == 99
                       and _where(trio.gateways[c], before[0]) is None, 60, 0.1)
    report.check("healed, it knows every station that the others know, and none that is gone", whole,
                 (_have(trio.gateways[c], before[1:], f"@{b}"),
                  _have(trio.gateways[c], meanwhile, f"@{b}"),
                  _where(trio.gateways[c], before[0])))
    tables = {}

    def same():
        tables.update({gateway.name: {entry["mac"] for entry in gateway.macs(bridge="web")}
                       for gateway in trio})
        return tables[a] == tables[b] == tables[c]
    report.eventually("the tables of all three have the same stations",
                      same, explain=lambda: {name: len(table) for name, table in tables.items()})
