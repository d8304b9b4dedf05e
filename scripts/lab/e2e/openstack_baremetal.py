"""A server with a `baremetal` port: binding and unbinding, and fail-over while the server is quiet."""

import re

from ..expectations import is_empty
from ..netns import PATIENCE, wait_until
from ..report import Report
from .openstack_cloud import NETWORK_NODE, SOAK, Cloud, Machine, block
from .pair import GATEWAYS

PART = SOAK
_AGEING_SECONDS = 10
_BINDING = {"binding:vnic_type": "baremetal", "binding:host_id": "metal-2", "binding:profile": {"physical_network": "rack1"}}


def run(report: Report) -> None:
    report.title("OpenStack: baremetal ports")
    with Cloud(report) as cloud:
        neutron = cloud.boot()
        for name in (NETWORK_NODE, "hv-1"):
            cloud.add_chassis(name)
        network = neutron.create("network", name="web")
        neutron.create("subnet", network_id=network["id"], cidr="10.0.0.0/24", ip_version=4)
        guest = cloud.guest(neutron.create("port", name="vm", network_id=network["id"]), "hv-1")
        status, _ = neutron.request("POST", "ports", {"port": {"network_id": network["id"], **_BINDING}})
        report.check("the default policy keeps an administrator from setting a binding profile", status == 403, status)
        (neutron.folder / "policy.yaml").write_text(block("yml"))
        cloud.administrator("To bind a server")
        port = neutron.find("port", "metal")
        report.check("the port becomes ACTIVE", _becomes(cloud, port, "ACTIVE"), neutron.find("port", "metal"))
        ((vid, bridge),) = cloud.links().items()
        report.check(f"Neutron has chosen VLAN {vid} for the network", 200 <= vid <= 299 and bridge == network["id"], bridge)
        server = cloud.server(vid, port["mac_address"], quiet=True)
        server.configure(port["fixed_ips"][0]["ip_address"], network["mtu"])
        report.check("the server reaches a guest of its security group", server.reaches(guest.address))
        _quiet(report, cloud, network["id"], server, guest)
        _unbind(report, cloud, port, vid)
        _without_drivers(report, cloud)
        cloud.check_logs()


def _becomes(cloud: Cloud, port: dict, status: str) -> bool:
    return wait_until(lambda: cloud.neutron.call("GET", f"ports/{port['id']}")["status"] == status, 2 * PATIENCE, 1)


def _quiet(report: Report, cloud: Cloud, network: str, server: Machine, guest: Machine) -> None:
    """Neither end sends ARP, so the server speaks only when a ping reaches it."""
    for one, other in ((server, guest), (guest, server)):
        one.ip("neighbour", "replace", other.address, "lladdr", other.mac, "dev", "eth0", "nud", "permanent")
    misplaced = rf"{server.mac} -> \S+/{re.escape(cloud.hypervisors[NETWORK_NODE].v4)}\b"

    def is_misplaced() -> bool:
        # Once Neutron's maintenance has seen the VLAN, it drops a network node that lacks its physical network.
        cloud.central.nbctl("ha-chassis-group-add-chassis", f"neutron-{network}", NETWORK_NODE, "1")
        return all(re.search(misplaced, vtep.ctl("list-remote-macs", network)) for vtep in cloud.vteps.values())
    report.eventually("OVN tells both gateways that the server is behind the network node", is_misplaced)
    wait_until(cloud.is_redundant, PATIENCE, 0.2)
    old = cloud.holder()
    plug = cloud.unplug(old)
    report.eventually("the other gateway takes over", cloud.holder, lambda seen: seen not in (None, old))
    report.check("a guest reaches the quiet server after the takeover", guest.reaches(server.address))
    plug()
    cloud.gateways[old].cli("set", f"bridges/{network}", f"ageing={_AGEING_SECONDS}s", "--owner", "neutron")

    def is_known() -> bool:
        return any(entry["mac"] == server.mac for gateway in cloud.gateways.values() for entry in gateway.macs())
    report.eventually("the server's MAC ages", is_known, is_empty, seconds=_AGEING_SECONDS + PATIENCE)
    report.check("a guest still reaches it", guest.reaches(server.address))


def _unbind(report: Report, cloud: Cloud, first: dict, vid: int) -> None:
    neutron = cloud.neutron
    second = neutron.create("port", network_id=first["network_id"], **_BINDING)
    neutron.call("DELETE", f"ports/{first['id']}")
    report.check("the link stays while another port uses the VLAN", list(cloud.links()) == [vid], cloud.links())
    neutron.call("PUT", f"ports/{second['id']}", {"port": {"binding:host_id": ""}})
    report.check("it goes when the last port is unbound", not cloud.links(), cloud.links())
    plugs = [cloud.unplug(name) for name in GATEWAYS]
    neutron.call("PUT", f"ports/{second['id']}", {"port": {"binding:host_id": "metal-2"}})
    port = neutron.call("GET", f"ports/{second['id']}")
    report.check("a port that is bound while no trunk works is linked, and stays DOWN",
                 len(cloud.links()) == 1 and port["status"] == "DOWN", port)
    for plug in plugs:
        plug()
    report.check("it becomes ACTIVE when the trunks are back", _becomes(cloud, second, "ACTIVE"))
    neutron.call("DELETE", f"ports/{second['id']}")
    report.check("the link goes when the last port is deleted", not cloud.links(), cloud.links())


def _without_drivers(report: Report, cloud: Cloud) -> None:
    cloud.gateways[GATEWAYS[0]].apply("{bridges: [{name: db}], vlanLinks: [{gatewayBridge: gw, vid: 50, bridge: db}]}")
    cloud.administrator("Without the drivers")
    cloud.wait_ready(50)
