"""Full-size packets, ECN, the outer TTL and MPLS entropy, with the kernel's VXLAN device at an MTU of 1500 everywhere."""

import socket

from scapy.layers.inet import IP, UDP
from scapy.layers.inet6 import IPv6
from scapy.layers.l2 import Ether
from scapy.packet import Raw

from ..capture import Port
from ..expectations import equals
from ..fabric import Station
from ..netns import PATIENCE, inside, wait_until
from ..parts import Part
from ..report import Report
from .overlay import VNI, Overlay

PART = Part(command="soak bridge")
MPLS = 0x8847
FLOWS = 16
ECT_0 = 2


def run(report: Report) -> None:
    for family in (4, 6):
        report.title(f"An MTU of 1500 everywhere, with the kernel's VXLAN device over IPv{family}")
        with Overlay(report) as net:
            net.host("gw-a", 1, servers={"server": 1})
            net.host("cn-2", 2, machines={"vm2": 102})
            bridge = net.kernel("k-4", 4, {"vm5": 105}, family=family)
            for name in ("gw-a", "cn-2"):
                bridge.add_remote(net.legs[name].address(family))
            net.zone["ipVersion"] = f"ipv{family}"
            net.foreign("k-4", family)
            net.start()
            _full_size(report, net, family)
            net.zone |= {"ecn": True, "ttl": 9, "fragmentation": "all"}
            net.apply()
            _outer_headers(report, net, family)
            _labelled(report, net)
            net.zone["fragmentation"] = "off"
            net.apply()
            _off(report, net, family)
            net.balanced()


def _full_size(report: Report, net: Overlay, family: int) -> None:
    # Over IPv6 the kernel's device reassembles, but drops what it would have to fragment.
    with_kernel = (("server", "vm5"), ("vm5", "server"), ("vm5", "vm2")) if family == 4 else ()
    for source, target in (("server", "vm2"), *with_kernel):
        one, other = net.stations[source], net.stations[target]
        one.ping(other, wait=PATIENCE)
        for size in (1500, 8000):
            done = one.ping_all(other, "-M", "dont", "-s", size - 28)
            report.check(f"pings of {size} bytes without DF from {source} to {target} are answered, each once",
                         done.returncode == 0 and " 3 received, 0%" in done.stdout, done.stdout)
    server, far = net.stations["server"], net.stations["vm5"]
    there, back = _datagram(server, far), _datagram(far, server)
    _send(net, server, there)
    report.check("a frame of 1514 bytes from the server reaches vm5 unchanged", _gets(far, there))
    _send_by_kernel(net, family, back)
    report.check("one that the kernel has fragmented reaches the server unchanged", _gets(server, back))
    lost = {name: [key for key in gateway.drops() if key[0] in ("mtu_exceeded", "tunnel_fragment", "fragment_limit")]
            for name, gateway in net.gateways.items()}
    report.check("no host has dropped a packet for its length, or a fragment", not any(lost.values()), lost)
    done = server.ping(net.stations["vm2"], "-M", "do", "-s", 1500 - 28, wait=PATIENCE)
    report.check("a packet with DF still gets the ICMP error", "Frag needed and DF set" in done.stdout, done.stdout)
    net.lab.execute(server.namespace, "ip", "route", "flush", "cache")


def _datagram(source: Station, target: Station) -> bytes:
    headers = Ether(src=source.mac, dst=target.mac) / IP(src=source.v4, dst=target.v4) / UDP(sport=9, dport=9)
    return bytes(headers / Raw(bytes(at % 251 for at in range(1500 - 28))))


def _send(net: Overlay, station: Station, *frames: bytes) -> None:
    port = Port(station.namespace, station.device)
    net.lab.on_close(port.close)
    for frame in frames:
        port.send(frame)


def _send_by_kernel(net: Overlay, family: int, frame: bytes) -> None:
    """From a UDP socket of the VTEP, whose datagrams the kernel fragments over both IP versions."""
    with inside(net.legs["k-4"].namespace):
        udp = socket.socket(socket.AF_INET if family == 4 else socket.AF_INET6, socket.SOCK_DGRAM)
    with udp:
        udp.sendto(b"\x08\0\0\0" + (VNI << 8).to_bytes(4, "big") + frame, (net.legs["gw-a"].address(family), 4789))


def _gets(station: Station, frame: bytes) -> bool:
    return bool(wait_until(lambda: any(seen.raw == frame for seen in station.recorder.since(0, "in")), PATIENCE))


def _outer_headers(report: Report, net: Overlay, family: int) -> None:
    cable = net.fabric.recorder("gw-a")
    mark = cable.mark()
    done = net.stations["server"].ping(net.stations["vm5"], "-Q", ECT_0, "-s", 1000, wait=PATIENCE)

    def sent() -> set[tuple[int, int]]:
        packets = [Ether(seen.raw).payload for seen in cable.since(mark) if 1000 < len(seen.raw) < 1200]
        ours = [packet for packet in packets if packet.src == net.legs["gw-a"].address(family)]
        return {(packet.tc, packet.hlim) if isinstance(packet, IPv6) else (packet.tos, packet.ttl) for packet in ours}

    report.check("with `ecn: true` and `ttl: 9`, the kernel takes a tunnel packet that has ECT(0) and that TTL",
                 done.returncode == 0 and wait_until(sent, PATIENCE) and sent() == {(ECT_0, 9)}, f"{sent()} {done.stdout}")


def _labelled(report: Report, net: Overlay) -> None:
    server, far = net.stations["server"], net.stations["vm5"]
    cable = net.fabric.recorder("gw-a")
    frames = [_mpls(server, far, 1000 + flow, 100) for flow in range(FLOWS)] + [_mpls(server, far, 1000, 1514)]
    mark, far_mark = cable.mark(), far.recorder.mark()
    _send(net, server, *frames)

    def arrived() -> list[bytes]:
        return [seen.raw for seen in far.recorder.since(far_mark, "in") if seen.raw in frames]

    report.eventually("MPLS frames reach vm5 unchanged; with `fragmentation: all`, one of full size too",
                      arrived, equals(frames), explain=lambda: [len(frame) for frame in arrived()])
    ports = {Ether(seen.raw)[UDP].sport for seen in cable.since(mark) if seen.raw[-100:] in frames}
    report.check(f"{FLOWS} MPLS flows between two MACs have different UDP source ports", len(ports) >= FLOWS - 2, ports)


def _mpls(source: Station, target: Station, label: int, length: int) -> bytes:
    stack = (label << 12 | 0x100 | 64).to_bytes(4, "big")
    packet = bytes(IP(src="10.9.0.1", dst="10.9.0.2") / Raw(bytes(length - 38)))
    return bytes(Ether(src=source.mac, dst=target.mac, type=MPLS) / Raw(stack + packet))


def _off(report: Report, net: Overlay, family: int) -> None:
    server, far, gateway = net.stations["server"], net.stations["vm5"], net.gateways["gw-a"]
    _send(net, server, _datagram(server, far))
    _send_by_kernel(net, family, _datagram(far, server))

    def are_counted() -> bool:
        drops = gateway.drops()
        fragments = sum(frames for (reason, _), frames in drops.items() if reason == "tunnel_fragment")
        return ("mtu_exceeded", "@k-4") in drops and fragments == 2

    report.eventually("with `fragmentation: off`, a full-size packet is mtu_exceeded and the kernel's two fragments are dropped",
                      are_counted, explain=gateway.drops)
