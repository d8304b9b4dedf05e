"""Port modes: an untagged native VLAN, tags as payload, and transit as a cable (forwarding rules F11, 3.7, F12)."""

from scapy.packet import Raw

from ..parts import Part
from ..report import Report
from .rig import Rig
from .tags import GUEST, SERVER, frame, q
from .tunnels import VNI, TunnelRig, ip4, site, to, vxlan

PART = Part(command="soak bridge")
SITE = """\
hosts: [{name: gw-a}]
bridges: [{name: boot}]
gatewayBridges: [{name: gw}, {name: ring, mode: stp-transparent, transit: true}]
trunks:
  - {name: t1, gatewayBridge: gw, host: gw-a, interface: t1, native: 10}
  - {name: west, gatewayBridge: ring, host: gw-a, interface: west, allowed: [99]}
  - {name: east, gatewayBridge: ring, host: gw-a, interface: east, allowed: [99]}
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: boot}]
accessPorts: [{name: a1, bridge: boot, host: gw-a, interface: a1}]
"""
WIRES = ("t1", "a1", "west", "east")
FAR = "52:54:00:00:09:01"


def run(report: Report) -> None:
    report.title("Port modes")
    with Rig(report, WIRES) as rig:
        rig.start(SITE, len(WIRES))
        _native(report, rig)
        _transit(report, rig)
    with TunnelRig(report, ("t1", "a1")) as tunnel_rig:
        _payload(tunnel_rig)


def _set(rig: Rig, name: str, *keys: str) -> None:
    rig.gateway.cli("set", name, *keys)
    rig.gateway.wait_programmed()


def _native(report: Report, rig: Rig) -> None:
    for command in ("check", "apply"):
        done = rig.gateway.cli(command, "-f", "-", text=SITE, check=False)
        report.check(f"`{command}` points out that the native VLAN leaves tagged, and succeeds",
                     done.returncode == 0 and "nativeEgress: untagged" in done.stdout, done)
    _set(rig, "trunks/t1", "nativeEgress=untagged")
    rig.check("F11: the native VLAN is accepted with and without its tag",
              [("t1", frame()), ("t1", frame(q(10)))], {"a1": [frame(), frame()]})
    full = frame(dst=SERVER, src=GUEST, payload=Raw(bytes(1500)))
    rig.check("F11: it leaves untagged, at full size too",
              [("a1", frame(src=GUEST)), ("a1", full)], {"t1": [frame(src=GUEST), full]})
    rig.check("F11: a tagged payload keeps the native tag in front",
              ("a1", frame(q(0), q(20), src=GUEST)), {"t1": frame(q(10), q(20), src=GUEST)})
    _set(rig, "trunks/t1", "native=none")
    rig.check("`native=none` removes the native VLAN", ("t1", frame()), drop=("untagged_on_trunk", "t1"))


def _transit(report: Report, rig: Rig) -> None:
    status = rig.gateway.cli("status", check=False).stdout
    report.check("F12: a condition says what transit does not carry",
                 "TRANSIT_PARTIAL" in status and "1-98,100-4094" in status, status)
    for trunk in ("west", "east"):
        _set(rig, f"trunks/{trunk}", "allowed=1-4094", "native=1", "nativeEgress=untagged")
    report.check("F12: the condition ends when transit carries everything",
                 rig.gateway.wait_reason("TRANSIT_PARTIAL", there=False), rig.gateway.reasons())
    frames = [frame(), frame(q(4094, 5)), frame(q(7), q(77))]
    rig.check("F12: untagged, tagged and stacked frames pass unchanged",
              [("west", raw) for raw in frames], {"east": frames})


def _payload(rig: TunnelRig) -> None:
    document = site(
        [{"name": "dc", "kind": "vxlan", "hosts": ["gw-a"]}],
        [{"name": "far", "zone": "dc", "remote": ip4(9), "bridges": ["web"]}],
        [{"name": "web", "vni": VNI, "dot1qTunnel": True}],
        gatewayBridges=[{"name": "gw"}],
        trunks=[{"name": "t1", "gatewayBridge": "gw", "host": "gw-a", "interface": "t1"}],
        vlanLinks=[{"gatewayBridge": "gw", "vid": 10, "bridge": "web"}],
        accessPorts=[{"name": "a1", "bridge": "web", "host": "gw-a", "interface": "a1"}])
    rig.start(document, 2, ("far",))
    rig.check("3.7: tags 10 and 77 from the trunk reach the access port and the tunnel with tag 77",
              ("t1", frame(q(10), q(77))), {"a1": frame(q(77)), "up0": to(9, frame(q(77)))})
    answer = frame(q(77), src=GUEST)
    rig.check("3.7: tag 77 from the access port gets tag 10 in front, and stays in the tunnel",
              ("a1", answer), {"t1": frame(q(10), q(77), src=GUEST), "up0": to(9, answer)})
    rig.check("U11: so does tag 77 from the tunnel",
              ("up0", vxlan(9, frame(q(77), src=FAR), link=rig.link)),
              {"t1": frame(q(10), q(77), src=FAR), "a1": frame(q(77), src=FAR)})
