"""Oversize packets: nobody is left wondering where they went."""

import re

from ..expectations import contains, equals, has
from ..netns import PATIENCE, inside, wait_until, write_sysctl
from .overlay import Overlay
from .overlay_transfer import OVERHEAD

MSS_LESS = {4: 40, 6: 60}


def run(report):
    report.title("Oversize packets and an underlay of 1500 octets")
    with Overlay(report) as net:
        net.host("gw-a", 1, servers={"server": 1}, machines={"vm1": 101})
        net.host("cn-2", 2, machines={"vm2": 102})
        net.zone["ipVersion"] = "ipv4"
        net.start()
        for kind, family in OVERHEAD:
            net.zone |= {"kind": kind, "ipVersion": f"ipv{family}"}
            net.apply()
            _told(report, net, f"{kind.upper()} over IPv{family}", 1500 - OVERHEAD[kind, family])
        net.zone |= {"kind": "vxlan", "ipVersion": "ipv4"}
        _discovered(report, net)
        _clamped(report, net)
        net.balanced()
    _shrunk(report)
    _external(report)


def _told(report, net, name, mtu):
    """ping that may not be fragmented gets the ICMP error with the MTU, from both sides."""
    report.eventually(f"{name}: `sluice status` shows the effective MTU of bridge web, {mtu}",
                      lambda: net.gateways["cn-2"].said("status"), contains(str(mtu)))
    pairs = (("vm2", "server"), ("server", "vm2"), ("vm1", "vm2"))
    for source, target in pairs:
        one, other = net.stations[source], net.stations[target]
        for family, header in ((4, 28), (6, 48)):
            _known(net, one, other, family)
            fits = one.ping(other, "-M", "do", "-s", mtu - header, family=family, count=2)
            _forget_path(one)
            over = one.ping(other, "-M", "do", "-s", mtu - header + 1, family=family, wait=PATIENCE)
            said = re.search(r"(?:Frag needed and DF set \(mtu = |Packet too big: mtu=)(\d+)",
                             over.stdout)
            report.check(f"{name}: IPv{family} packets of {mtu} octets pass from {source} to {target}; "
                         "one octet more gets the ICMP error with that MTU",
                         fits.returncode == 0 and said is not None and int(said[1]) == mtu,
                         fits.stdout + over.stdout)
            _forget_path(one)


def _known(net, one, other, family=4):
    """Both are known to every host: about a frame that is flooded nobody is told anything."""
    one.ping(other, family=family, count=2)
    macs = {one.mac, other.mac}
    wait_until(lambda: all(macs <= {entry["mac"] for entry in gateway.macs()}
                           for gateway in net.gateways.values()), PATIENCE)
    _forget_path(one)


def _forget_path(station):
    """Forgets what ICMP errors told a station."""
    with inside(station.namespace):
        write_sysctl("net/ipv4/route/flush", -1)
    station.lab.execute(station.namespace, "ip", "-6", "route", "flush", "cache", check=False)


def _discovered(report, net):
    """TCP at 1500 octets finds the MTU by those errors alone."""
    net.apply()
    server, machine = net.stations["server"], net.stations["vm2"]
    for one, other, family in ((server, machine, 4), (machine, server, 6)):
        _forget_path(one)
        equal, rate, why = net.transfer(one, other, 2_000_000, family)
        report.check(f"2 MB over IPv{family} from {one.name} to {other.name}, both with an MTU of "
                     f"1500, arrive by path MTU discovery ({rate * 8 / 1e6:.0f} Mbit/s)", equal, why)
        _forget_path(one)


def _clamped(report, net):
    """The MSS option in the segments that open a connection."""
    server, machine = net.stations["server"], net.stations["vm2"]
    for clamp, mtu in ((False, 1500), (True, 1500 - OVERHEAD["vxlan", 4])):
        net.bridge["mssClamp"] = clamp
        net.apply()
        for family in (4, 6):
            _forget_path(server)
            _forget_path(machine)
            marks = {station: station.recorder.mark() for station in (server, machine)}
            equal, _, why = net.transfer(server, machine, 100_000, family)
            want = mtu - MSS_LESS[family]

            def seen():
                return {station.name: _mss(station.recorder.since(marks[station], "in"))
                        for station in (server, machine)}
            arrived = wait_until(lambda: all(seen().values()), PATIENCE)
            report.check(f"mssClamp {'on' if clamp else 'off'}: both ends of an IPv{family} "
                         f"connection are offered segments of {want} octets", arrived and equal
                         and set(seen().values()) == {(want,)}, f"{seen()} {why}")
    net.bridge["mssClamp"] = False
    net.apply()


def _shrunk(report):
    """A router on the way takes less than the links of the hosts."""
    report.title("A path that carries less than its ends")
    with Overlay(report, mtu=1600) as net:
        net.host("gw-a", 1, machines={"vm1": 101})
        # From gw-a the router says so; towards it, what is too long vanishes without a word.
        net.host("cn-2", 2, machines={"vm2": 102}, narrow=1400)
        net.zone["ipVersion"] = "ipv4"
        net.start()
        for name, peer, seconds in (("gw-a", "cn-2", PATIENCE), ("cn-2", "gw-a", 3 * PATIENCE)):
            gateway = net.gateways[name]

            def measured():
                return gateway.peers()[peer].get("mtu")
            how = "a router's word" if name == "gw-a" else "probes, since the router says nothing"
            report.eventually(f"{name} finds the 1400 octets to {peer} by {how}", measured, equals(1400), seconds=seconds)
            report.eventually(f"the status of {name} warns that ports take more than the tunnel",
                              gateway.conditions, has("PATH_MTU"))
        one, other = net.stations["vm2"], net.stations["vm1"]
        _known(net, one, other)
        over = one.ping(other, "-M", "do", "-s", 1350 - 28 + 1, wait=PATIENCE)
        report.check("a machine that sends more is told what fits",
                     "Frag needed and DF set (mtu = 1350)" in over.stdout, over.stdout)
        _forget_path(one)
        equal, rate, why = net.transfer(one, other, 2_000_000)
        report.check(f"2 MB across it arrive with the same SHA-256 ({rate * 8 / 1e6:.0f} Mbit/s)",
                     equal, why)
        net.balanced()


def _external(report):
    """The router before a Linux VTEP takes less than the links of both ends."""
    report.title("A narrow path to an external VTEP")
    with Overlay(report, mtu=1600) as net:
        leg = net.host("gw-a", 1, machines={"vm1": 101})
        net.kernel("k-4", 4, {"vm5": 105}).add_remote(leg.v4)
        net.lab.execute(net.fabric.space, "ip", "route", "add", net.legs["k-4"].v4, "dev", "k-4", "mtu", "lock", 1420)
        net.foreign("k-4")
        net.start()
        gateway = net.gateways["gw-a"]
        report.eventually("PATH_MTU and PATH_NARROW report it",
                          gateway.conditions, lambda seen: has("PATH_MTU")(seen) and has("PATH_NARROW")(seen))
        one, other = net.stations["vm1"], net.stations["vm5"]
        _known(net, one, other)
        equal, _, why = net.transfer(one, other, 1_000_000)
        report.check("TCP gets through", equal, why)


def _mss(frames):
    """The MSS options of the SYN segments among frames."""
    found = set()
    for frame in frames:
        at = {0x0800: 20, 0x86DD: 40}.get(frame.ethertype)
        payload = frame.payload
        if at is None or len(payload) < at + 24 or payload[9 if at == 20 else 6] != 6 \
                or not payload[at + 13] & 0x02:
            continue
        if payload[at + 20:at + 22] == b"\x02\x04":  # the kernel puts it first
            found.add(int.from_bytes(payload[at + 22:at + 24], "big"))
    return tuple(sorted(found))
