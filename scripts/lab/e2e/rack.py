"""A `Pair` with several tenants, a disk for each member, and switches that can be turned off.

Each tenant has a server in its VLAN and a VM on the compute host. Numbered broadcast and unicast frames pass both ways.
"""

import dataclasses
import json
import os
import shutil
import signal
from pathlib import Path

from ..disk import Disk
from ..gateway import Gateway
from ..netns import LabError, run, wait_until
from ..numbered import introduce
from ..tally import Place, Tally, Way
from ..witness import Witness
from .pair import COMPUTE, FABRIC_MTU, GATEWAYS, WITNESS, Pair
from .redundancy_mlag import Bond

# The static election gives some of these VLANs to each gateway.
VIDS = {"red": 101, "green": 102, "blue": 103, "grey": 104}
ROLES = {**dict.fromkeys(GATEWAYS, "gateway"), WITNESS: "witness", COMPUTE: "host"}
PATIENCE = 45.0  # seconds; bounds a hang
LEASE_SECONDS = 0.5  # on the rack's timers
HOLD_SECONDS = 2.0  # the hold time of claims on the rack's timers
_FIRST_SILENT = 128  # station numbers below it belong to streams
_NOT_REDUNDANT = {"SINGLE_FAILURE", "NO_FAILOVER", "MEMBER_SILENT", "FORWARDING_ALONE", "DRAINED", "LAG_MEMBER_OUT",
                  "LINK_DOWN", "TUNNEL_DOWN", "TUNNEL_NO_ROUTE", "NEIGHBOR_UNRESOLVED", "LEASE_LOST", "VTEPS_MISSING"}


def sibling(name):
    return next(other for other in GATEWAYS if other != name)


@dataclasses.dataclass(frozen=True)
class Snapshot:
    folder: str
    joins: int  # how often the member had joined; each join gives it a new identity
    lacks_witness: bool


class Rack(Pair):
    """Mode `lease`, on a Linux bridge."""

    TIMERS = {"heartbeatInterval": "100ms", "multiplier": 5}  # noqa: RUF012
    PER_SECOND = 40
    ON_VTEP = ()  # the tenants whose VM is behind a Linux VTEP instead

    def __init__(self, report):
        self.disks = {}
        self.vnis = {tenant: 5000 + vid for tenant, vid in VIDS.items()}
        self.joins = dict.fromkeys(ROLES, 0)
        self.witness = None
        self._snapshots = 0
        self._judged = 0
        self._silent_tenants = ()
        self._silent_hosts = {}  # station: a stream that is sent from the same place
        super().__init__(report)

    def _host(self, name, number):
        space = self.lab.quiet_namespace(name)
        self.fabric.attach(name, number, space, capture=False)
        address = self.management.attach(name, number, space)
        cables = ({trunk: (switch, name) for trunk, switch in self.trunks(name).items()} if name in GATEWAYS
                  else {vm: (self.stations, vm) for vm in VIDS if vm not in self.ON_VTEP})
        interfaces = {"up0": {"kind": "af_packet", "mtu": FABRIC_MTU}}
        for interface, far_end in cables.items():
            self.lab.veth((space, interface), far_end)
            interfaces[interface] = {"kind": "af_packet"}
        host = Gateway(self.lab, space, interfaces, name, number - 1, address)
        host.serves_api = False
        # The state folder and the site file move to the disk. The node file, the socket and the log stay.
        host.folder = host.path("disk")
        host.site_file = host.path("site.yaml")
        host.rewrite_node_file()
        self.disks[name] = Disk(self.lab, host.folder)
        return host

    def trunks(self, name):
        """{interface: namespace of its switch} of one gateway."""
        return self.cables()

    def tenants(self, *names):
        # A long run outlasts the ten minutes for which a MAC is announced after it has aged.
        ageing = {name: {"ageing": "24h"} for name in self._silent_tenants}
        return {"bridges": [{"name": name, "vni": self.vnis[name], **ageing.get(name, {})} for name in names],
                "accessPorts": [{"name": name, "bridge": name, "host": COMPUTE, "interface": name}
                                for name in names if name not in self.ON_VTEP],
                "vlanLinks": [{"gatewayBridge": "gw", "vid": VIDS[name], "bridge": name} for name in names]}

    def document(self):
        return json.dumps({
            "hosts": [self.fabric.legs[name].host() for name in self.HOSTS],
            "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": self.HOSTS, "bfd": {"interval": "300ms", "multiplier": 6}}],
            **self.tenants(*VIDS), **self.physical()})

    # Members.

    def process(self, name):
        return self.witness.process if name == WITNESS else self.gateways[name].daemon

    def running(self, names):
        return [name for name in names if self.process(name).poll() is None]

    def ask(self, name, *command, text=None, seconds=20):
        """Runs the CLI on any member, and returns the finished process."""
        return run(os.environ["SLUICE"], "--endpoints", f"unix:{self.member(name).socket}", "--timeout", f"{seconds}s", *command,
                   input=text, check=False, timeout=seconds + 60)

    def change(self, name, *command, text=None):
        """Repeats a command while the cluster cannot take it, as during an election."""
        answers = []

        def accepted():
            answers.append(self.ask(name, *command, text=text))
            return answers[-1].returncode == 0
        if not wait_until(accepted, PATIENCE, 0.5):
            raise LabError(f"`sluice {' '.join(command)}` on {name}: {answers[-1].stderr}")

    def shut_down(self, name):
        self.process(name).terminate()
        self.process(name).wait(PATIENCE)

    def boot(self, *names):
        for name in names:
            if name == WITNESS:
                self.witness.start()
            else:
                self.gateways[name].restart(ready=False)
        for name in self.gateways.keys() & names:
            self.gateways[name].wait_ready(PATIENCE)

    def lose_state(self, name):
        """Deletes the state folder of a member that is off. The site file stays."""
        if name == WITNESS:
            self.disks[name].wipe()
        else:
            shutil.rmtree(self.gateways[name].path("state"))

    def snapshot(self, name, lacks_witness=False):
        """Copies the disk at one instant, as a hypervisor does."""
        self._snapshots += 1
        folder = self.lab.path(f"snapshot-{self._snapshots}")
        self.process(name).send_signal(signal.SIGSTOP)
        try:
            self.disks[name].save(folder)
        finally:
            self.process(name).send_signal(signal.SIGCONT)
        return Snapshot(folder, self.joins[name], lacks_witness)

    # The cluster.

    def form(self, witness=True, silent=()):
        """Forms the cluster and starts the streams. Unicast of the tenants in `silent` goes to end hosts that send none."""
        first, second = GATEWAYS
        self._silent_tenants = silent
        self.boot(*self.HOSTS)
        self.gateways[first].cli("cluster", "init")
        self.gateways[first].apply(json.dumps({"failover": self.TIMERS}))
        for name in (second, COMPUTE):
            self.join(name, first)
        self.gateways[first].apply(self.document())
        if witness:
            self.add_witness()
        self.watch(silent)
        if not self.flows():
            raise LabError(f"no traffic in a new cluster: {self.down()}")

    def add_witness(self):
        self.disks[WITNESS] = Disk(self.lab, self.lab.path(WITNESS))
        self.witness = Witness(self.lab, self.management, WITNESS, 9)
        self.join(WITNESS, GATEWAYS[0])
        self.wait_redundant()

    def join(self, name, through):
        self.joins[name] += 1
        done = self.ask(name, "cluster", "join", "-", "--discard-site", text=self.gateways[through].token(ROLES[name]))
        if done.returncode != 0:
            raise LabError(f"{name} does not join: {done.stderr}")

    def remove(self, name, through):
        def is_gone():
            self.ask(through, "cluster", "remove", name, "--yes")
            members = {member["name"] for member in self.gateways[through].cluster().get("members", [])}
            return members and name not in members
        if not wait_until(is_gone, PATIENCE, 0.5):
            raise LabError(f"{name} cannot be removed: {self.ask(through, 'cluster', 'remove', name, '--yes').stderr}")

    def reinstall(self, name, through):
        """Replaces a member by one with an empty disk."""
        self.shut_down(name)
        self.remove(name, through)
        self.disks[name].wipe()
        self.boot(name)
        self.join(name, through)

    def found_anew(self, name):
        """The manual's recovery from a majority that is lost for good."""
        self.shut_down(name)
        self.gateways[name].reset_cluster("--keep-site")
        self.joins[name] += 1
        self.boot(name)
        self.change(name, "cluster", "init")
        self.delete_trunk(sibling(name), name)

    def delete_trunk(self, name, through):
        self.change(through, "delete", f"trunks/t-{name}")

    def status(self, name):
        return self.gateways[name].read("status", check=False)

    def messages(self, name, reason):
        return [one["message"] for one in self.status(name).get("conditions", []) if one["reason"] == reason]

    def obstacle(self):
        """Why the rack would not survive another fault now, or None."""
        for name in self.HOSTS:
            if not (status := self.status(name)):
                return f"{name} does not answer"
            for condition in status.get("conditions", []):
                if condition["severity"] == "SEVERITY_ERROR" or condition["reason"] in _NOT_REDUNDANT:
                    return f"{name} reports {condition['reason']}: {condition['message']}"
        cluster = self.gateways[GATEWAYS[0]].cluster()
        if cluster.get("health") != "HEALTH_OK" or not cluster.get("toleratedFailures"):
            return f"the cluster is not healthy: {cluster.get('notes')}"
        return None

    def wait_redundant(self):
        if not wait_until(lambda: self.obstacle() is None, PATIENCE, 0.3) and (obstacle := self.obstacle()):
            raise LabError(f"redundancy does not return: {obstacle}")

    def logs(self):
        logs = {name: Path(host.log_file) for name, host in self.gateways.items()}
        return logs | ({WITNESS: Path(self.lab.path(f"{WITNESS}.log"))} if self.witness else {})

    def describe(self):
        """The streams that are down, and the conditions of each host that runs."""
        lines = [f"down: {', '.join(self.down()) or 'nothing'}"]
        for name in self.running(self.HOSTS):
            status = self.status(name)
            lines += [f"{name}: {status.get('health', 'no answer')}"]
            lines += [f"  {one['reason']} {one.get('object', '')}: {one['message']}" for one in status.get("conditions", [])
                      if one["reason"] != "CONFIG_WARNING"]
        return "\n".join(lines)

    # Switches.

    def switch_off(self, switch):
        """All hosts lose carrier on `management`, `underlay` or `trunk`. Returns a function that turns it on again."""
        space, ports = {"management": (self.management.space, self.management.addresses),
                        "underlay": (self.fabric.space, self.HOSTS), "trunk": (self.segment, GATEWAYS)}[switch]

        def carrier(state):
            run("ip", "-n", space, "-batch", "-", input="".join(f"link set {port} {state}\n" for port in ports))
        carrier("down")
        return lambda: carrier("up")

    # Traffic.

    def watch(self, silent=()):
        ways, places = self.traffic()
        for station, (name, way) in enumerate(ways.items(), start=_FIRST_SILENT):
            if way.to and any(way.vlan == VIDS[tenant] for tenant in silent):
                self._silent_hosts[station] = ways[way.to]
                ways[name] = dataclasses.replace(way, to=station)
        self.streams = Tally(self.lab, "streams", ways, places, self.PER_SECOND)

    def introduce_silent_hosts(self, with_vms_of=VIDS):
        """The servers, and the VMs of these tenants, send one frame. Flooding would reach an unknown host, whatever the
        gateways announce."""
        for station, way in self._silent_hosts.items():
            if way.vid is not None or any(way.vlan == VIDS[tenant] for tenant in with_vms_of):
                introduce(*way.source, station, way.vid)

    def traffic(self):
        trunks = {f"trunk of {name}": Place(self.segment, name, None) for name in GATEWAYS}
        places = {"servers": Place(self.stations, "server", None), **trunks}
        ways = {}
        for tenant, vid in VIDS.items():
            places[f"{tenant} VM"] = Place(self.stations, tenant)
            out = Way((self.stations, tenant), None, "servers", tuple(trunks), vlan=vid)
            back = Way((self.stations, "server"), vid, f"{tenant} VM", vlan=vid)
            ways |= {f"{tenant} VM to all": out, f"{tenant} server to all": back,
                     f"{tenant} VM to server": dataclasses.replace(out, to=f"{tenant} server to VM"),
                     f"{tenant} server to VM": dataclasses.replace(back, to=f"{tenant} VM to server")}
        return ways, places

    def flows(self, lasting=0.3):
        """Waits until every stream has passed without loss for so many seconds."""
        return self.streams.wait_flow(lasting, PATIENCE, self.streams.mark())

    def down(self):
        """The streams of which nothing has arrived for half a second."""
        since = self.streams.settled() - self.PER_SECOND // 2
        return [name for name, way in self.streams.ways.items() if self.streams.newest(name, way.sink) < since]

    def forwarders(self):
        """{tenant: the gateway whose trunk carried its newest broadcast}."""
        self.streams.settled()
        return {tenant: max(GATEWAYS, key=lambda name: self.streams.newest(f"{tenant} VM to all", f"trunk of {name}"))
                for tenant in VIDS}

    def forwards_all(self, name, lasting=0.3):
        """Waits until all traffic passes by one gateway, and has done so without loss for so many seconds."""
        def has_all():
            return set(self.forwarders().values()) == {name}
        return wait_until(has_all, PATIENCE, 0.1) and self.flows(lasting) and has_all()

    def stays_down(self, lasting):
        """Waits until every stream is down. False if one then returns within so many seconds."""
        def is_down():
            return len(self.down()) == len(self.streams.ways)
        return wait_until(is_down, PATIENCE, 0.1) and not wait_until(lambda: not is_down(), lasting, 0.1)

    def lost(self, first):
        last = self.streams.delivered()
        return sum(self.streams.lost_at(name, way.sink, first, last) for name, way in self.streams.ways.items())

    def violations(self):
        """Describes the frames that were duplicated, looped or leaked since the last call."""
        streams = self.streams
        streams.mark()
        strays, self._judged = streams.strays[self._judged:], len(streams.strays)
        groups = {}
        for stray in strays:
            groups.setdefault((stray.way, stray.fault, stray.place), []).append(stray)
        lines = [f"{way}: {len(group)} {fault} at {place}, from {group[0].times()} to {group[-1].times()}"
                 for (way, fault, place), group in groups.items()]
        return "\n".join(lines + [f"the sniffer at {place} missed {count} frames" for place, count in streams.overruns.items()])

    def check(self, claim, holds):
        """Reports a claim, which also fails on any violation since the previous one."""
        violations = self.violations()
        passed = holds and not violations
        if not self.report.check(claim, passed, "" if passed else f"{violations}\n{self.describe()}".strip()):
            self.show_logs(20)


class MlagRack(Rack, Bond):
    """Mode `mlag`, on an LACP bond of Open vSwitch."""

    def delete_trunk(self, name, through):
        lag = {"name": "bond0", "members": [{"host": sibling(name), "interface": "trunk"}]}
        self.change(through, "apply", "-f", "-", text=json.dumps({"lags": [lag]}))

    def obstacle(self):
        enabled = self.enabled()
        return super().obstacle() if enabled == set(GATEWAYS) else f"the switch's bond uses only {sorted(enabled)}"
