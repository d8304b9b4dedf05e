"""Three gateways that form a cluster over a management network, each with one guest, joined by a
fabric; and a witness if a test wants one."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

from .. import timers
from ..capture import Port
from ..fabric import Fabric
from ..gateway import Gateway, object_name
from ..management import API, Management
from ..netns import PATIENCE, Lab, LabError, wait_until
from ..witness import Witness

NAMES = ("gw-a", "gw-b", "gw-c")
WITNESS = "w-1"
VNI = 5001
FABRIC_MTU = 1600
# Outlasts a stall. A tunnel that goes down drops frames, and the MACs behind it are flushed.
SLOW_BFD = "{interval: 1s, multiplier: 5}"


def site(fabric, bfd=None):
    """The site of the trio: one bridge over all three, a guest on each, a trunk on the first."""
    hosts = "\n".join("  - " + json.dumps(fabric.legs[name].host()) for name in NAMES)
    ports = "\n".join(f"  - {{name: p-{name}, bridge: web, host: {name}, interface: guest}}"
                      for name in NAMES)
    liveness = f", bfd: {bfd}" if bfd else ""
    failover = f"failover: {json.dumps(timers.FAILOVER)}\n" if timers.FAILOVER else ""
    return (f"{failover}hosts:\n{hosts}\n"
            "tunnelZones:\n"
            f"  - {{name: dc, kind: vxlan{liveness}, hosts: [{', '.join(NAMES)}]}}\n"
            f"bridges:\n  - {{name: web, vni: {VNI}}}\n"
            f"accessPorts:\n{ports}\n"
            "gatewayBridges: [{name: gw}]\n"
            "trunks: [{name: t1, gatewayBridge: gw, host: gw-a, interface: trunk}]\n")


class Trio:
    """The three hosts; a context manager. `formed` has them join, and applies the site."""

    def __init__(self, report, formed=True, bfd=None):
        self.report = report
        self.lab = Lab()
        self.lab.__enter__()
        try:
            self.management = Management(self.lab)
            self.fabric = Fabric(self.lab, routed=False, mtu=FABRIC_MTU)
            self.peers = self.lab.quiet_namespace("peers")
            self.gateways, self.guests, self.spaces = {}, {}, {}
            for number, name in enumerate(NAMES, start=1):
                self._host(name, number)
            self.site = site(self.fabric, bfd)
            self.witness = None
            self.start()
            if formed:
                self.form()
        except BaseException:
            self.lab.close()
            raise

    def _host(self, name, number):
        space = self.spaces[name] = self.lab.quiet_namespace(name)
        self.fabric.attach(name, number, space)
        address = self.management.attach(name, number, space)
        interfaces = {"up0": {"kind": "af_packet", "mtu": FABRIC_MTU}, "guest": {"kind": "af_packet"}}
        self.lab.veth((space, "guest"), (self.peers, name))
        if name == NAMES[0]:
            interfaces["trunk"] = {"kind": "af_packet"}
            self.lab.veth((space, "trunk"), (self.peers, "trunk"))
        port = self.guests[name] = Port(self.peers, name, self.lab.path(f"{name}.pcap"))
        self.lab.on_close(port.close)
        self.gateways[name] = Gateway(self.lab, space, interfaces, name, number - 1, address)

    def __enter__(self):
        return self

    def __exit__(self, kind, error, trace):
        if error is not None and not isinstance(error, SystemExit):
            for name, gateway in self.gateways.items():
                self.report.block(f"{name}: the end of its log\n{gateway.log(8)}")
        self.lab.close()

    def __iter__(self):
        return iter(self.gateways.values())

    def each(self, work):
        """{name: result} of some work on every gateway at the same time."""
        with ThreadPoolExecutor(len(self.gateways)) as pool:
            return dict(zip(self.gateways, pool.map(work, self.gateways.values())))

    def start(self):
        """Starts every daemon without a site."""
        for gateway in self:
            gateway.start(None, ready=False)
        self.each(lambda gateway: gateway.wait_ready(60))

    def token(self, role="gateway"):
        """A token for one host to join."""
        return self.any().token(role)

    def any(self):
        """A gateway that runs and knows a leader."""
        found = []

        def there():
            found[:] = [gateway for gateway in self if gateway.daemon.poll() is None
                        and gateway.cluster().get("leader")]
            return bool(found)
        if not wait_until(there, 60, 0.1):
            raise LabError("no gateway knows a leader")
        return found[0]

    def join(self, name, *options, check=True):
        """Makes a gateway join; the finished command."""
        return self.gateways[name].cli("cluster", "join", "-", *options, "--timeout", "60s",
                                       text=self.token(), check=check, timeout=90)

    def form(self):
        """All three join, and run the site."""
        first = self.gateways[NAMES[0]]
        first.cli("cluster", "init")
        for name in NAMES[1:]:
            self.join(name)
        if not first.wait_voters(*NAMES, seconds=60):
            raise LabError(f"the three do not vote: {first.cluster()}")
        first.apply(self.site)
        self.settle()

    def settle(self):
        """Waits until every gateway runs the site, and its ports forward."""
        done = self.any().wait_programmed(60)
        if done.returncode != 0:
            raise LabError(f"not programmed: {done.stderr}")
        if not all(self.each(self.wait_guest_port).values()):
            raise LabError("a port does not forward")
        for name, gateway in self.gateways.items():
            gateway.wait_peers(*(other for other in NAMES if other != name), seconds=30)
            if not gateway.wait_api(30):
                raise LabError(f"{name} does not serve the API to remote clients")

    def wait_guest_port(self, gateway):
        """Waits until the port of a gateway's guest forwards."""
        def forwards():
            return any(object_name(port["name"]) == f"p-{gateway.name}" and port.get("state") == "STATE_FORWARDING"
                       for port in gateway.read("ports").get("ports", []))
        return wait_until(forwards, PATIENCE, 0.05)

    def leader(self):
        """The gateway that leads."""
        name = None
        while not name:  # an election may begin between the two reads
            name = self.any().cluster().get("leader")
        return self.gateways[name]

    def add_witness(self, number=9):
        """Starts a witness and makes it join; the command that it was joined with."""
        self.witness = Witness(self.lab, self.management, WITNESS, number)
        return self.witness.join(self.token("witness"))

    def endpoint(self, name):
        """Where a gateway serves the API to remote clients."""
        return f"{self.gateways[name].address}:{API}"

    def certificate(self, name, role):
        """(ca, cert, key): files for a client of the API."""
        folder = self.lab.path("clients")
        os.makedirs(folder, exist_ok=True)
        self.any().cli("cluster", "certificate", name, "--role", role, "--directory", folder,
                       timeout=90)
        return tuple(os.path.join(folder, file)
                     for file in ("ca.crt", f"{name}.crt", f"{name}.key"))

    def remote(self, name, *arguments, files=None, token_file=None, text=None):
        """`sluice` over TLS from the management network: with a certificate, or with a token."""
        options = ["--endpoints", f"https://{self.endpoint(name)}"]
        if files:
            options += ["--ca", files[0]]
        if files and not token_file:
            options += ["--cert", files[1], "--key", files[2]]
        if token_file:
            options += ["--token-file", token_file]
        return self.lab.execute(self.spaces[name], os.environ["SLUICE"], *options, *arguments,
                                check=False, input=text, timeout=90,
                                env={**os.environ, "NO_COLOR": "1"})

    def hashes_equal(self, seconds=30):
        """Waits until `sluice cluster hash` finds every member with the same state."""
        return wait_until(
            lambda: self.any().cli("cluster", "hash", check=False).returncode == 0, seconds, 0.2)

    def exchange(self, frame, source, *targets, seconds=PATIENCE):
        """Sends a frame at one guest; {name: copies} of it at each of the others."""
        marks = {name: port.recorder.mark() for name, port in self.guests.items()}
        self.guests[source].send(frame)

        def copies():
            return {name: sum(found.raw[:len(frame)] == frame for found
                              in port.recorder.since(marks[name]))
                    for name, port in self.guests.items() if name != source}
        wait_until(lambda: all(copies()[name] for name in targets), seconds)
        return copies()
