"""What the script of `sluice fabric linux` does to the host that runs it. A section of the part `linux_vteps`."""

import contextlib
import json
import re
import select
import socket
import struct

from ..capture import Port
from ..expectations import equals
from ..netns import inside, wait_until
from ..wire import BROADCAST, ethernet, mac_bytes

_HOST, _PEER, _PEER_MAC = "192.0.2.13", "192.0.2.14", "52:54:00:00:00:14"
# The devices of VNI 1 are an earlier script's, and so are those of 99, which the site lacks.
_OF_0_5_0 = f"""for vni in 1 99; do
    ip link add br$vni type bridge
    ip link add vx$vni master br$vni type vxlan id $vni local {_HOST} dstport 4789 ttl 64
    bridge fdb append 00:00:00:00:00:00 dev vx$vni dst {_PEER}
    ip link set vx$vni up
    ip link set br$vni up
done"""
# An overlay of the host's own, which resembles them.
_OVERLAY = f"""ip link add br77 up type bridge
ip link add vx77 up master br77 type vxlan id 77 local {_HOST} remote 192.0.2.99 dstport 4790 ttl 16
ip address add 172.20.0.5/24 dev br77 valid_lft 9999 preferred_lft 9999"""


def _with_checksum(data: bytes, at: int, pseudo_header: bytes = b"") -> bytes:
    return data[:at] + struct.pack("!H", -int.from_bytes(pseudo_header + data, "big") % 0xFFFF) + data[at + 2:]


def _datagram(source: str, destination: str, payload: bytes) -> bytes:
    header = struct.pack("!BxH4xBB2x4s4s", 0x45, 28 + len(payload), 64, 17, *map(socket.inet_aton, (source, destination)))
    return _with_checksum(header, 10) + struct.pack("!HHH2x", 9, 9, 8 + len(payload)) + payload


def _advertisement() -> bytes:
    source, destination, prefix = (socket.inet_pton(socket.AF_INET6, one) for one in ("fe80::1", "ff02::1", "2001:db8::"))
    message = struct.pack("!B5xH8xBBBBII4x", 134, 1800, 3, 4, 64, 0xC0, 3600, 3600) + prefix
    message = _with_checksum(message, 2, source + destination + struct.pack("!II", len(message), 58))
    return struct.pack("!IHBB", 6 << 28, len(message), 58, 255) + source + destination + message


class Hypervisor:
    """hv-3 runs the script. hv-4 is a bare VTEP, which sends it what a VLAN might."""

    def __init__(self, scene) -> None:
        self.scene, self.report, self.cli = scene, scene.report, scene.gateway.cli
        for name, address in (("hv-3", _HOST), ("hv-4", _PEER)):
            scene.spaces[name] = scene.lab.namespace(name)
            scene.cable(name, "up0", "fabric", 1600)
            scene.shell(name, f"ip address add {address}/24 dev up0")
        self.space = scene.spaces["hv-3"]
        scene.shell("hv-4", f"for vni in 1 2 99; do ip link add vx$vni up type vxlan id $vni remote {_HOST} dstport 4789; done")
        self.shell(f"ip route add default via 192.0.2.254\n{_OF_0_5_0}\n{_OVERLAY}")

    def shell(self, command: str) -> str:
        return self.scene.lab.execute(self.space, "sh", "-ec", command).stdout

    def script(self, tunnel: str = "hv-3") -> str:
        return self.cli("fabric", "linux", tunnel).stdout

    def run(self, *words: str, script: str = ""):
        """Runs `script`, or else a new one, with `env WORDS sh`."""
        return self.scene.lab.execute(self.space, "env", *words, "sh", "-x", input=script or self.script(), check=False)

    def links(self) -> dict:
        return {link["ifname"]: link for link in json.loads(self.shell("ip -d -j link show"))}

    def state(self):
        links = {name: [link.get(key) for key in ("ifindex", "mtu", "master", "group")] for name, link in self.links().items()}
        return links, self.shell("tc qdisc show; bridge fdb show | grep ^00:00:00:00:00:00")

    def exposure(self, vni: int) -> set[str]:
        """What the host takes from the VNI."""
        own = self.links()[f"br{vni}"]["address"]
        kinds = {"unicast": (own, "10.0.0.1", _HOST), "broadcast": (BROADCAST, "0.0.0.0", "255.255.255.255"),
                 "multicast": ("01:00:5e:00:00:01", "0.0.0.0", "224.0.0.1"),
                 "port": ("01:80:c2:00:00:0e", "0.0.0.0", "255.255.255.255")}
        with inside(self.space):
            service = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        with service, contextlib.closing(Port(self.scene.spaces["hv-4"], f"vx{vni}")) as port:
            service.bind(("", 9))
            for mac in ("33:33:00:00:00:01", "01:80:c2:00:00:0e"):
                port.send(ethernet(mac, _PEER_MAC, 0x86DD, _advertisement()))
            request = struct.pack("!HHBBH6s4s6x4s", 1, 0x0800, 6, 4, 1, mac_bytes(_PEER_MAC), bytes(4), socket.inet_aton(_HOST))
            port.send(ethernet(BROADCAST, _PEER_MAC, 0x0806, request))
            for kind, (mac, source, destination) in kinds.items():
                port.send(ethernet(mac, _PEER_MAC, 0x0800, _datagram(source, destination, kind.encode())))
            taken = set()
            while select.select([service], [], [], 0.3)[0]:
                taken.add(service.recv(100).decode())
            taken |= {"ARP" for frame in port.recorder.since() if frame.payload.startswith(request[:6] + b"\0\2")}
        shown = self.shell(f"for one in br{vni} vx{vni}; do ip -6 address show dev $one; ip -6 route show dev $one; done")
        return taken | {word for word in ("inet6", "default via") if word in shown}

    def refuses(self, claim: str, words: str, *variables: str, script: str = "") -> None:
        before, done = self.state(), self.run(*variables, script=script)
        said = [line for line in done.stderr.splitlines() if line.startswith("sluice: ")]
        self.report.check(f"it refuses {claim}, and changes nothing",
                          done.returncode == 1 and words in str(said) and self.state() == before, said)

    def succeeds(self, claim: str, holds, *variables: str, script: str = "") -> None:
        done = self.run(*variables, script=script)
        self.report.check(claim, done.returncode == 0 and holds(), done.stderr[-2000:])

    def stays_out(self) -> None:
        everything = {"unicast", "broadcast", "multicast", "port", "ARP", "inet6", "default via"}
        self.report.eventually("the devices of 0.5.0 expose their host", lambda: self.exposure(1), equals(everything))
        def others() -> str:
            return self.shell("""for one in br77 vx77 br99 vx99; do
                ip link show dev $one | grep -o 'group [^ ]*'; ip -4 -br address show dev $one; tc qdisc show dev $one; done""")
        before, theirs = self.links()["vx1"]["ifindex"], others()
        self.shell("ip address add 10.1.0.50/24 dev br1 valid_lft 9999 preferred_lft 9999")
        self.refuses("to take a DHCP lease from the host", "br1 has the lease 10.1.0.50/24")
        self.shell("ip -4 address flush dev br1")
        done = self.run()
        said = [line for line in done.stderr.splitlines() if line.startswith("sluice: ")]
        self.report.check("the script keeps them, and names the address that it removes", done.returncode == 0
                          and self.links()["vx1"]["ifindex"] == before and "through it: 2001:db8:" in str(said), said)
        self.report.check("it leaves the VNIs that the site lacks alone, and names that of 0.5.0",
                          others() == theirs and "VNI 99 " in str(said) and "VNI 77 " not in str(said), (said, others()))
        for vni, whose in ((1, "their VNI"), (2, "a new VNI")):
            taken = self.exposure(vni)
            self.report.check(f"the host takes no packet, address or route from {whose}", not taken, taken)
        links = self.links()
        for vni in (1, 2):
            seen = links[f"br{vni}"]["linkinfo"]["info_data"]["mcast_snooping"], links[f"vx{vni}"]["mtu"]
            self.report.check(f"VNI {vni} has no snooping, and the MTU of the gateway's tunnels", seen == (0, 1550), seen)

    def changes_what_differs(self) -> None:
        def has_learned() -> bool:
            return f"{_PEER_MAC} dst {_PEER}" in self.shell("bridge fdb show dev vx2")
        self.shell("ip link set vx2 mtu 9000; ip link add guest master br3 type veth peer name eth0")
        batches = [line for line in self.run().stderr.splitlines() if "-batch" in line and "queries" not in line]
        self.report.check("a second run changes nothing, not even a raised MTU", not batches and has_learned(), batches)
        before = self.links()["vx2"]["ifindex"]
        self.cli("set", "tunnels/hv-3", "vnis-=3-4")
        self.cli("set", "tunnelZones/dc", "ttl=32")
        self.succeeds("former VNIs go unless they have a guest, and the others keep device and MACs", lambda: (
            {"br3", "vx3", "br4", "vx4"} & set(self.links()) == {"br3", "vx3"} and self.links()["vx2"]["ifindex"] == before
            and "ttl 32" in self.shell("ip -d link show vx2") and has_learned()))
        self.cli("delete", "tunnels/hv-4")
        self.succeeds("a former peer goes with its MACs", lambda: _PEER not in self.shell("bridge fdb show dev vx2"))

    def takes_nothing_over(self) -> None:
        self.cli("set", "tunnels/hv-3", "vnis+=4")
        self.shell(f"ip link add other type vxlan id 4 local {_HOST} dstport 4789")
        self.refuses("a VNI that another device has", "other already has VNI 4")
        self.shell("ip link delete other")
        for options in (f"remote {_PEER} dstport 4789 ttl 32", "dstport 4789 ttl 32 tos inherit", "dstport 4790 ttl 5"):
            self.shell(f"ip link add vx4 type vxlan id 4 local {_HOST} {options}")
            self.refuses(f"a device with {options}", "vx4 was not made by this script")
            self.shell("ip link delete vx4")
        self.shell("ip link add br4 type bridge; ip address add 10.4.0.1/24 dev br4")
        self.refuses("a bridge that it did not make", "ADOPT=4")
        self.refuses("to adopt a bridge that the host uses", "the address 10.4.0.1/24", "ADOPT=4")
        self.shell("ip address flush dev br4")
        self.succeeds("it adopts the bridge when told to", lambda: self.links()["vx4"]["master"] == "br4", "ADOPT=4")
        self.refuses("the script of another host", "lacks the address 192.0.2.11", script=self.script("hv-1"))
        self.knows_its_site()
        self.cli("set", "tunnelZones/dc", "udpPort=8472")
        with inside(self.space), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
            other.bind(("", 8472))
            self.refuses("a UDP port that is taken", "UDP port")

    def knows_its_site(self) -> None:
        own = self.script()
        [(gateway, cluster)] = re.findall(r"^owner sluice \S+ (\S+) (\w+)$", own, re.MULTILINE)

        def moved(script: str) -> str:
            return re.sub(rf"{re.escape(gateway)}\b", "192.0.2.5", script)
        other = moved(own).replace(cluster, "0" * 32)
        self.refuses("the VNIs of another site with the same names", "vx2 belongs to another site", script=other)
        self.succeeds("another site takes them when told to", lambda: "0" * 32 in self.links()["vx2"]["ifalias"],
                      "ADOPT=1,2,4", script=other)
        self.run("ADOPT=1,2,4")
        for change, script in (("a new gateway address", moved(own)), ("a new cluster", own.replace(cluster, "0" * 32))):
            self.succeeds(f"a former VNI goes after {change}", lambda: "vx4" not in self.links(),
                          script=re.sub(r"^vni 4 .*\n", "", script, flags=re.MULTILINE))
            self.run()

    def finishes_or_changes_nothing(self) -> None:
        self.cli("set", "tunnelZones/dc", "udpPort=4791")
        box = self.scene.lab.namespace("box")
        self.shell(f"ip link add hidden type vxlan id 2 dstport 4791; ip link set hidden netns {box}")
        self.refuses("a VNI that a container has on the new port", "the device of VNI 2:")
        self.scene.lab.execute(box, "ip", "link", "delete", "hidden")
        # This awk loses the end of a file without a word, as BusyBox's does on a full disk.
        lossy = 'awk() { command awk "$@" && if [ -s steps/again ]; then truncate -s -20 steps/again; fi; }\n'
        self.refuses("a plan that was cut off", "make room", script=lossy + self.script())
        impatient = 'flock() { command flock -n "$@"; }\n'
        self.refuses("to run beside another run", "waiting for another run", "flock", "/proc/self/ns/net",
                     script=impatient + self.script())
        self.cli("set", "tunnelZones/dc", "udpPort=8472")

    def joins_groups(self) -> None:
        bridges = [{"name": f"b{vni}", "vni": vni, "floodGroup": f"239.1.1.{vni}"} for vni in range(4, 26)]
        self.scene.gateway.apply(json.dumps({"bridges": bridges}))
        self.refuses("flood groups without an underlay device", "UNDERLAY")
        self.succeeds("it joins more groups than Linux allows by default, on the new port", lambda: (
            wait_until(lambda: self.shell("ip maddress show dev up0").count(" 239.1.1.") == 22, 5)
            and "dstport 8472" in self.shell("ip -d link show vx2") and self.links()["vx2"]["mtu"] == 9000), "UNDERLAY=up0")


def check_script(scene) -> None:
    hypervisor = Hypervisor(scene)
    scene.gateway.apply(json.dumps({"bridges": [{"name": f"b{vni}", "vni": vni} for vni in range(1, 5)],
                                    "tunnels": [{"name": "hv-3", "zone": "dc", "remote": _HOST, "vnis": "1-30"}]}))
    done = hypervisor.cli("create", "tunnels/hv-4", "zone=dc", f"remote={_PEER}", "vnis=1-2")
    said = " ".join((done.stdout + done.stderr).split())
    scene.report.check("a new tunnel names the VTEPs that share its VNIs", "hv-1, hv-3, hv-4 need a new script" in said, said)
    hypervisor.stays_out()
    hypervisor.changes_what_differs()
    hypervisor.takes_nothing_over()
    hypervisor.finishes_or_changes_nothing()
    hypervisor.joins_groups()
