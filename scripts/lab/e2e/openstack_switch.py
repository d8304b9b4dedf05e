"""Baremetal ports with networking-generic-switch: no switch port moves to a VLAN that Sluice has not linked to its network.

The switch is that project's own stand-in, which logs the commands that it gets.
"""

import re

from ..netns import PATIENCE, wait_until
from ..report import Report
from .openstack_cloud import SOAK, Cloud, block
from .pair import GATEWAYS

PART = SOAK
# The pool has one VLAN, so that the next network gets the VLAN that the last one has released.
VID = 200
PROVIDER_VID = 3000
_CONFIGURATION = f"""
[DEFAULT]
service_plugins = ovn-router,segments,l2gw,trunk
[ml2]
type_drivers = geneve,vxlan,vlan,flat
[ml2_type_vlan]
network_vlan_ranges = rack1:{VID}:{VID}
[genericswitch:tor]
device_type = netmiko_fake
# A model with EVPN. No command may reach it, so nothing listens.
[genericswitch:leaf]
device_type = netmiko_arista_eos
ip = 127.0.0.1
ngs_manage_vlans = false
"""


def run(report: Report) -> None:
    report.title("OpenStack: a switch driver")
    with Cloud(report) as cloud:
        neutron = cloud.boot(further=block("ini", "genericswitch") + _CONFIGURATION)
        (neutron.folder / "policy.yaml").write_text(block("yml"))
        red, blue = (neutron.create("network", name=name)["id"] for name in ("red", "blue"))
        provider = neutron.create("network", **{"provider:network_type": "vlan", "provider:physical_network": "rack1",
                                                "provider:segmentation_id": PROVIDER_VID})["id"]
        _vxlan(report, cloud)
        _refusals(report, cloud, red)
        _, port = _bind(cloud, red, "first")
        _check_active(report, cloud, port, "first")
        _subports(report, cloud, port, blue, provider)
        _outage(report, cloud, port, blue, provider)
        said = "".join(gateway.cli("cluster", "credentials").stdout for gateway in cloud.gateways.values())
        report.check("the gateways watch the expiry of the driver's certificate", "neutron" in said, said)
        cloud.check_logs()


def _bind(cloud: Cloud, network: str, switch_port: str, switch: str = "tor", physical: str | None = "rack1",
          port: dict | None = None) -> tuple[int, dict]:
    """Binds a new port, or `port`, as Ironic does. Returns the HTTP status, and the port with any `error`."""
    neutron = cloud.neutron
    path = f"ports/{(port or neutron.create('port', network_id=network))['id']}"
    profile = {"physical_network": physical, "local_link_information": [{"switch_info": switch, "port_id": switch_port}]}
    status, answer = neutron.request("PUT", path, {"port": {
        "binding:vnic_type": "baremetal", "binding:host_id": switch_port, "binding:profile": profile}})
    return status, neutron.call("GET", path) | {"error": str(answer.get("NeutronError"))}


def _vlans(cloud: Cloud, switch_port: str) -> set[int]:
    """Every VLAN that the switch was ever told to put on a port."""
    commands = rf"plug port {switch_port} to network (\d+)|add network (\d+) to trunk {switch_port}\b"
    return {int(access or tagged) for access, tagged in re.findall(commands, cloud.neutron.log("pyuwsgi", 1_000_000))}


def _check_active(report: Report, cloud: Cloud, port: dict, switch_port: str) -> None:
    is_active = wait_until(lambda: cloud.neutron.call("GET", f"ports/{port['id']}")["status"] == "ACTIVE", 2 * PATIENCE, 1)
    found = (_vlans(cloud, switch_port), cloud.links())
    report.check(f"switch port {switch_port} moves to the VLAN of its network, and the port becomes ACTIVE",
                 is_active and found == ({VID}, {VID: port["network_id"]}), (found, port))


def _check_closed(report: Report, cloud: Cloud, when: str, answer: tuple[int, dict], expected: int) -> None:
    status, port = answer
    found = (status, port["status"], _vlans(cloud, port["binding:host_id"]))
    report.check(f"{when}: the port stays unbound and DOWN, and the switch is untouched",
                 found == (expected, "DOWN", set()) and port["binding:vif_type"] != "other", (found, port))


def _vxlan(report: Report, cloud: Cloud) -> None:
    neutron = cloud.neutron
    network = neutron.create("network", **{"provider:network_type": "vxlan", "provider:segmentation_id": 2000})["id"]
    status, port = _bind(cloud, network, "evpn", switch="leaf")
    _check_closed(report, cloud, "the switch driver would set up EVPN", (status, port), 409)
    report.check("the refusal names switch and remedy", re.search("switch leaf.*type geneve", port["error"]), port["error"])
    _check_active(report, cloud, _bind(cloud, network, "no-evpn", port=port)[1], "no-evpn")
    neutron.call("DELETE", f"ports/{port['id']}")
    neutron.call("DELETE", f"networks/{network}")
    report.check("the link goes with its network", wait_until(lambda: not cloud.links(), 2 * PATIENCE, 1))


def _refusals(report: Report, cloud: Cloud, network: str) -> None:
    gateway = cloud.gateways[GATEWAYS[0]]
    _check_closed(report, cloud, "the switch driver declines", _bind(cloud, network, "lost", switch="unknown"), 200)
    _check_closed(report, cloud, "no physical network is named", _bind(cloud, network, "vague", physical=None), 409)
    gateway.cli("create", "vlans", f"gw/{VID}")
    _check_closed(report, cloud, "a person has linked the VLAN", _bind(cloud, network, "taken"), 409)
    gateway.cli("delete", f"vlanLinks/gw/{VID}")


def _subports(report: Report, cloud: Cloud, parent: dict, overlay: str, provider: str) -> None:
    neutron = cloud.neutron

    def subports(network: str, vid: int) -> dict:
        port = neutron.create("port", network_id=network)
        return {"sub_ports": [{"port_id": port["id"], "segmentation_type": "vlan", "segmentation_id": vid}]}
    answers = [neutron.request("POST", "trunks", {"trunk": {"port_id": parent["id"], **subports(overlay, 150)}})]
    neutron.call("PUT", f"networks/{provider}", {"network": {"mtu": 1400}})
    trunk = neutron.create("trunk", port_id=parent["id"])["id"]
    answers += [neutron.request("PUT", f"trunks/{trunk}/add_subports", subports(network, vid))
                for network, vid in ((overlay, 150), (provider, 150), (provider, PROVIDER_VID))]
    report.check("a subport gets only the VLAN of its own VLAN network",
                 [(status, "Sluice" in str(body)) for status, body in answers] == [(409, True)] * 3 + [(200, False)]
                 and _vlans(cloud, "first") == {VID, PROVIDER_VID}, answers)
    neutron.call("DELETE", f"trunks/{trunk}")
    early = neutron.create("port", network_id=parent["network_id"])
    neutron.create("trunk", port_id=early["id"], **subports(overlay, 150))
    _check_closed(report, cloud, "the trunk was made first", _bind(cloud, early["network_id"], "early", port=early), 409)


def _outage(report: Report, cloud: Cloud, old: dict, network: str, provider: str) -> None:
    neutron = cloud.neutron
    cloud.management.cut("central")
    _, port = _bind(cloud, provider, "plain")
    neutron.call("DELETE", f"ports/{port['id']}")
    report.check("while Sluice is unreachable, a port of a VLAN network comes and goes without asking it",
                 (port["status"], _vlans(cloud, "plain")) == ("ACTIVE", {PROVIDER_VID})
                 and "no member of Sluice" not in neutron.log("pyuwsgi", 1_000_000), port)
    neutron.call("DELETE", f"ports/{old['id']}")
    report.check("a released VLAN stays linked to its network", cloud.links() == {VID: old["network_id"]}, cloud.links())
    status, port = _bind(cloud, network, "next")
    _check_closed(report, cloud, "another network gets that VLAN", (status, port), 503)
    report.check("that request has not waited for the whole timeout", re.search("not tried|in 3 s", port["error"]), port["error"])
    cloud.management.heal("central")
    report.check("the old link goes when Sluice is back", wait_until(lambda: not cloud.links(), 4 * PATIENCE, 1))
    wait_until(lambda: _bind(cloud, network, "next", port=port)[0] == 200, 2 * PATIENCE, 1)
    _check_active(report, cloud, port, "next")
