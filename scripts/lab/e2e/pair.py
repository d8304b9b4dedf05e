"""Two gateways with one plain trunk each into a segment that runs no spanning tree, a compute host, and a
witness as the third guard; and what can go wrong with each of them.

The cluster talks over the management network, tunnels cross the fabric, VLANs the segment: each can be
taken from a host alone. Numbered frames run both ways between a server on the segment and a machine on the
compute host, to all and to one station, and are looked at wherever they could be doubled.
"""

import concurrent.futures
import json
import signal
import time

from .. import timers
from ..fabric import Fabric
from ..foreign import KernelBridge
from ..gateway import Gateway
from ..management import Management
from ..netns import PATIENCE, Lab, LabError, held_up, run, running_ahead, wait_until
from ..tally import PER_SECOND, Place, Tally, Way
from ..witness import Witness

GATEWAYS = ("gw-a", "gw-b")
COMPUTE = "cn-1"
WITNESS = "w-1"
VID, VNI = 100, 5001
FABRIC_MTU = 1600
# Classic BPF for tc: drop VXLAN over IPv4 with the VNI and mark of a host message.
_DROP_HOST_MESSAGES = "6,40 0 0 36,21 0 3 4789,32 0 0 46,21 0 1 255,6 0 0 2,6 0 0 0"
UP, DOWN = "overlay to segment", "segment to overlay"
UP_ONE, DOWN_ONE = "machine to server", "server to machine"  # known to each other

# After so long the cluster has committed an assignment under which either gateway may take over again.
REARMED_SECONDS = 3 + 2 * timers.LEASE_SECONDS
# How long the streams must pass without loss to count as steady.
STEADY_SECONDS = 2 * timers.LEASE_SECONDS if timers.FAILOVER else 2.0


def site(fabric, physical, names=(*GATEWAYS, COMPUTE)):
    """One bridge over these hosts, a guest on each, and VLAN 100 by what `physical` says of the gateways."""
    return json.dumps({
        "hosts": [fabric.legs[name].host() for name in names],
        # Patient: a tunnel that is declared down for want of a CPU is not what is tested here.
        "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": names,
                         "bfd": {"interval": "1s", "multiplier": 5}}],
        "bridges": [{"name": "web", "vni": VNI}],
        "accessPorts": [{"name": f"p-{name}", "bridge": "web", "host": name, "interface": "guest"}
                        for name in names],
        "vlanLinks": [{"gatewayBridge": "gw", "vid": VID, "bridge": "web"}],
        **physical})


class Pair:
    """The hosts, joined and with the site; a context manager. `watch` starts the streams."""

    TIMERS = timers.FAILOVER
    HOSTS = (*GATEWAYS, COMPUTE)
    ROUTED = False
    FURTHER_GUESTS = ()  # interfaces of the compute host, each cabled to a station of its name

    def __init__(self, report):
        self.report = report
        self.lab = Lab()
        self.lab.__enter__()
        try:
            self.management = Management(self.lab)
            self.fabric = Fabric(self.lab, routed=self.ROUTED, mtu=FABRIC_MTU)
            self.segment = self.lab.quiet_namespace("segment")
            self.stations = self.lab.quiet_namespace("stations")
            for station in ("server", "control"):
                self.lab.veth((self.stations, station), (self.segment, station))
            self.gateways = {name: self._host(name, number)
                             for number, name in enumerate(self.HOSTS, start=1)}
            self.switch()
            self.streams = None
        except BaseException:
            self.lab.close()
            raise

    def switch(self):
        """Joins the cables to one segment."""
        run("ip", "-n", self.segment, "link", "add", "name", "lan", "type", "bridge", "stp_state", 0,
            "mcast_snooping", 0)
        for port in ("server", "control", *GATEWAYS):
            run("ip", "-n", self.segment, "link", "set", port, "master", "lan")
        run("ip", "-n", self.segment, "link", "set", "lan", "up")

    def cables(self):
        """The trunks of a gateway: {interface: namespace of the switch}."""
        return {"trunk": self.segment}

    def physical(self):
        """The gateway bridge and its trunks, for the site."""
        return {"gatewayBridges": [{"name": "gw", "mode": "lease"}],
                "trunks": [{"name": f"t-{name}", "gatewayBridge": "gw", "host": name, "interface": "trunk"}
                           for name in GATEWAYS]}

    def document(self):
        """The site."""
        return site(self.fabric, self.physical())

    def _host(self, name, number):
        space = self.lab.quiet_namespace(name)
        self.fabric.attach(name, number, space, capture=False)
        address = self.management.attach(name, number, space)
        interfaces = {"up0": {"kind": "af_packet", "mtu": FABRIC_MTU}, "guest": {"kind": "af_packet"}}
        self.lab.veth((space, "guest"), (self.stations, name))
        for guest in self.FURTHER_GUESTS if name == COMPUTE else ():
            interfaces[guest] = {"kind": "af_packet"}
            self.lab.veth((space, guest), (self.stations, guest))
        for trunk, switch in self.cables().items() if name in GATEWAYS else ():
            interfaces[trunk] = {"kind": "af_packet"}
            self.lab.veth((space, trunk), (switch, name))
        return Gateway(self.lab, space, interfaces, name, number - 1, address)

    def __enter__(self):
        return self

    def __exit__(self, kind, error, trace):
        if error is not None and not isinstance(error, SystemExit):
            self.show_logs(8)
        self.lab.close()

    def show_logs(self, lines):
        for name, gateway in self.gateways.items():
            if gateway.daemon:
                self.report.block(f"{name}: the end of its log\n{gateway.log(lines)}")

    # The cluster.

    def form(self):
        """Starts all and makes them one cluster: gateways and witness vote and guard, the host follows."""
        for gateway in self.gateways.values():
            gateway.start(None, ready=False)
        for gateway in self.gateways.values():
            gateway.wait_ready(60)
        first, second = (self.gateways[name] for name in GATEWAYS)
        first.cli("cluster", "init")
        if self.TIMERS:
            first.apply(json.dumps({"failover": self.TIMERS}))
        self.witness = Witness(self.lab, self.management, WITNESS, 9)
        joined = self.witness.join(first.token("witness"))
        if joined.returncode != 0:
            raise LabError(f"the witness does not join: {joined.stderr}")
        for name in self.HOSTS[1:]:
            gateway, role = self.gateways[name], "gateway" if name in GATEWAYS else "host"
            gateway.cli("cluster", "join", "-", "--timeout", "60s", text=first.token(role), timeout=90)
        if not first.wait_voters(*GATEWAYS, WITNESS, seconds=60):
            raise LabError(f"the gateways and the witness do not vote: {first.cluster()}")
        first.apply(self.document())
        self.configured = time.monotonic()
        # Leases begin once all members have been heard for a while. Until then nobody would take over.
        # The second line is that of release 0.1.0, with which an upgrade begins.
        lines = ("the designated forwarder assignment has changed", "the right to forward has changed")
        if not wait_until(lambda: all(any(line in gateway.log(1000) for line in lines) for gateway in (first, second)),
                          60, 0.1):
            raise LabError("the gateways get no leases")
        self.settle()

    def member(self, name):
        """A gateway, the compute host or the witness."""
        return self.witness if name == WITNESS else self.gateways[name]

    def leader(self):
        """The name of the member that leads, as any gateway that runs knows it, or None."""
        for name in GATEWAYS:
            if self.gateways[name].daemon.poll() is None:
                leader = self.gateways[name].cluster().get("leader")
                if leader:
                    return leader
        return None

    def settle(self):
        """Waits until all run, agree on a leader and the site, and have tunnels; with streams, until another
        fault may come and these are steady. False when they do not."""
        if not wait_until(lambda: self.leader() is not None, 60, 0.1):
            raise LabError("no gateway knows a leader")
        names = set(self.gateways)
        for name, gateway in self.gateways.items():
            done = gateway.wait_programmed(60)
            if done.returncode != 0:
                raise LabError(f"not programmed, says {name}: {done.stderr}")
            if not gateway.wait_link_up(1, 30):  # of a gateway that stands by, the guest's only
                raise LabError(f"no port of {name} forwards")
            if not gateway.wait_peers(*(names - {name}), seconds=60):
                raise LabError(f"{name} does not have all its tunnels: {gateway.peers()}")
        if self.streams:
            wait_until(self.is_redundant, REARMED_SECONDS, 0.05)  # in vain where a scene has left one gateway on purpose
            return self.streams.wait_flow(STEADY_SECONDS, 60, self.streams.mark())
        return True

    def is_redundant(self):
        """No gateway knows of a single failure that would stop the VLAN."""
        return not any(reason == "SINGLE_FAILURE" for name in GATEWAYS for reason, _ in self.gateways[name].reasons())

    def holder(self, seconds=PATIENCE):
        """The gateway that says that it forwards; None if there is not just one."""
        found = []

        def one():
            found[:] = [name for name in GATEWAYS if self.gateways[name].daemon.poll() is None
                        and any(port.get("forwardingVids") for port in self.gateways[name].read("ports")["ports"])]
            return len(found) == 1
        return found[0] if wait_until(one, seconds, 0.05) else None

    def foreign_endpoint(self):
        """The kernel's VXLAN device as one more end of the bridge; it floods to nobody."""
        leg = self.fabric.kernel_host("k-4", 4, capture=False, quiet=True)
        kernel = KernelBridge(leg, VNI)
        self.gateways[GATEWAYS[0]].apply(json.dumps(
            {"tunnels": [{"name": "k-4", "zone": "dc", "remote": leg.address(4), "bridges": ["web"]}]}))
        return kernel

    # The streams.

    def control(self):
        """The same streams over a piece of the segment alone, which shows what the instrument itself does."""
        places = {"server": Place(self.stations, "server", VID),
                  "control": Place(self.stations, "control", VID)}
        return Tally(self.lab, "control", {
            UP: Way((self.stations, "control"), VID, "server"),
            DOWN: Way((self.stations, "server"), VID, "control")}, places)

    def watch(self, per_second=PER_SECOND):
        """Starts the streams. What a gateway puts on the segment is looked at on the trunk's cable, too."""
        places = {"server": Place(self.stations, "server", VID)}
        places |= {f"guest of {name}": Place(self.stations, name) for name in self.gateways}
        places |= {f"trunk of {name}": Place(self.segment, name, VID) for name in GATEWAYS}
        machine = f"guest of {COMPUTE}"
        beside = tuple(f"guest of {name}" for name in GATEWAYS)
        trunks = tuple(f"trunk of {name}" for name in GATEWAYS)
        above, below = (self.stations, COMPUTE), (self.stations, "server")
        # What is for one station goes to all until that is known.
        self.streams = Tally(self.lab, "streams", {
            UP: Way(above, None, "server", (*beside, *trunks)),
            DOWN: Way(below, VID, machine, beside),
            UP_ONE: Way(above, None, "server", (*beside, *trunks), DOWN_ONE),
            DOWN_ONE: Way(below, VID, machine, beside, UP_ONE)}, places, per_second)

    def forwarder(self, seconds=PATIENCE):
        """The gateway from whose trunk the newest broadcast of the overlay came."""
        before = self.streams.mark()

        def newest():
            self.streams.mark()
            return {self.streams.newest(UP, f"trunk of {name}"): name for name in GATEWAYS}
        if not wait_until(lambda: max(newest()) > before, seconds):
            raise LabError("no gateway forwards")
        found = newest()
        return found[max(found)]

    # What goes wrong. Each begins it and returns what ends it.

    def cut(self, name):
        """Off the cluster's network, both ways."""
        self.management.cut(name)
        return lambda: self.management.heal(name)

    def drop_host_messages(self, name):
        """No heartbeats on its underlay, while its tunnels work."""
        tc = ("tc", "-n", self.fabric.space)
        run(*tc, "qdisc", "add", "dev", name, "clsact")
        for way in ("ingress", "egress"):
            run(*tc, "filter", "add", "dev", name, way, "bpf", "direct-action", "bytecode", _DROP_HOST_MESSAGES)
        return lambda: run(*tc, "qdisc", "del", "dev", name, "clsact")

    def partition(self, name, fault=cut):
        """A fault of its management network while the underlay is no second path, so that it loses its lease."""
        mend, heal = self.drop_host_messages(name), fault(self, name)
        return lambda: (heal(), mend())

    def mute(self, name):
        """Off the cluster's network: it hears and is not heard."""
        self.management.mute(name)
        return lambda: self.management.heal(name)

    def deafen(self, name):
        """Off the cluster's network: it is heard and does not hear."""
        self.management.deafen(name)
        return lambda: self.management.heal(name)

    def delay(self, name, seconds):
        """Late on the cluster's network, by so much each way."""
        self.management.delay(name, seconds)
        return lambda: self.management.heal(name)

    def kill(self, name):
        """SIGKILL, and a start."""
        member = self.member(name)
        member.kill()
        return self.witness.start if name == WITNESS else lambda: member.restart(seconds=60)

    def stop(self, name):
        """SIGTERM, and a start."""
        self.gateways[name].stop(30)
        return lambda: self.gateways[name].restart(seconds=60)

    def drain(self, name):
        """Hands over by a planned move; undone, it may forward again."""
        other = self.gateways[next(one for one in GATEWAYS if one != name)]
        other.cli("drain", name)
        return lambda: other.cli("undrain", name)

    def drain_late(self, name):
        """The same of a host whose worker gets a CPU only now and then, while the rest of it runs."""
        worker = self.gateways[name].worker()
        with running_ahead(), concurrent.futures.ThreadPoolExecutor(1) as beside:
            drain = beside.submit(self.drain, name)
            while not drain.done():
                with held_up(worker):
                    time.sleep(0.08)
                time.sleep(0.015)
        return drain.result()

    def pause(self, name, seconds):
        """Stands still for a time, and goes on as if nothing had been."""
        daemon = self.gateways[name].daemon
        daemon.send_signal(signal.SIGSTOP)
        try:
            time.sleep(seconds)
        finally:
            daemon.send_signal(signal.SIGCONT)
        return lambda: None

    def freeze(self, name):
        """SIGSTOP, and SIGCONT."""
        daemon = self.gateways[name].daemon
        daemon.send_signal(signal.SIGSTOP)
        return lambda: daemon.send_signal(signal.SIGCONT)

    def unplug(self, name):
        """Its trunks have no carrier."""
        def carrier(state):
            for switch in self.cables().values():
                run("ip", "-n", switch, "link", "set", name, state)
        carrier("down")
        return lambda: carrier("up")

    def blackhole(self, name):
        """Off the underlay behind its cable, which keeps its carrier: only BFD can tell."""
        run("ip", "-n", self.fabric.space, "link", "set", name, "nomaster")
        return lambda: run("ip", "-n", self.fabric.space, "link", "set", name, "master", "segment")

    def isolate(self, name):
        """Off the underlay: no tunnel, while cluster and trunk are as before."""
        self.fabric.set_link(name, up=False)
        return lambda: self.fabric.set_link(name, up=True)
