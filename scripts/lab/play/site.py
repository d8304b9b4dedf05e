"""The playground's network: its machines, cables, cluster and background traffic."""

import json
import os
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import cast

from ..fabric import Fabric, Station
from ..gateway import Gateway
from ..ipv6_router import Ipv6Router
from ..linux_vtep import LinuxVtep
from ..management import DEVICE as MANAGEMENT
from ..management import Management
from ..netns import PATIENCE, Lab, LabError, run, wait_until
from ..switch import Access, Switch, Trunk
from ..witness import Witness
from .cables import Cable, GuestCable, SwitchCable, VethCable

GATEWAYS = ("gw-a", "gw-b")
COMPUTE, WITNESS = "cn-1", "w-1"
BRIDGES = {10: "web", 20: "app", 30: "db", 40: "cache", 50: "backup", 60: "test"}
# The Linux VTEP, and the VLAN whose guest it has.
VTEP, VTEP_VID = "hv-1", 50
VTEP_VNI = 5000 + VTEP_VID
TRUNK, UPLINK = "eth1", "up0"
UNDERLAY_MTU = 1600
# The switch also carries the VLANs that the user creates.
ALL_VLANS = Trunk(frozenset(range(1, 4095)))
# A lease of 2 s outlasts the stalls of a busy laptop.
_FAILOVER = {"heartbeatInterval": "200ms", "multiplier": 10}
_BFD = {"interval": "1s", "multiplier": 5}
# The longest that the node file allows, for the least CPU time.
_IDLE_SLEEP = "2ms"
_LLDP_SECONDS = 3

PICTURE = """\
  server10  server20  ...  server60     10.0.VLAN.1, in VLANs 10, 20 ... 60
     |         |              |
  ===+==+======+== switch ==+=+===
        | eth1              | eth1      802.1Q trunks t-a and t-b
      gw-a . . . w-1 . . . gw-b         two gateways and their witness
        | up0               | up0
  ======+=+== underlay =====+=+===      VXLAN
          | up0               | up0
        cn-1                hv-1        a compute host, and a Linux VTEP
  vm10 ... vm40, vm60       vm50        10.0.VLAN.2, their guests"""


class Site:
    """Everything in the picture, cabled. `start` brings it to life."""

    def __init__(self, lab: Lab) -> None:
        os.environ["SLUICE_LAB_IDLE_SLEEP"] = _IDLE_SLEEP
        self.lab = lab
        self.management = Management(lab)
        self.fabric = Fabric(lab, routed=False, mtu=UNDERLAY_MTU)
        self._switch = Switch(lab, record=False)
        # By machine, then by its interface.
        self.cables: dict[str, dict[str, Cable]] = {}
        self.trunks: dict[str, SwitchCable] = {}
        self.hosts = {name: self._add_host(name, number) for number, name in enumerate((*GATEWAYS, COMPUTE), start=1)}
        self.witness = Witness(lab, self.management, WITNESS, 9)
        self.cables[WITNESS] = {MANAGEMENT: VethCable(self.management.space, WITNESS)}
        self.vtep = self._add_vtep()
        self.stations = {station.name: station for add in (self._add_server, self._add_guest) for station in map(add, BRIDGES)}
        self.namespaces: dict[str, str] = {name: host.namespace for name, host in self.hosts.items()}
        self.namespaces |= {WITNESS: self.witness.space, VTEP: self.vtep.leg.namespace}
        self.namespaces |= {name: one.namespace for name, one in self.stations.items()}
        self.sockets: dict[str, str] = {name: host.socket for name, host in self.hosts.items()} | {WITNESS: self.witness.socket}

    def _add_host(self, name: str, number: int) -> Gateway:
        namespace = self.lab.quiet_namespace(name)
        # With a switch in between, a host cannot tell from its own link when the underlay drops large frames.
        self.fabric.attach(name, number, namespace, UPLINK, capture=False, narrow=UNDERLAY_MTU)
        address = self.management.attach(name, number, namespace)
        cables = self.cables[name] = {}
        interfaces: dict[str, dict[str, object]] = {UPLINK: {"kind": "af_packet", "mtu": UNDERLAY_MTU}}
        if name in GATEWAYS:
            port = self._switch.add_port(name, ALL_VLANS, namespace, TRUNK)
            cables[TRUNK] = self.trunks[name] = SwitchCable(self._switch, port)
            interfaces[TRUNK] = {"kind": "af_packet"}
        else:
            interfaces |= {f"vm{vid}": {"kind": "af_packet"} for vid in BRIDGES if vid != VTEP_VID}
        cables[UPLINK] = VethCable(f"{namespace}-switch", "host")
        cables[MANAGEMENT] = VethCable(self.management.space, name)
        host = Gateway(self.lab, namespace, interfaces, name, number - 1, address)
        host.serves_api = name in GATEWAYS
        host.rewrite_node_file()
        return host

    def _add_vtep(self) -> LinuxVtep:
        leg = self.fabric.kernel_host(VTEP, 11, UPLINK, capture=False)
        self.cables[VTEP] = {UPLINK: VethCable(self.fabric.space, VTEP)}
        # A spare cable, for the fault `second-gateway`.
        self._switch.add_port(VTEP, Access(VTEP_VID), leg.namespace, TRUNK)
        run("ip", "-n", leg.namespace, "link", "set", TRUNK, "down")
        return LinuxVtep(self.lab, leg)

    def _add_server(self, vid: int) -> Station:
        name = f"server{vid}"
        namespace = self.lab.namespace(name)
        port = self._switch.add_port(name, Access(vid), namespace, "eth0", f"52:54:00:00:{vid}:01")
        self.cables[name] = {"eth0": SwitchCable(self._switch, port)}
        Ipv6Router(self.lab, namespace, vid)
        return Station(self.lab, name, 1, namespace, network=vid, capture=False)

    def _add_guest(self, vid: int) -> Station:
        name = f"vm{vid}"
        namespace = self.lab.namespace(name)
        hypervisor = self.vtep.leg.namespace if vid == VTEP_VID else self.hosts[COMPUTE].namespace
        self.lab.veth((hypervisor, name), (namespace, "eth0"))
        run("ip", "-n", namespace, "link", "set", "eth0", "address", f"52:54:00:00:{vid}:02")
        guest = Station(self.lab, name, 2, namespace, network=vid, capture=False)
        self.cables[name] = {"eth0": GuestCable(guest)}
        return guest

    def _document(self) -> str:
        legs = {name: self.fabric.legs[name] for name in self.hosts}
        return json.dumps({
            "hosts": [{"name": name, "vtep": leg.v4, "underlay": [{"interface": UPLINK, "addresses": [f"{leg.v4}/24"]}]}
                      for name, leg in legs.items()],
            "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": list(legs), "bfd": _BFD}],
            "tunnels": [self.vtep.tunnel("dc", bridges=[BRIDGES[VTEP_VID]])],
            "bridges": [{"name": bridge, "vni": 5000 + vid} for vid, bridge in BRIDGES.items()],
            "gatewayBridges": [{"name": "gw", "mode": "lease", "trunkProbes": True}],
            "trunks": [{"name": name.replace("gw", "t"), "gatewayBridge": "gw", "host": name, "interface": TRUNK}
                       for name in GATEWAYS],
            "vlanLinks": [{"gatewayBridge": "gw", "vid": vid, "bridge": bridge} for vid, bridge in BRIDGES.items()],
            "accessPorts": [{"name": f"vm{vid}", "bridge": bridge, "host": COMPUTE, "interface": f"vm{vid}"}
                            for vid, bridge in BRIDGES.items() if vid != VTEP_VID]})

    def start(self) -> None:
        """Returns when every server reaches its guest, and either gateway could take over."""
        self._form_cluster()
        self.hosts[GATEWAYS[0]].apply(self._document())
        self.vtep.set_up(self.hosts[GATEWAYS[0]], {f"vm{VTEP_VID}": VTEP_VNI})
        threading.Thread(target=self._send_lldp, daemon=True).start()
        for vid in BRIDGES:
            self._start_traffic(vid)
        if not wait_until(self._is_ready, 3 * PATIENCE, 0.5):
            status = self.hosts[GATEWAYS[0]].cli("status", "--all-hosts", check=False)
            raise LabError(f"the site does not come up; is the machine overloaded?\n{status.stdout}{status.stderr}")
        # Frames that arrived before a host had the site would look like a fault in `sluice drops`.
        for host in self.hosts.values():
            host.cli("clear", "counters")

    def _form_cluster(self) -> None:
        for host in self.hosts.values():
            host.start(None, ready=False)
        for host in self.hosts.values():
            host.wait_ready(2 * PATIENCE)
        first = self.hosts[GATEWAYS[0]]
        first.cli("cluster", "init")
        first.apply(json.dumps({"failover": _FAILOVER}))
        for name, role in ((WITNESS, "witness"), (GATEWAYS[1], "gateway"), (COMPUTE, "host")):
            run(os.environ["SLUICE"], "--endpoints", f"unix:{self.sockets[name]}", "cluster", "join", "-", "--timeout", "60s",
                input=first.token(role), timeout=90)
        if not first.wait_voters(*GATEWAYS, WITNESS, seconds=2 * PATIENCE):
            raise LabError(f"the gateways and the witness do not vote: {first.cluster()}")

    def _start_traffic(self, vid: int) -> None:
        """Pings, and the broadcasts that every real VLAN has. Trunk probes need those to tell which trunk is at fault."""
        server, guest = self.stations[f"server{vid}"], self.stations[f"vm{vid}"]
        pings = [(server, ("-i", 0.5, guest.v4)), (server, ("-i", 2, "-b", f"10.0.{vid}.255"))]
        if vid == VTEP_VID:
            # A VTEP's mistake shows only in what it sends.
            pings.append((guest, ("-i", 2, server.v4)))
        for source, options in pings:
            self.lab.spawn(source.namespace, "ping", "-n", "-q", *options, stdin=subprocess.DEVNULL,
                           stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def _send_lldp(self) -> None:
        while True:
            for number, trunk in enumerate(self.trunks.values(), start=1):
                trunk.send_lldp(f"Ethernet{number}")
            time.sleep(_LLDP_SECONDS)

    def _is_ready(self) -> bool:
        def is_well(host: Gateway) -> bool:
            return not {reason for reason, _ in host.reasons()} & {"NO_FAILOVER", "SINGLE_FAILURE"}

        def is_reached(vid: int) -> bool:
            return bool(self.stations[f"server{vid}"].reaches(self.stations[f"vm{vid}"], wait=1))
        if not all(is_well(self.hosts[name]) and self.hosts[name].wait_peers(COMPUTE) for name in GATEWAYS):
            return False
        with ThreadPoolExecutor(len(BRIDGES)) as pool:
            return all(pool.map(is_reached, BRIDGES))

    def process(self, member: str) -> "subprocess.Popen[bytes]":
        """The latest process of a host or of the witness."""
        return cast("subprocess.Popen[bytes]", self.witness.process if member == WITNESS else self.hosts[member].daemon)

    def is_running(self, member: str) -> bool:
        return self.process(member).poll() is None

    def forwarded_vids(self, gateway: str) -> list[int]:
        """The VIDs that a gateway says it forwards; none if it does not answer."""
        ports = self.hosts[gateway].json("ports", "--timeout", "5s", check=False).get("ports", [])
        spans = [span for port in ports for span in port.get("forwardingVids", [])]
        return [vid for span in spans for vid in range(span["first"], span["last"] + 1)]
