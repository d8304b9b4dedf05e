"""The OpenStack guide with the stock client: a server gets an address, reaches a guest and the router, and outlives a gateway."""

import json
import re
import subprocess
from pathlib import Path

from ..expectations import equals, is_empty
from ..netns import PATIENCE, wait_until
from ..neutron import START_SECONDS
from ..report import Report
from .fabric_pair import STREAM_MACS
from .openstack_cloud import NETWORK_NODE, SOAK, Cloud, Machine, block
from .pair import GATEWAYS, VID
from .redundancy_lease import judge, play, whole

PART = SOAK
_ROUTER = "10.0.0.1"
_IP_AND_ICMP = 28


def run(report: Report) -> None:
    report.title("OpenStack: the guide")
    with Cloud(report) as cloud:
        neutron = cloud.boot()
        for name in (NETWORK_NODE, "hv-1"):
            cloud.add_chassis(name)
        cloud.administrator("As an administrator")
        network = neutron.find("network", "web")
        cloud.wait_ready(VID)
        _pinned(report, cloud, network["id"])
        guest = cloud.guest(neutron.create("port", name="vm", network_id=network["id"]), "hv-1")
        server = _dhcp(report, cloud, network["mtu"])
        _reach(report, cloud, server, guest, network["mtu"])
        _failover(report, cloud, network["id"])
        report.check("the server still reaches the guest and the router",
                     server.reaches(guest.address) and server.reaches(_ROUTER))
        _refusals(report, cloud, network["id"])
        (connection,) = neutron.call("GET", "l2-gateway-connections")
        neutron.run("openstack", "l2gw", "connection", "delete", connection["id"], seconds=START_SECONDS)
        report.check("the connection is deleted: its link, bridge and ports in OVN are gone",
                     not cloud.links() and network["id"] not in json.dumps(cloud.objects("bridges"))
                     and "vtep" not in cloud.central.nbctl("show"), cloud.objects("bridges"))
        report.eventually("and the server is cut off", lambda: server.ping(guest.address), is_empty)
        cloud.check_logs()


def _pinned(report: Report, cloud: Cloud, network: str) -> None:
    def vnis() -> list[str]:
        (bridge,) = (one for one in cloud.objects("bridges") if one["name"] == f"bridges/{network}")
        pin = cloud.central.nbctl("--if-exists", "get", "logical_switch", f"neutron-{network}", "other_config:requested-tnl-key")
        return [str(bridge["bridge"].get("vni")), pin.strip('"\n')]
    key = str(cloud.central.vni(f"neutron-{network}"))
    report.eventually("the VNI is pinned on both sides to OVN's key", vnis, equals([key, key]))


def _dhcp(report: Report, cloud: Cloud, mtu: int) -> Machine:
    cloud.administrator("A port for the DHCP server")
    guest = cloud.guest(cloud.neutron.find("port", "dhcp"), "hv-1")
    # As root, dnsmasq would change to a user who cannot write to the lab's folder.
    command = block("sh", "In its guest").replace("dnsmasq", "exec dnsmasq --no-daemon")
    cloud.lab.spawn(guest.space, "sh", "-c", command.replace("/var/lib/misc", cloud.lab.folder), stderr=subprocess.DEVNULL)
    server = cloud.server(VID)
    script = Path(cloud.lab.path("udhcpc.sh"))
    script.write_text("#!/bin/sh\necho ip=$ip router=$router mtu=$mtu\n")
    script.chmod(0o700)
    said = cloud.lab.execute(server.space, "udhcpc", "-i", "eth0", "-f", "-q", "-n", "-t", 40, "-T", 1, "-O", "mtu",
                             "-s", script, check=False)
    lease = re.search(r"ip=(\S+) router=(\S+) mtu=(\d+)", said.stdout)
    report.check("a server on the VLAN gets an address, the router and the network's MTU by DHCP",
                 lease and lease.groups()[1:] == (_ROUTER, str(mtu)), said.stdout + said.stderr)
    server.configure(lease[1] if lease else "10.0.0.128", mtu)
    return server


def _reach(report: Report, cloud: Cloud, server: Machine, guest: Machine, mtu: int) -> None:
    report.check("a guest reaches the server", guest.reaches(server.address))
    report.check("the default security group keeps the server out", not server.ping(guest.address))
    cloud.administrator("To admit the servers")
    report.check("with the rule, the server reaches the guest", server.reaches(guest.address))
    report.check("also with packets of the network's MTU", server.reaches(guest.address, "-M", "do", "-s", mtu - _IP_AND_ICMP))
    cloud.administrator("To reach the router")
    report.check("the server reaches the router", server.reaches(_ROUTER))


def _failover(report: Report, cloud: Cloud, network: str) -> None:
    # Port security would drop the streams, which are not IP.
    port = cloud.neutron.create("port", network_id=network, mac_address=STREAM_MACS[1], port_security_enabled=False)
    cloud.chassis[NETWORK_NODE].plug(port["id"])
    cloud.watch()
    report.check("numbered frames pass both ways", cloud.settle())
    wait_until(cloud.is_redundant, PATIENCE, 0.2)
    name = cloud.forwarder()
    judge(report, f"{name}, which forwards: kill -9 and a start", play(cloud, lambda: cloud.kill(name)))
    cloud.streams.stop()
    whole(report, cloud.streams)


def _refusals(report: Report, cloud: Cloud, web: str) -> None:
    neutron = cloud.neutron
    (rack,) = (gateway["id"] for gateway in neutron.call("GET", "l2-gateways"))
    other = neutron.create("network", name="other")["id"]
    flat = neutron.create("network", **{"provider:network_type": "flat", "provider:physical_network": "rack1"})["id"]
    devices = [{"device_name": "sluice", "interfaces": [{"name": "missing"}]}]
    unknown = cloud.l2_gateway("missing")
    cloud.gateways[GATEWAYS[0]].apply("{bridges: [{name: mine}], vlanLinks: [{gatewayBridge: gw, vid: 150, bridge: mine}]}")
    before = cloud.objects("vlanLinks")
    for what, (status, answer), wanted, words in (
            ("another network's VLAN", neutron.connect(rack, other, VID), 409, web),
            ("a person's VLAN", neutron.connect(rack, other, 150), 409, "mine"),
            ("a VID beyond the credential", neutron.connect(rack, other, 3000), 400, "3000"),
            ("an unknown gateway bridge", neutron.connect(unknown, other, 101), 400, "missing"),
            ("a flat network", neutron.connect(rack, flat, 101), 400, "loop"),
            ("deleting a connected network", neutron.request("DELETE", f"networks/{web}"), 409, "connections"),
            ("changing a connected gateway", neutron.request("PUT", f"l2-gateways/{rack}", {"l2_gateway": {"devices": devices}}),
             409, rack)):
        message = answer.get("NeutronError", {}).get("message", "") if answer else ""
        report.check(f"{what}: {wanted} {message}", status == wanted and words in message, (status, answer))
    report.check("the refusals have left nothing behind", len(neutron.call("GET", "l2-gateway-connections")) == 1
                 and [one["etag"] for one in cloud.objects("vlanLinks")] == [one["etag"] for one in before]
                 and other not in json.dumps(cloud.objects("bridges")))
