"""Prometheus scrapes two gateways and a witness, with the alert rules as they ship.

Real faults make the alerts fire, and the commands that each alert names have to find the cause.
"""

import contextlib
import http.client
import json
import os
import re
import shlex
import socket
import subprocess
import time
import types
import urllib.parse
from dataclasses import dataclass
from pathlib import Path

from .. import timers
from ..capture import Port
from ..expectations import contains, equals, is_empty
from ..fabric import Fabric
from ..foreign import OpenVswitch
from ..gateway import Gateway
from ..management import Management
from ..netns import PATIENCE, Lab, LabError, inside, run_ahead, wait_until
from ..netns import run as execute
from ..parts import Part, Tier
from ..report import Report
from ..wire import BROADCAST, Tag, ethernet
from ..witness import Witness

PART = Part(packages=("prometheus",), command="soak operate", tier=Tier.CI)
SHIPPED = Path(__file__).parents[3] / "packaging" / "monitoring"
A, B, WITNESS = "gw-a", "gw-b", "w-1"
METRICS, QUERIES = 7480, 9090
EXPERIMENT = 0x88B5
SERVER, VM, TWIN = "02:00:00:00:00:01", "02:00:00:00:00:02", "02:00:00:00:00:03"
OTHER_SWITCH = "02:00:00:00:0b:ad"
MEMBERS = ("eth1", "eth2", "eth3")
# The MTU of each interface. gw-a has VMs; gw-b has a LAG to a rack.
INTERFACES = {
    A: {"up0": 1600, "trunk": 1500, "vm1": 1500, "vm2": 1500, "vm3": 1400},
    B: {"up0": 1600, "trunk": 1500, "eth1": 1500, "eth2": 1500, "eth3": 1500, "jumbo": 9000},
}
# Only a NIC has a speed, and only a peer with several paths has series for them.
WITHOUT_SERIES = {"sluice_interface_speed_bytes", "sluice_tunnel_path_up", "sluice_tunnel_path_failures_total"}
# These need a control plane: see the parts evpn_alone and ovn_guide.
WITHOUT_SERIES |= {f"sluice_fabric_{name}" for name in
                   ("state", "bgp_sessions", "vteps", "remote_macs", "active_macs", "local_macs", "routes")}
# It takes millions of MACs to reach a limit of MAC sync.
WITHOUT_SERIES |= {"sluice_mac_sync_refused_total"}


@dataclass(frozen=True)
class Fault:
    """What is wrong, the alert that has to fire for a host, and what its commands have to print."""

    what: str
    alert: str
    host: str
    cause: tuple[str, ...]


FAULTS = (
    Fault("VLAN 300 is not linked", "SluiceVlanNotLinked", A,
          (r"vlan_unknown .*trunks/t-gw-a", r"(?i)vlan 300", "Link the VLAN")),
    Fault("two VMs share a MAC", "SluiceMacFlapping", A,
          (rf"{TWIN} is flapping between accessPorts/vm[12] and accessPorts/vm[12]",)),
    Fault("vm3 has an MTU of 1400", "SluiceMtuTooSmall", A, (r"mtu_exceeded .*accessPorts/vm3", "1514 bytes", r"vm3 .* 1400 ")),
    Fault("a port has jumbo frames and the underlay has not", "SluiceUnderlayMtuTooSmall", B, (r"needs an\s+MTU\s+of\s+9050",)),
    Fault("eth3 of the LAG ends on another switch", "SluiceLagMiswired", B,
          (rf"eth3: the link has a different partner .*{OTHER_SWITCH}",)),
)


def fetch(namespace: str, address: str, port: int, target: str) -> str:
    with inside(namespace), contextlib.closing(http.client.HTTPConnection(address, port, timeout=PATIENCE)) as connection:
        connection.request("GET", target)
        return connection.getresponse().read().decode()


class Prometheus:
    """The real server on the management network. It scrapes and evaluates every second."""

    def __init__(self, lab: Lab, management: Management) -> None:
        self.addresses = dict(management.addresses)
        self.space = lab.quiet_namespace("monitor")
        management.attach("monitor", 20, self.space)
        targets = [f"{address}:{METRICS}" for address in self.addresses.values()]
        configuration = Path(lab.path("prometheus.yml"))
        configuration.write_text(json.dumps({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str(SHIPPED / "alerts.yml")],
            "scrape_configs": [{"job_name": "sluice", "params": {"vlans": ["all"]}, "static_configs": [{"targets": targets}]}]}))
        self.started = time.time()
        self._stalls = timers.Stalls()
        with open(lab.path("prometheus.log"), "wb") as log:
            server = lab.spawn(self.space, "prometheus", f"--config.file={configuration}",
                               f"--storage.tsdb.path={lab.path('tsdb')}", f"--web.listen-address=127.0.0.1:{QUERIES}",
                               stdout=log, stderr=log)
        run_ahead(server.pid)  # a scrape has one second

    def wait_ready(self) -> None:
        def is_ready() -> bool:
            with contextlib.suppress(ConnectionError):
                return "is Ready" in fetch(self.space, "127.0.0.1", QUERIES, "/-/ready")
            return False
        if not wait_until(is_ready, PATIENCE, 0.2):
            raise LabError("Prometheus does not start")

    def ask(self, path: str, **parameters: object) -> dict:
        answer = json.loads(fetch(self.space, "127.0.0.1", QUERIES, f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}"))
        if answer["status"] != "success":
            raise LabError(f"Prometheus refuses {parameters}: {answer}")
        return answer["data"]

    def by_host(self, query: str) -> dict[str, float]:
        return {one["metric"]["host"]: float(one["value"][1]) for one in self.ask("query", query=query)["result"]}

    def ever(self, query: str) -> bool:
        """Whether the query has had a result since the start."""
        return bool(self.ask("query_range", query=query, start=self.started, end=time.time(), step=1)["result"])

    def firing(self) -> dict[tuple[str, str], dict[str, str]]:
        """The annotations by alert and host."""
        return {(alert["labels"]["alertname"], alert["labels"].get("host", "")): alert["annotations"]
                for alert in self.ask("alerts")["alerts"] if alert["state"] == "firing"}

    def unexplained(self, faults: tuple[Fault, ...] = ()) -> set[str]:
        """The alerts that fire without a fault of theirs. A stall of the machine or a member explains a fail-over."""
        explained = {fault.alert for fault in faults}
        stalled = f"sluice_heartbeat_gap_max_seconds >= {timers.LEASE_SECONDS / 2}"
        if self._stalls.seconds() >= timers.LEASE_SECONDS or self.ever(stalled):
            explained.add("SluiceFailover")
        return {alert for alert, _ in self.firing()} - explained

    def scrape(self, member: str) -> str:
        return fetch(self.space, self.addresses[member], METRICS, "/metrics?vlans=all")


class Site:
    """Two gateways with a trunk each into one segment, and a witness."""

    def __init__(self, lab: Lab) -> None:
        self.management = Management(lab)
        self.fabric = Fabric(lab, routed=False, mtu=INTERFACES[A]["up0"])
        self.ends, self.rack = lab.quiet_namespace("ends"), lab.quiet_namespace("rack")
        execute("ip", "-n", self.ends, "link", "add", "name", "lan", "up", "type", "bridge", "mcast_snooping", 0)
        self.gateways = {name: self._gateway(lab, name, number) for number, name in enumerate((A, B), start=1)}
        self.witness = Witness(lab, self.management, WITNESS, 9, options=("--metrics-listen", f"0.0.0.0:{METRICS}"))
        lab.veth((self.ends, "server"), (self.ends, "server-port"))
        for port in ("server-port", f"{A}-trunk", f"{B}-trunk"):
            execute("ip", "-n", self.ends, "link", "set", port, "master", "lan")
        self.server, self.vm1, self.vm2 = (Port(self.ends, device) for device in ("server", f"{A}-vm1", f"{A}-vm2"))
        for port in (self.server, self.vm1, self.vm2):
            lab.on_close(port.close)
        lab.veth((self.rack, "uplink"), (self.ends, "rack"))
        self.switch = OpenVswitch(lab, types.SimpleNamespace(name="rack", namespace=self.rack, device="uplink"))
        self.switch.vsctl("add-bond", "phy", "bond0", *(f"{B}-{member}" for member in MEMBERS), "lacp=active",
                          "other_config:lacp-time=fast")

    def _gateway(self, lab: Lab, name: str, number: int) -> Gateway:
        space = lab.quiet_namespace(name)
        self.fabric.attach(name, number, space, capture=False)
        address = self.management.attach(name, number, space)
        for interface, mtu in INTERFACES[name].items():
            if interface != "up0":
                far_end = self.rack if interface in MEMBERS else self.ends
                lab.veth((space, interface), (far_end, f"{name}-{interface}"), mtu)
        interfaces = {interface: {"kind": "af_packet", "mtu": mtu} for interface, mtu in INTERFACES[name].items()}
        gateway = Gateway(lab, space, interfaces, name, number - 1, address)
        gateway.write_node_file(interfaces, f'metrics.listen = "{address}:{METRICS}"')
        gateway.start(None, ready=False)
        return gateway

    def form(self) -> None:
        first, second = self.gateways.values()
        first.wait_ready(60)
        second.wait_ready(60)
        first.cli("cluster", "init")
        if timers.FAILOVER:
            first.apply(json.dumps({"failover": timers.FAILOVER}))
        first.cli("cluster", "token", "--api", "viewer", "--name", "dashboard")
        self.witness.join(first.token("witness"))
        second.cli("cluster", "join", "-", "--timeout", "60s", text=first.token(), timeout=90)
        if not first.wait_voters(A, B, WITNESS, seconds=60):
            raise LabError(f"the gateways and the witness do not vote: {first.cluster()}")
        first.apply(json.dumps({
            "hosts": [leg.host() for leg in self.fabric.legs.values()],
            "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": [A, B], "bfd": {"interval": "1s", "multiplier": 5}}],
            "bridges": [{"name": "web", "vni": 5001}],
            "gatewayBridges": [{"name": "gw"}, {"name": "rack"}],
            "lags": [{"name": "bond0", "members": [{"host": B, "interface": name} for name in MEMBERS]}],
            "trunks": [{"name": "t-rack", "gatewayBridge": "rack", "lag": "bond0"},
                       *({"name": f"t-{name}", "gatewayBridge": "gw", "host": name, "interface": "trunk"} for name in (A, B))],
            "vlanLinks": [{"gatewayBridge": "gw", "vid": 100, "bridge": "web"},
                          {"gatewayBridge": "rack", "vid": 200, "bridge": "web"}],
            "accessPorts": [{"name": name, "bridge": "web", "host": A, "interface": name} for name in ("vm1", "vm2", "vm3")]}))

    def make_faults(self) -> None:
        for _ in range(20):
            self.server.send(ethernet(BROADCAST, SERVER, EXPERIMENT, tags=[Tag(300)]))
            self.vm1.send(ethernet(BROADCAST, VM, EXPERIMENT, bytes(1500)))
        self.switch.vsctl("del-bond-iface", f"{B}-eth3")
        self.switch.vsctl(
            "add-br", "other", "--", "set", "bridge", "other", "datapath_type=netdev",
            f"other_config:hwaddr={OTHER_SWITCH}", "--", "add-port", "other", f"{B}-eth3", "lacp=active",
            "other_config:lacp-time=fast")
        storage = {"name": "storage", "bridge": "web", "host": B, "interface": "jumbo"}
        self.gateways[B].apply(json.dumps({"accessPorts": [storage]}))

    def flap(self) -> None:
        for vm in (self.vm1, self.vm2) * 12:
            vm.send(ethernet(VM, TWIN, EXPERIMENT))
            time.sleep(0.01)


def run(report: Report) -> None:
    report.title("Metrics and alerts, judged by Prometheus")
    for command in (("check", "rules", "--lint-fatal", "alerts.yml"), ("test", "rules", "alerts.test.yml")):
        done = execute("promtool", *command, cwd=SHIPPED, check=False)
        report.check(f"promtool {' '.join(command)}", done.returncode == 0, done.stdout + done.stderr)
    with Lab() as lab:
        site = Site(lab)
        prometheus = Prometheus(lab, site.management)
        site.form()
        prometheus.wait_ready()
        _healthy(report, prometheus)
        _faults(report, site, prometheus)
        families = _promtool_checks_metrics(report, prometheus)
        _failover(report, site, prometheus)
        _everything_has_data(report, prometheus, families)


def _holds(report: Report, prometheus: Prometheus, claim: str, query: str, expected: dict[str, float]) -> None:
    report.eventually(claim, lambda: prometheus.by_host(query), equals(expected))


def _healthy(report: Report, prometheus: Prometheus) -> None:
    _holds(report, prometheus, "both gateways and the witness are scraped, and each reaches three voters",
           "sluice_cluster_voters_reachable", {A: 3, B: 3, WITNESS: 3})
    _holds(report, prometheus, "each watches the expiry of a new API token, and none warns",
           'sluice_token_expiring{token="dashboard"}', {A: 0, B: 0, WITNESS: 0})
    _holds(report, prometheus, "the tunnels are up", "sluice_tunnel_up", {A: 1, B: 1})
    _holds(report, prometheus, "all members of the LAG are in use", "sluice_lag_members_active", {B: 3})
    _holds(report, prometheus, "both gateways have timed their compiles and their programming",
           "sgn(sluice_compile_duration_seconds_sum * sluice_programming_duration_seconds_sum)", {A: 1, B: 1})
    _holds(report, prometheus, "no gateway has a warning or an error",
           'sum by (host) (sluice_conditions{severity!="info"})', {A: 0, B: 0})
    # Alerts lag behind the series by an evaluation.
    report.eventually("and no alert fires", prometheus.unexplained, is_empty, explain=prometheus.firing)


def _faults(report: Report, site: Site, prometheus: Prometheus) -> None:
    # A scrape that takes over a second fails. That ends the alerts of its host, and their `for` begins again.
    fired: dict[tuple[str, str], dict[str, str]] = {}

    def all_have_fired() -> bool:
        site.flap()
        fired.update(prometheus.firing())
        return {(fault.alert, fault.host) for fault in FAULTS} <= fired.keys()
    site.make_faults()
    _silent_clients(report, site, prometheus)
    wait_until(all_have_fired, 8 * PATIENCE, 0.2)
    for fault in FAULTS:
        annotations = fired.get((fault.alert, fault.host))
        if report.check(f"{fault.what}: {fault.alert} fires for {fault.host}", annotations is not None, list(fired)):
            _diagnose(report, site, fault, annotations)
    # A stall raises SluiceWorkerStalled until the next scrape.
    report.eventually("no other alert fires",
                      lambda: prometheus.unexplained(FAULTS), is_empty, explain=prometheus.firing)


def _silent_clients(report: Report, site: Site, prometheus: Prometheus) -> None:
    with contextlib.ExitStack() as held:
        with inside(prometheus.space):
            for _ in range(40):
                held.enter_context(socket.create_connection((site.witness.address, METRICS), PATIENCE))
        report.check("clients that take every connection and say nothing only delay a scrape",
                     "sluice_build_info" in prometheus.scrape(WITNESS))


def _diagnose(report: Report, site: Site, fault: Fault, annotations: dict[str, str]) -> None:
    """Does what the alert says, on the witness, where no fault is."""
    commands, printed = annotations["commands"].splitlines(), ""
    report.block(annotations["summary"])
    ran: dict[str, subprocess.CompletedProcess[str]] = {}

    def names_cause() -> bool:
        nonlocal printed
        printed = ""
        ran.clear()
        site.flap()
        for command in commands:
            # The operator copies the MAC from the previous command's output.
            flapping = re.search(r"(\S+) is flapping", printed)
            _, *words = (flapping[1] if word == "MAC" and flapping else word for word in shlex.split(command))
            done = execute(os.environ["SLUICE"], "--endpoints", f"unix:{site.witness.socket}", *words, check=False)
            printed += done.stdout
            ran[" ".join(words)] = done
        return all(re.search(pattern, printed) for pattern in fault.cause)
    # A stall can expire the LACP partner for a moment, and a MAC stays pinned for only 30 s.
    wait_until(names_cause, PATIENCE, 0.5)
    for typed, done in ran.items():
        report.check(f"sluice {typed}", done.returncode in (0, 12) and bool(done.stdout), done.stderr)
    missing = [pattern for pattern in fault.cause if not re.search(pattern, printed)]
    report.check(f"these {len(commands)} commands name the cause", len(commands) <= 3 and not missing, f"{missing}\n{printed}")


def _promtool_checks_metrics(report: Report, prometheus: Prometheus) -> set[str]:
    """Returns the names of all families."""
    text = ""
    for member in (A, B, WITNESS):
        scraped = prometheus.scrape(member)
        done = execute("promtool", "check", "metrics", input=scraped, check=False)
        report.check(f"promtool check metrics, of {member}", done.returncode == 0, done.stdout + done.stderr)
        series = [line.rpartition(" ")[0] for line in scraped.splitlines() if not line.startswith("#")]
        report.check(f"its {len(series)} series are distinct", len(series) == len(set(series)) > 0)
        text += scraped
    report.check("no label holds a MAC", not re.search(r"(?:[0-9a-f]{2}:){5}", text))
    return set(re.findall(r"(?m)^# TYPE (\S+)", text))


def _failover(report: Report, site: Site, prometheus: Prometheus) -> None:
    forwards = 'sluice_vlan_forwarding{vlan="100"} == 1'
    failovers = 'sluice_failover_duration_seconds_bucket{cause="failure", le="+Inf"}'
    before: dict[str, float] = {}

    def has_forwarder() -> bool:
        nonlocal before
        before = prometheus.by_host(forwards)
        return len(before) == 1
    is_forwarded = wait_until(has_forwarder, PATIENCE, 0.2)
    if not report.check("one gateway forwards VLAN 100", is_forwarded, before):
        return
    [failed], [survivor] = before, {A, B} - before.keys()
    earlier = prometheus.by_host(f"last_over_time({failovers}[5m])").get(survivor, 0)
    site.gateways[failed].kill()
    _holds(report, prometheus, f"{failed} is killed, and {survivor} forwards it", forwards, {survivor: 1})
    _holds(report, prometheus, "the histogram has that fail-over", failovers, {survivor: earlier + 1})
    report.eventually("SluiceFailover fires", prometheus.firing, contains(("SluiceFailover", survivor)))
    _holds(report, prometheus, "the witness and the other gateway miss it, and keep their quorum",
           f'sluice_cluster_has_quorum and on (host) sluice_cluster_member_reachable{{member="{failed}"}} == 0',
           {survivor: 1, WITNESS: 1})


def _everything_has_data(report: Report, prometheus: Prometheus, families: set[str]) -> None:
    empty = [name for name in families - WITHOUT_SERIES if not prometheus.ever(f"{name} or {name}_count")]
    report.check(f"Prometheus has series of {len(families - WITHOUT_SERIES)} families", len(families) > 50 and not empty, empty)
    rules = [rule for group in prometheus.ask("rules")["groups"] for rule in group["rules"]]
    broken = [(rule["name"], rule.get("lastError")) for rule in rules if rule["health"] != "ok"]
    report.check(f"it evaluates all {len(rules)} rules", bool(rules) and not broken, broken)
    panels = json.loads((SHIPPED / "dashboard.json").read_text())["panels"]
    queries = [target["expr"] for panel in panels for target in panel.get("targets", [])]
    empty = [query for query in queries
             if not prometheus.ever(re.sub(r"\$host|\$port", ".*", query).replace("$__rate_interval", "10s"))]
    report.check(f"each of the dashboard's {len(queries)} queries has data", bool(queries) and not empty, "\n".join(empty))
