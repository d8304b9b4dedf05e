"""`./scripts/bench evpn`: the CPU time of FRR's first import, by whether it has the VNIs or the routes first.

A script plays the route reflector of 100 VTEPs, with 25 MACs in each VNI. The VNIs are a gateway's mirror or, for
comparison, plain kernel devices.
"""

import argparse
import contextlib
import json
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable

from .bgp import ASN, Router
from .e2e.evpn_scale import start_lone_gateway
from .e2e.pair import FABRIC_MTU
from .fabric import Fabric, Leg
from .netns import Lab, LabError, inside, run, wait_until
from .usage import cpu_seconds

_VTEPS, _MACS_PER_VNI = 100, 25
_PATIENCE = 1800.0
_OPEN, _UPDATE, _KEEPALIVE = 1, 2, 4
_EVPN = struct.pack("!HB", 25, 70)


def _message(kind: int, body: bytes) -> bytes:
    return b"\xff" * 16 + struct.pack("!HB", 19 + len(body), kind) + body


def _update(vtep: bytes, vni: int, has_mac: bool) -> bytes:
    """The multicast route of a VTEP in a VNI, and perhaps a MAC route (RFC 7432, section 7)."""
    distinguisher, label = b"\0\1" + vtep + struct.pack("!H", vni), vni.to_bytes(3, "big")
    routes = {3: distinguisher + bytes(4) + b"\x20" + vtep}
    if has_mac:
        routes[2] = distinguisher + bytes(14) + b"\x30\2\0" + vtep + b"\0" + label
    reach = _EVPN + b"\4" + vtep + b"\0" + b"".join(bytes([kind, len(route)]) + route for kind, route in routes.items())
    target_and_vxlan = struct.pack("!BBHI", 0, 2, ASN, vni) + struct.pack("!BB4xH", 3, 12, 8)
    # Origin, AS path, local preference, the routes, extended communities, and ingress replication.
    attributes = ((0x40, 1, b"\0"), (0x40, 2, b""), (0x40, 5, struct.pack("!I", 100)), (0x80, 14, reach),
                  (0xc0, 16, target_and_vxlan), (0xc0, 22, b"\0\6" + label + vtep))
    body = b"".join(bytes([flags, kind, len(value)]) + value for flags, kind, value in attributes)
    return _message(_UPDATE, struct.pack("!HH", 0, len(body)) + body)


def _open_session(fabric: Fabric, leg: Leg) -> socket.socket:
    capabilities = struct.pack("!BBHxB", 1, 4, 25, 70) + struct.pack("!BBI", 65, 4, ASN)
    options = bytes([len(capabilities) + 2, 2, len(capabilities)]) + capabilities
    # A hold time of 0 needs no further keepalives.
    hello = _message(_OPEN, struct.pack("!BHH4s", 4, ASN, 0, socket.inet_aton(leg.router4)) + options)
    # bgpd closes connections until it has started the neighbour.
    for _ in range(60):
        with inside(fabric.space):
            session = socket.socket()
        with contextlib.suppress(OSError):
            session.connect((leg.v4, 179))
            session.sendall(hello)
            if session.recv(19, socket.MSG_WAITALL)[18:] == bytes([_OPEN]):
                session.sendall(_message(_KEEPALIVE, b""))
                return session
        session.close()
        time.sleep(1)
    raise LabError("bgpd opens no session")


def _send_routes(lab: Lab, fabric: Fabric, leg: Leg, vnis: range) -> None:
    session = _open_session(fabric, leg)
    lab.on_close(session.close)

    def discard() -> None:
        with contextlib.suppress(OSError):
            while session.recv(1 << 20):
                pass
    threading.Thread(target=discard, daemon=True).start()
    for number in range(_VTEPS):
        vtep = socket.inet_aton(leg.v4)[:3] + bytes([10 + number])
        session.sendall(b"".join(_update(vtep, vni, (number + vni) % _VTEPS < _MACS_PER_VNI) for vni in vnis))


def _mirror(lab: Lab, fabric: Fabric, vnis: range) -> tuple[Leg, Router, Callable[[], object]]:
    leg, gateway, frr = start_lone_gateway(lab, fabric)
    run("ip", "-n", gateway.namespace, "address", "replace", f"{leg.v4}/24", "dev", "tap0")
    return leg, frr, lambda: gateway.cli("create", "vlans", f"1-{len(vnis)}", "vni={vid}")


def _plain(lab: Lab, fabric: Fabric, vnis: range) -> tuple[Leg, Router, Callable[[], object]]:
    leg = fabric.kernel_host("hv", 1, capture=False, quiet=True)
    devices = "".join(f"link add br{vni} up type bridge mcast_snooping 0\n"
                      f"link add vx{vni} up master br{vni} type vxlan id {vni} local {leg.v4} dstport 4789 nolearning\n"
                      for vni in vnis)
    frr = Router(lab, leg.namespace, "hv", ("zebra", "bgpd"))
    return leg, frr, lambda: lab.execute(leg.namespace, "ip", "-batch", "-", input=devices, timeout=_PATIENCE)


DEVICES = {"mirror": _mirror, "plain": _plain}
FIRST = ("vnis", "routes")


def _wait_count(what: str, count: Callable[[], int], wanted: int) -> None:
    if not wait_until(lambda: count() == wanted, _PATIENCE, 3):
        raise LabError(f"FRR has {count()} {what} of {wanted}")


def measure(vnis: range, devices: str, first: str) -> list[float]:
    """The seconds of CPU time of bgpd and of zebra, until zebra has every VTEP in every VNI."""
    with Lab() as lab:
        fabric = Fabric(lab, mtu=FABRIC_MTU)
        leg, frr, create_vnis = DEVICES[devices](lab, fabric, vnis)
        frr.configure(f"frr defaults datacenter\nrouter bgp {ASN}\n bgp router-id {leg.v4}\n no bgp default ipv4-unicast\n"
                      f" neighbor {leg.router4} remote-as internal\n neighbor {leg.router4} passive\n"
                      f" address-family l2vpn evpn\n  neighbor {leg.router4} activate\n  advertise-all-vni\n")

        def routes() -> int:
            return int(json.loads(frr.tell("show bgp l2vpn evpn summary json"))["peers"][leg.router4].get("pfxRcd", 0))

        def pairs() -> int:
            return sum(int(vni["numRemoteVteps"]) for vni in json.loads(frr.tell("show evpn vni json") or "{}").values())
        if first == "vnis":
            create_vnis()
            _wait_count("VNIs", lambda: int(json.loads(frr.tell("show bgp l2vpn evpn vni json")).get("numL2Vnis", 0)), len(vnis))
        _send_routes(lab, fabric, leg, vnis)
        _wait_count("routes", routes, len(vnis) * (_VTEPS + _MACS_PER_VNI))
        if first == "routes":
            create_vnis()
        _wait_count("pairs of VNI and VTEP", pairs, len(vnis) * _VTEPS)
        return [sum(cpu_seconds(frr.daemons[name].pid).values()) for name in ("bgpd", "zebra")]


def main() -> None:
    parser = argparse.ArgumentParser(prog="./scripts/bench evpn", description=__doc__)
    parser.add_argument("--vnis", type=int, default=200, help="1 to 2000 (200)")
    parser.add_argument("--devices", action="append", choices=DEVICES, help="only these")
    parser.add_argument("--first", action="append", choices=FIRST, help="only this order")
    options = parser.parse_args()
    if not 1 <= options.vnis <= 2000:
        parser.error(f"--vnis is {options.vnis}: choose 1 to 2000")
    print("| VNIs | devices | first | bgpd | zebra |\n|--:|---|---|--:|--:|", flush=True)
    for first in options.first or FIRST:
        for devices in options.devices or DEVICES:
            bgpd, zebra = measure(range(1, options.vnis + 1), devices, first)
            print(f"| {options.vnis} | {devices} | {first} | {bgpd:.1f} s | {zebra:.1f} s |", flush=True)


if __name__ == "__main__":
    try:
        main()
    except LabError as error:
        sys.exit(f"error: {error}")
