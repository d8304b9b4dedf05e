"""Neutron and the Raft leader die amid connections that come and go, while a person prunes and reloads."""

import contextlib
import json
import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from ..netns import PATIENCE, LabError, wait_until
from ..netns import run as execute
from ..neutron import START_SECONDS
from ..report import Report
from .openstack_cloud import SOAK, Cloud
from .pair import GATEWAYS
from .redundancy_lease import lead

PART = SOAK
_CONNECTIONS, _CLIENTS, _NETWORKS, _WORKERS = 200, 4, 8, 2
# The drivers ask the first gateway first. The person works on the other one, which never dies.
_FIRST, _PERSONS = GATEWAYS


def run(report: Report) -> None:
    report.title("OpenStack: Neutron and the leader die")
    with Cloud(report) as cloud:
        neutron = cloud.boot(_WORKERS)
        networks = [one["id"] for one in neutron.call("POST", "networks", {"networks": [{}] * _NETWORKS})]
        racks = [cloud.l2_gateway() for _ in range(_CLIENTS)]
        _races(report, cloud, racks, networks)
        for first_vid, what, fault in ((1000, "Neutron", _kill_neutron), (2000, "the leader", _kill_leader)):
            with _person(report, cloud):
                _churn(report, cloud, racks, networks, first_vid, fault)
            _check_equal(report, cloud, f"{what} was killed")
        _outage(report, cloud, networks)
        cloud.check_logs()


def _races(report: Report, cloud: Cloud, racks: list[str], networks: list[str]) -> None:
    outcomes = []
    with ThreadPoolExecutor(_CLIENTS) as pool:
        for vid, rack in enumerate(racks, start=100):
            answers = pool.map(cloud.neutron.connect, [rack] * _CLIENTS, networks, [vid] * _CLIENTS)
            outcomes.append(sorted(status for status, _ in answers))
    report.check("of the networks that ask for a VLAN at once, one gets it and the others get 409",
                 outcomes == [[201] + [409] * (_CLIENTS - 1)] * len(racks), outcomes)
    _check_equal(report, cloud, "after these races")


def _churn(report: Report, cloud: Cloud, racks: list[str], networks: list[str], first_vid: int,
           fault: Callable[[Cloud], None]) -> None:
    """Each client has an L2 gateway of its own, and all share the networks. The fault comes after a third of the work."""
    neutron, made, wrong, has_ended = cloud.neutron, [], [], threading.Event()

    def replace(rack: str, network: str, vid: int) -> bool:
        with contextlib.suppress(OSError):
            old = neutron.call("GET", f"l2-gateway-connections?l2_gateway_id={rack}&network_id={network}")
            answers = [neutron.request("DELETE", f"l2-gateway-connections/{one['id']}") for one in old]
            answers.append(neutron.connect(rack, network, vid))
            wrong.extend(answer for answer in answers if answer[0] >= 300)
            made.append(vid)
        return vid in made

    def client(number: int) -> None:
        choices = random.Random(first_vid + number)
        for vid in range(first_vid + number, first_vid + _CONNECTIONS, _CLIENTS):
            work = (racks[number], choices.choice(networks), vid)
            if not wait_until(lambda work=work: has_ended.is_set() or replace(*work), START_SECONDS, 1):
                raise LabError("Neutron does not come back")
    with ThreadPoolExecutor(_CLIENTS) as pool, contextlib.ExitStack() as stack:
        # An interrupted run must not wait for the rest of the work.
        stack.callback(has_ended.set)
        clients = [pool.submit(client, number) for number in range(_CLIENTS)]
        wait_until(lambda: len(made) >= _CONNECTIONS // 3 or any(one.done() for one in clients), START_SECONDS)
        fault(cloud)
        for one in clients:
            one.result()
    report.check(f"{len(made)} connections have replaced older ones, and no request was refused",
                 len(made) == _CONNECTIONS and not wrong, wrong)


def _kill_neutron(cloud: Cloud) -> None:
    """The kill may hit between two requests, so both sides are also made to differ by hand."""
    cloud.neutron.kill()
    gateway = cloud.gateways[_PERSONS]
    gateway.cli("delete", f"vlanLinks/gw/{min(cloud.links())}", "--owner", "neutron")
    gateway.apply("{bridges: [{name: stray}], vlanLinks: [{gatewayBridge: gw, vid: 999, bridge: stray}]}", "--owner", "neutron")
    cloud.central.nbctl("lsp-del", min(_vtep_ports(cloud)))
    cloud.neutron.start_api(_WORKERS)
    cloud.neutron.start_maintenance()


def _kill_leader(cloud: Cloud) -> None:
    if not lead(cloud, _FIRST):
        raise LabError(f"{_FIRST} does not become the leader")
    start = cloud.kill(_FIRST)
    wait_until(lambda: cloud.leader() not in (None, _FIRST), PATIENCE, 0.5)
    time.sleep(3)
    start()


@contextlib.contextmanager
def _person(report: Report, cloud: Cloud) -> Iterator[None]:
    """Keeps adding a bridge, and removing it by a prune or a reload of a file that lacks Neutron's objects."""
    gateway, has_ended = cloud.gateways[_PERSONS], threading.Event()
    site = json.loads(cloud.document()) | ({"failover": cloud.TIMERS} if cloud.TIMERS else {})
    site["bridges"].append({"name": "mine"})
    site["vlanLinks"].append({"gatewayBridge": "gw", "vid": 500, "bridge": "mine"})
    document = json.dumps(site)
    gateway.apply(document)

    def objects() -> dict[str, str]:
        kinds = ("hosts", "tunnelZones", "gatewayBridges", "trunks", "accessPorts", "bridges", "vlanLinks")
        return {one["name"]: one["etag"] for kind in kinds for one in cloud.objects(kind, _PERSONS)
                if not one.get("owner") and one["name"] != "bridges/scratch"}

    def reload() -> str:
        draft = Path(gateway.path("draft.yaml"))
        draft.write_text(document)
        draft.replace(gateway.site_file)
        return execute("curl", "-sS", "--unix-socket", gateway.socket, "-d", "{}", "http://localhost/v1:reload").stdout

    def prune() -> str:
        return gateway.cli("apply", "-f", "-", "--prune", "-o", "json", text=document, check=False).stdout

    def work() -> list[tuple[str, str]]:
        removed = []
        while not has_ended.is_set():
            for remove in (reload, prune):
                gateway.apply("bridges: [{name: scratch}]", check=False)
                removed += [(remove.__name__, one["object"]) for one in json.loads(remove() or "{}").get("differences", [])]
                has_ended.wait(1)
        return removed
    before = objects()
    with ThreadPoolExecutor(1) as pool:
        person = pool.submit(work)
        try:
            yield
        finally:
            has_ended.set()
    report.check(f"the person's {len(person.result())} prunes and reloads have removed only the person's bridge",
                 set(person.result()) == {("prune", "bridges/scratch"), ("reload", "bridges/scratch")}, set(person.result()))
    report.check("the person's other objects are untouched", objects() == before, (before, objects()))


def _outage(report: Report, cloud: Cloud, networks: list[str]) -> None:
    neutron, rack = cloud.neutron, cloud.l2_gateway()
    doomed = neutron.call("GET", "l2-gateway-connections")[0]
    # The gateways lose OVN's southbound database too, which this test does not need.
    cloud.management.cut("central")
    with ThreadPoolExecutor(2) as pool:
        creation = pool.submit(neutron.connect, rack, networks[0], 600)
        deletion = pool.submit(neutron.request, "DELETE", f"l2-gateway-connections/{doomed['id']}")
    report.check("while Sluice is unreachable, a creation gets 503 and a deletion succeeds",
                 (creation.result()[0], deletion.result()[0]) == (503, 204), (creation.result(), deletion.result()))
    cloud.management.heal("central")
    _check_equal(report, cloud, "Sluice is back")


def _vtep_ports(cloud: Cloud) -> set[str]:
    return set(cloud.central.run("ovn-nbctl", "--bare", "--columns=name", "find", "logical_switch_port", "type=vtep").split())


def _check_equal(report: Report, cloud: Cloud, when: str) -> None:
    links = {int(one["segmentation_id"]): one["network_id"] for one in cloud.neutron.call("GET", "l2-gateway-connections")}
    networks = set(links.values())
    wanted = (links, {f"bridges/{one}": cloud.central.vni(f"neutron-{one}") for one in networks},
              {f"sluice-{one}-{gateway}" for one in networks for gateway in GATEWAYS})

    def found() -> tuple:
        bridges = {one["name"]: one["bridge"].get("vni") for one in cloud.objects("bridges") if one.get("owner") == "neutron"}
        return cloud.links(), bridges, _vtep_ports(cloud)
    report.check(f"{when}: Sluice and OVN have exactly Neutron's {len(links)} connections",
                 links and wait_until(lambda: found() == wanted, 4 * PATIENCE, 1), f"{wanted}\n{found()}")
