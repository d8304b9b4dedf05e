"""`sluice trace` against real frames, on two hosts of a cluster with the kernel's VXLAN device as an external VTEP.

Each frame is traced and then sent. What arrives on every cable, and what each host counts as dropped, must be what
the trace said. Only what the hosts send of their own accord is left out.
"""

import base64
import collections
import json
from typing import Any

from scapy.layers.inet import IP, UDP
from scapy.layers.l2 import ARP, Ether
from scapy.packet import Raw
from scapy.utils import PcapNgWriter, rdpcap

from ..capture import Port
from ..expectations import contains
from ..fabric import Fabric
from ..foreign import KernelBridge
from ..gateway import Gateway, object_name
from ..management import Management
from ..netns import PATIENCE, Lab, LabError, wait_until
from ..parts import Part
from ..report import Report
from ..wire import BROADCAST, Frame, Tag, ethernet

PART = Part(command="soak operate")
A, B, VTEP = "gw-a", "gw-b", "k-3"
# Each port is on the interface of its name.
HOSTS = {"t0": A, "a1": A, "t1": B, "b1": B, "b2": B, "b3": B}
ANN, BOB, SERVER = "52:54:00:00:0a:01", "52:54:00:00:0b:01", "52:54:00:00:10:01"
NOBODY, FOREIGN, STRANGER = "52:54:00:00:99:99", "52:54:00:00:0f:01", "52:54:00:00:77:77"
DROPPED, UNAVAILABLE = 11, 6
RARP = 0x8035
SITE = {
    "bridges": [{"name": "web", "vni": 5001, "neighborSuppression": True}, {"name": "db", "vni": 5002}],
    "gatewayBridges": [{"name": "gw"}],
    "trunks": [{"name": "t0", "gatewayBridge": "gw", "host": A, "interface": "t0", "allowed": [10, 20]},
               {"name": "t1", "gatewayBridge": "gw", "host": B, "interface": "t1", "allowed": [10]}],
    "vlanLinks": [{"gatewayBridge": "gw", "vid": 10, "bridge": "web"},
                  {"gatewayBridge": "gw", "vid": 20, "innerVid": 7, "bridge": "db"}],
    "accessPorts": [{"name": port, "bridge": bridge, "host": HOSTS[port], "interface": port}
                    for port, bridge in (("a1", "web"), ("b1", "web"), ("b2", "db"), ("b3", "web"))],
    "staticMacs": [{"bridge": "web", "mac": FOREIGN, "port": VTEP},
                   {"bridge": "web", "mac": BOB, "port": "b1", "addresses": ["10.0.0.2"]}],
    "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": [A, B], "bfd": {"interval": "1s", "multiplier": 10}}],
}


class Site:
    """The two hosts, and the far end of each of their cables."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.management = Management(lab)
        self.fabric = Fabric(lab, routed=True, mtu=1500)
        self.gateways: dict[str, Gateway] = {}
        self.cables: dict[str, Port] = {}
        far = lab.quiet_namespace("far")
        for number, name in enumerate((A, B), start=1):
            space = lab.quiet_namespace(name)
            self.fabric.attach(name, number, space)
            interfaces: dict[str, dict[str, Any]] = {"up0": {"kind": "af_packet"}}
            for port in (port for port, host in HOSTS.items() if host == name):
                interfaces[port] = {"kind": "af_packet", "mtu": 1400 if port == "b3" else 1500}
                lab.veth((space, port), (far, port), interfaces[port]["mtu"])
                self.cables[port] = Port(far, port, lab.path(f"{port}.pcap"))
                lab.on_close(self.cables[port].close)
            address = self.management.attach(name, number, space)
            self.gateways[name] = Gateway(lab, space, interfaces, name, number - 1, address)
        KernelBridge(self.fabric.kernel_host(VTEP, 3, quiet=True), 5001)

    def start(self) -> None:
        first = self.gateways[A]
        for gateway in self.gateways.values():
            gateway.start(None)
        first.cli("cluster", "init")
        self.gateways[B].cli("cluster", "join", "-", "--timeout", "60s", text=first.token(), timeout=90)
        tunnel = {"name": VTEP, "zone": "dc", "remote": self.fabric.legs[VTEP].v4, "bridges": ["web"]}
        first.apply(json.dumps(SITE | {"hosts": [self.fabric.legs[name].host() for name in (A, B)], "tunnels": [tunnel]}))
        first.wait_programmed(60)
        for name, other in ((A, B), (B, A)):
            if not self.gateways[name].wait_peers(other, VTEP, seconds=PATIENCE):
                raise LabError(f"the tunnels of {name} are not up:\n{self.gateways[name].said('tunnels')}")

    def trace(self, *arguments: object) -> tuple[int, dict[str, Any]]:
        """The exit code and the JSON of a trace; always asked at gw-a."""
        done = self.gateways[A].cli("trace", *arguments, "-o", "json", check=False)
        return done.returncode, json.loads(done.stdout or "{}")

    def drops(self) -> collections.Counter[tuple[str, str, str]]:
        """Drops by host, reason and port, without the chatter that the fabric's kernels send on the underlay."""
        return collections.Counter({(name, reason, port): frames for name, gateway in self.gateways.items()
                                    for (reason, port), frames in gateway.drops().items() if not port.startswith("%")})


def run(report: Report) -> None:
    report.title("A trace says what the frame then does")
    with Lab() as lab:
        site = Site(lab)
        site.start()
        forwarder = _forwarder(report, site)
        _forwarded(report, site, forwarder)
        _dropped(report, site, forwarder)
        _sources(report, site)
        _no_side_effect(report, site)
        _advice(report, site)
        _unreachable(report, site)


def _frame(destination: str, source: str, *vids: int) -> bytes:
    return bytes(ethernet(destination, source, 0x88B5, tags=[Tag(vid) for vid in vids]))


def _datagram(destination: str, size: int) -> bytes:
    packet = IP(src="10.0.0.1", dst="10.0.0.2", id=0) / UDP(sport=7, dport=9) / Raw(bytes(size - 28))
    return bytes(Ether(src=ANN, dst=destination) / packet)


def _copies(journey: dict[str, Any]) -> list[tuple[str, dict[str, Any]]]:
    return [(hop["host"], copy) for hop in journey["hops"] for copy in hop.get("trace", {}).get("copies", [])]


def _compare(report: Report, site: Site, claim: str, port: str, frame: bytes, verdict: str) -> dict[str, Any]:
    """Traces a frame and sends it. Once all that the trace foretold has happened, nothing else may have."""
    code, journey = site.trace("--in", port, "--hex", frame.hex())
    if journey.get("verdict") != verdict or code != (DROPPED if verdict == "dropped" else 0):
        report.check(claim, False, f"exit code {code}: {journey}")
        return journey
    told = collections.Counter(_sent(host, copy["interface"], base64.b64decode(raw))
                               for host, copy in _copies(journey) for raw in copy["frames"])
    told.update(_drop(hop["host"], drop["reason"], object_name(drop["port"]))
                for hop in journey["hops"] for drop in hop["trace"]["drops"])
    recorders = {(HOSTS[name], name): cable.recorder for name, cable in site.cables.items()}
    recorders |= {(name, "up0"): site.fabric.recorder(name) for name in (A, B)}
    marks = {place: recorder.mark() for place, recorder in recorders.items()}
    before = site.drops()

    def seen() -> collections.Counter[str]:
        # The counters are read first, which leaves time for a copy that the trace did not foretell.
        events = collections.Counter({_drop(*key): frames for key, frames in (site.drops() - before).items()})
        events.update(_sent(host, interface, found.raw) for (host, interface), recorder in recorders.items()
                      for found in recorder.since(marks[host, interface], "in")
                      if (interface != "up0" or _is_tunnel_packet(found.raw)) and not _is_announcement(found))
        return events

    site.cables[port].send(frame)
    wait_until(lambda: told <= seen(), PATIENCE)
    happened = seen()
    report.check(claim, happened == told, "\n".join(
        f"{what}, {count} x: {event}" for what, events in (("missing", told - happened), ("not foretold", happened - told))
        for event, count in events.items()))
    return journey


def _sent(host: str, interface: str, raw: bytes) -> str:
    frame = Frame.read(raw)
    return f"{host} sends on {interface}: {frame.envelope() or frame}\n  {raw.hex()}"


def _drop(host: str, reason: str, port: str) -> str:
    return f"{host} drops on {port}: {reason}"


def _is_announcement(frame: Frame) -> bool:
    """RARP, bare or in a tunnel. Hosts repeat it for a while after a VLAN opens or a tunnel comes up; no traced frame is RARP."""
    envelope = frame.envelope()
    return bool((envelope.inner if envelope else frame).ethertype == RARP)


def _is_tunnel_packet(raw: bytes) -> bool:
    """VXLAN, or a later fragment of it."""
    packet = Ether(raw)
    return IP in packet and (packet[IP].frag > 0 or (packet[IP].proto == 17 and raw[36:38] == (4789).to_bytes(2)))


def _forwarder(report: Report, site: Site) -> str:
    """The trunk that forwards VLAN 10, once one does and VLAN 20 is open too."""
    forwarding: list[str] = []

    def is_settled() -> bool:
        forwarding[:] = [trunk for trunk in ("t0", "t1") if site.trace("--in", trunk, "--vlan", 10)[0] == 0]
        exits = {copy["port"] for _, copy in _copies(site.trace("--in", "b3")[1])}
        return (len(forwarding) == 1 and {"accessPorts/a1", "accessPorts/b1", f"trunks/{forwarding[0]}"} <= exits
                and site.trace("--in", "t0", "--hex", _frame(BROADCAST, SERVER, 20, 7).hex())[0] == 0)

    if not report.eventually("traces find one trunk that forwards VLAN 10", is_settled):
        raise LabError(site.gateways[A].said("status"))
    return forwarding[0]


def _forwarded(report: Report, site: Site, trunk: str) -> None:
    def compare(claim: str, port: str, frame: bytes) -> dict[str, Any]:
        return _compare(report, site, claim, port, frame, "forwarded")

    def wait_learned(mac: str, bridge: str) -> None:
        """A MAC that is learned between a trace and its frame would change the way of that frame."""
        wait_until(lambda: all(gateway.macs(mac=mac, bridge=bridge) for gateway in site.gateways.values()), PATIENCE)

    flood = compare("a broadcast reaches the ports of both hosts and the VTEP", "a1", _frame(BROADCAST, ANN))
    report.check("its trace has both hosts", [hop["host"] for hop in flood["hops"]] == [A, B], flood)
    compare("a broadcast from the forwarding trunk", trunk, _frame(BROADCAST, SERVER, 10))
    for mac in (ANN, SERVER):
        wait_learned(mac, "web")
    compare("unicast to a port of the other host", "a1", _frame(BOB, ANN))
    compare("unicast from a port of gw-b, traced at gw-a", "b1", _frame(SERVER, BOB))
    compare("unknown unicast", "b1", _frame(NOBODY, BOB))
    compare("a pair of tags is popped", "t0", _frame(BROADCAST, SERVER, 20, 7))
    wait_learned(SERVER, "db")
    compare("and pushed", "b2", _frame(SERVER, NOBODY))
    cut = compare("a full-size packet crosses in fragments", "a1", _datagram(BOB, 1500))
    report.check("which the trace follows", [len(copy["frames"]) for _, copy in _copies(cut)] == [2, 1], cut)
    compare("a flood that one port's MTU refuses", "b1", _frame(BROADCAST, BOB).ljust(1450, b"\0"))
    compare("unicast to the external VTEP", "a1", _frame(FOREIGN, ANN))
    said = site.gateways[A].said("trace", "--in", "a1", "--src", ANN, "--dst", FOREIGN)
    report.check("where the trace says that it ends", f"The trace ends at external VTEP {VTEP}" in said, said)
    request = bytes(Ether(src=ANN, dst=BROADCAST) / ARP(hwsrc=ANN, psrc="10.0.0.1", pdst="10.0.0.2"))
    _compare(report, site, "an ARP request is answered, although it was traced before", "a1", request, "answered")
    compare("and flooded when it is repeated", "a1", request)


def _dropped(report: Report, site: Site, trunk: str) -> None:
    standby = "t1" if trunk == "t0" else "t0"
    for reason, host, port, frame in (
        ("vlan_unknown", A, "t0", _frame(BROADCAST, SERVER, 300)),
        ("untagged_on_trunk", B, "t1", _frame(BROADCAST, SERVER)),
        ("trunk_standby", HOSTS[standby], standby, _frame(BROADCAST, SERVER, 10)),
        ("tagged_on_access", A, "a1", _frame(BROADCAST, ANN, 10)),
        ("static_mac_violation", A, "a1", _frame(BROADCAST, BOB)),
        ("bpdu_on_access", B, "b2", _frame("01:80:c2:00:00:00", NOBODY)),
        ("mtu_exceeded", A, "a1", _frame(BOB, ANN).ljust(1514, b"\0")),
    ):
        journey = _compare(report, site, f"{reason} on {host}", port, frame, "dropped")
        drops = [(hop["host"], drop["reason"]) for hop in journey.get("hops", []) for drop in hop["trace"]["drops"]]
        report.check("for that reason", drops == [(host, reason)], drops)
    # FIX follows the status of the VLAN, which lags behind the tables.
    report.eventually("FIX of the standby trunk names the one that forwards",
                      lambda: site.trace("--in", standby, "--vlan", 10)[1]["hops"][0]["trace"]["drops"][0]["fix"],
                      contains(f"--in {HOSTS[trunk]}/{trunk} "))
    site.gateways[A].cli("fdb", "add", STRANGER, "--bridge", "web", "--port", "b3")
    site.gateways[A].wait_programmed()
    journey = _compare(report, site, "a frame that only the far host drops", "a1",
                       _frame(STRANGER, ANN).ljust(1450, b"\0"), "dropped")
    report.check("is dropped there", [drop["port"] for drop in journey["hops"][-1]["trace"]["drops"]] == ["accessPorts/b3"])


def _sources(report: Report, site: Site) -> None:
    frame = _datagram(BOB, 200)
    wanted = site.trace("--in", "a1", "--hex", frame.hex())
    fields = ("--src", ANN, "--dst", BOB, "--src-ip", "10.0.0.1", "--dst-ip", "10.0.0.2", "--sport", 7, "--dport", 9)
    report.check("fields make the frame that scapy makes",
                 wanted[0] == 0 and site.trace("--in", "gw-a/a1", *fields, "--size", 200) == wanted)
    path = site.lab.path("two.pcapng")
    with PcapNgWriter(path) as file:
        file.write([Ether(_frame(BROADCAST, ANN)), Ether(frame)])
    report.check("frame 2 of a pcapng file is traced the same", site.trace("--in", "a1", "--pcap", f"{path}#2") == wanted)

    site.cables["a1"].send(frame)
    arrived = site.fabric.recorder(B).wait(lambda found: found.raw.endswith(frame), PATIENCE, direction="out")
    packets = [bytes(packet) for packet in rdpcap(site.fabric.pcap(B))]
    place = f"{site.fabric.pcap(B)}#{packets.index(arrived.raw) + 1}"
    for port in ("gw-b/up0", "gw-b/%up0", "gw-b/@gw-a"):
        _, journey = site.trace("--in", port, "--pcap", place)
        report.check(f"the tunnel packet in the fabric's pcap file is delivered from {port}",
                     [base64.b64decode(copy["frames"][0]) for _, copy in _copies(journey)] == [frame], journey)
    _, journey = site.trace("--in", f"@{VTEP}", "--vni", 5001, "--src", FOREIGN, "--dst", ANN)
    report.check("a frame from the external VTEP is built with --vni",
                 [copy["port"] for _, copy in _copies(journey)] == ["accessPorts/a1"], journey)


def _no_side_effect(report: Report, site: Site) -> None:
    before, mark = site.drops(), site.cables["b1"].recorder.mark()
    new = "52:54:00:00:55:55"
    codes = [site.trace("--in", "a1", "--src", source, *more)[0]
             for source, more in ((new, ()), (new, ("--vlan", 5)), (SERVER, ()))]
    real = _frame(BOB, ANN)
    site.cables["a1"].send(real)
    first = site.cables["b1"].recorder.wait(lambda found: not _is_announcement(found), PATIENCE, mark)
    report.check("traces send nothing", codes == [0, DROPPED, 0] and first is not None and first.raw == real, (codes, first))
    report.check("count nothing", site.drops() == before, site.drops() - before)
    entries = [entry for gateway in site.gateways.values() for entry in gateway.macs(bridge="web")]
    report.check("and learn and move no MAC",
                 all(entry["mac"] != new and (entry["mac"], entry["port"]) != (SERVER, "a1") for entry in entries), entries)


def _advice(report: Report, site: Site) -> None:
    gateway = site.gateways[A]
    arguments = ("--in", "t0", "--vlan", "300", "--src", SERVER)
    report.block(gateway.cli("trace", *arguments, check=False).stdout)
    drop = site.trace(*arguments)[1]["hops"][0]["trace"]["drops"][0]
    report.check("SEEN has the real frame of VLAN 300", drop["vlan"]["frames"] == "1" and "vlan 300" in drop["lastSummary"], drop)
    other = site.trace("--in", "t0", "--vlan", "301", "--src", SERVER)[1]["hops"][0]["trace"]["drops"][0]
    report.check("but not for another VLAN", other["reason"] == "vlan_unknown" and not other.get("lastSummary"), other)
    for command in drop["fix"].split("`")[1::2]:
        if "BRIDGE" not in command:  # the alternative for a bridge that exists
            gateway.cli(*command.split()[1:])
    report.eventually("after the commands of FIX, the VLAN is in its bridge",
                      lambda: gateway.said("trace", *arguments), contains("-> bridge vlan300"))
    report.block(gateway.cli("trace", "--in", "a1", "--src", ANN, "--dst", BOB).stdout)


def _unreachable(report: Report, site: Site) -> None:
    site.management.cut(B)
    done = site.gateways[A].cli("trace", "--in", "a1", "--src", ANN, "--dst", BOB, check=False)
    report.check("a member that does not answer leaves the trace incomplete, with exit code 6",
                 done.returncode == UNAVAILABLE and "The copy for gw-b was not followed" in done.stdout,
                 done.stdout + done.stderr)
