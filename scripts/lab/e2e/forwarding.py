"""Each forwarding feature once, through kernel devices and with tshark as judge. `fwd/tests/it/rules` has the rules' cases."""

from ..parts import Part
from ..report import Report
from .frames import FAR_GUEST, GUEST, SERVER, STP_GROUP, bpdu, frame, q
from .judge import tshark_fields
from .tunnels import LINK, VNI, TunnelRig, gre, ip4, ip6, site, to, vxlan

PART = Part(command="soak bridge")
_JUMBO = 9600  # the largest MTU that a node file may set
_WIRES = ("t1", "a1", "a2", "a3", "west", "east")
# Name: the last number of its address, the kind of its zone, the IP version.
_PEERS = {"vxlan4": (9, "vxlan", 4), "vxlan6": (10, "vxlan", 6), "gre4": (11, "gre", 4), "gre6": (12, "gre", 6)}


def _port(name: str, **keys: object) -> dict[str, object]:
    return {"name": name, "host": "gw-a", "interface": name, **keys}


_SITE = site(
    [{"name": kind, "kind": kind, "hosts": ["gw-a"]} for kind in ("vxlan", "gre")],
    [{"name": name, "zone": kind, "remote": ip4(number) if family == 4 else ip6(number), "bridges": ["web"]}
     for name, (number, kind, family) in _PEERS.items()],
    [{"name": "web", "vni": VNI}, {"name": "big"}, {"name": "stacked", "dot1qTunnel": True}],
    gatewayBridges=[{"name": "gw"}, {"name": "ring", "mode": "stp-transparent", "transit": True}],
    trunks=[_port("t1", gatewayBridge="gw"), *(_port(name, gatewayBridge="ring", allowed=[99]) for name in ("west", "east"))],
    vlanLinks=[{"gatewayBridge": "gw", "vid": 10, "bridge": "web"},
               {"gatewayBridge": "gw", "vid": 20, "bridge": "big"},
               {"gatewayBridge": "gw", "vid": 30, "innerVid": 7, "bridge": "stacked"}],
    accessPorts=[_port("a1", bridge="web"), _port("a2", bridge="big"), _port("a3", bridge="stacked")])


def run(report: Report) -> None:
    report.title("Forwarding through kernel devices")
    with TunnelRig(report, _WIRES, more={"t1": _JUMBO, "a2": _JUMBO}) as rig:
        rig.start(_SITE, len(_WIRES), _PEERS)
        _tags(rig)
        _reserved(rig)
        _lengths(rig)
        _tunnels(rig)
        _native(rig)
        _rate_limit(report, rig)
        _judged(report, rig)
        _second_trunk(report, rig)


def _to_peers(inner: bytes) -> list[tuple[object, ...]]:
    return [to(number, inner, kind=kind.upper(), family=family) for number, kind, family in _PEERS.values()]


def _set(rig: TunnelRig, name: str, *keys: str) -> None:
    rig.gateway.cli("set", name, *keys)
    rig.gateway.wait_programmed()


def _tags(rig: TunnelRig) -> None:
    """The kernel hands a packet socket the outer tag beside the frame, and the driver has to put it back."""
    rig.check("F7: transit keeps a tag with its priority and DEI",
              ("west", frame(q(99, 5, 1))), {"east": frame(q(99, 5, 1))})
    rig.check("2.5: the priority of a priority tag moves to the VLAN's tag",
              ("a2", frame(q(0, 6), src=GUEST)), {"t1": frame(q(20, 6), src=GUEST)})
    rig.check("3.4, 3.7: a linked pair of tags is popped and pushed, and a third tag is payload",
              [("t1", frame(q(30), q(7), q(77))), ("a3", frame(q(77), src=GUEST))],
              {"a3": frame(q(77)), "t1": frame(q(30), q(7), q(77), src=GUEST)})
    rig.check("3.2: a VLAN without link is dropped", ("t1", frame(q(11))), drop=("vlan_unknown", "t1"))


def _reserved(rig: TunnelRig) -> None:
    rig.check("5: a BPDU crosses a stp-transparent gateway bridge unchanged", ("west", bpdu()), {"east": bpdu()})
    rig.check("5: a trunk in lease mode consumes it", ("t1", bpdu()), consumed=("bpdu", "t1"))
    rig.check("5: an access port drops it", ("a1", bpdu()), drop=("bpdu_on_access", "a1"))


def _lengths(rig: TunnelRig) -> None:
    rig.check("4: a frame of 60 bytes is padded to 60 again after its tag is popped",
              ("t1", frame(q(20), payload=b"s" * 42)), {"a2": frame(payload=b"s" * 42) + bytes(4)})
    jumbo = b"j" * _JUMBO
    rig.check("4: a frame of the largest MTU passes whole both ways",
              [("t1", frame(q(20), payload=jumbo)), ("a2", frame(src=GUEST, payload=jumbo))],
              {"a2": frame(payload=jumbo), "t1": frame(q(20), src=GUEST, payload=jumbo)})
    full = frame(q(99), payload=b"f" * 1500)
    rig.check("4: a full frame passes with its tag between devices of MTU 1500", ("west", full), {"east": full})
    rig.check("4: one byte over the egress port's MTU is dropped",
              ("t1", frame(q(30), q(7), payload=b"f" * 1501)), drop=("mtu_exceeded", "a3"))


def _tunnels(rig: TunnelRig) -> None:
    link, full = rig.link, b"f" * 1500
    rig.check("F5: a full broadcast goes untagged to the access port, and once into each tunnel",
              ("t1", frame(q(10), payload=full)), {"a1": frame(payload=full), "up0": _to_peers(frame(payload=full))})
    inner = frame(src=FAR_GUEST)
    packets = [("up0", (vxlan if kind == "vxlan" else gre)(number, inner, family=family, link=link))
               for number, kind, family in _PEERS.values()]
    rig.check("F6: a broadcast out of VXLAN and GRE over IPv4 and IPv6 goes to the local ports only",
              packets, {"a1": [inner] * len(packets), "t1": [frame(q(10), src=FAR_GUEST)] * len(packets)})
    rig.check("U10: a wrong UDP checksum is dropped",
              ("up0", vxlan(9, inner, link=link, udp_checksum=0x1234)), drop=("tunnel_bad_checksum", LINK))


def _native(rig: TunnelRig) -> None:
    _set(rig, "trunks/t1", "native=20", "nativeEgress=untagged")
    rig.check("F11: the native VLAN arrives and leaves untagged",
              [("t1", frame()), ("a2", frame(src=GUEST))], {"a2": frame(), "t1": frame(src=GUEST)})


def _rate_limit(report: Report, rig: TunnelRig) -> None:
    gateway = rig.gateway
    _set(rig, "accessPorts/a2", "rateLimit.egress=1k")
    described = gateway.said("describe", "accessPorts/a2")
    report.check("`describe` shows a rate limit", "rateLimit.egress: 1kbit/s" in described, described)
    traced = gateway.said("trace", "--port", "t1", "--vlan", "20", "--src", SERVER, "--dst", GUEST)
    report.check("`trace` names it", "rate limit of 1kbit/s" in traced, traced)
    # The first frame overdraws the bucket by more than a minute.
    jumbo = frame(payload=b"r" * _JUMBO)
    rig.check("2.7: the frame after the one that empties the bucket is dropped",
              [("t1", jumbo), ("t1", jumbo)], {"a2": jumbo}, drop=("rate_limit_egress", "a2"))


def _judged(report: Report, rig: TunnelRig) -> None:
    rows = tshark_fields(rig.pcap("east"), "vlan.id", "vlan.priority", "vlan.dei", "stp.version", "eth.dst")
    report.check("tshark reads VLAN 99 with priority 5 and DEI, and the BPDU as Rapid Spanning Tree",
                 any(row[:3] == ["99", "5", "1"] for row in rows) and ["", "", "", "2", STP_GROUP] in rows, rows)
    link = rig.link
    rows = [row[1:] for row in tshark_fields(rig.pcap("up0"), "eth.src", "_ws.malformed", "ip.checksum.status",
                                             "udp.checksum.status", "vxlan.vni", "gre.key")
            if row[0].startswith(link)]
    # A checksum's status is 0 if it is wrong, 1 if it is right, and 3 if it is absent.
    vni, key = str(VNI), f"{VNI:#010x}"
    tunnelled = [["", "1", "3", vni, ""], ["", "", "1", vni, ""], ["", "1", "", "", key], ["", "", "", "", key]]
    report.check("tshark finds the VNI and right checksums in all four tunnels, and nothing malformed on the underlay",
                 all(row in rows for row in tunnelled) and not any(row[0] or "0" in row[1:3] for row in rows), rows)


def _second_trunk(report: Report, rig: TunnelRig) -> None:
    trunk = "trunks: [{name: fw, gatewayBridge: gw, host: gw-a, interface: fw}]\n"
    for command in ("diff", "apply"):
        done = rig.gateway.cli(command, "-f", "-", text=trunk, check=False)
        report.check(f"`{command}` names the trunk that may lose its VLANs to a new one",
                     "trunks/fw: it may take VLANs 10,20,30 from trunks/t1" in " ".join(done.stdout.split()), done)
