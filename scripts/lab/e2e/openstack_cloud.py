"""The pair of gateways under a real Neutron, set up by the blocks of the OpenStack guide."""

import os
import shlex
from pathlib import Path
from typing import Any

from ..fabric import device_mac
from ..foreign import OpenVswitch
from ..management import NETWORK
from ..netns import PATIENCE, run, wait_until
from ..neutron import NEUTRON_PACKAGES, START_SECONDS, Neutron
from ..ovn import Central, Hypervisor
from ..parts import Part, Tier, Weight
from ..report import Report
from . import ovn_pair
from .fabric_pair import FabricPair, guide_blocks
from .ovn_pair import OvnPair, Vtep
from .pair import GATEWAYS

SOAK = Part(weight=Weight.HEAVY, packages=(*NEUTRON_PACKAGES, "dnsmasq-base", "udhcpc"), command="soak openstack", tier=Tier.LONG)
NETWORK_NODE = "net-1"
SYNC_SECONDS = 5


def block(language: str, words: str = "") -> str:
    """The one block of the guide that has these words."""
    (text,) = (text for text in guide_blocks("openstack.md", language) if words in text)
    return text.replace("198.51.100.", f"{NETWORK}.")


class Machine:
    """A guest or a server: the kernel's stack on `eth0`, whose cable ends at `far_end`."""

    def __init__(self, cloud: "Cloud", name: str, far_end: str, mac: str | None = None, *, quiet: bool = False) -> None:
        self._lab = cloud.lab
        self.space = cloud.lab.namespace(name, quiet=quiet)
        cloud.lab.veth((self.space, "eth0"), (far_end, name))
        if mac:
            self.ip("link", "set", "eth0", "address", mac)
        self.mac = device_mac(self.space, "eth0")
        self.address = ""

    def ip(self, *words: object) -> str:
        return str(run("ip", "-n", self.space, *words).stdout)

    def configure(self, address: str, mtu: int) -> None:
        self.address = address
        self.ip("address", "add", f"{address}/24", "dev", "eth0")
        self.ip("link", "set", "eth0", "mtu", mtu)

    def ping(self, address: str, *options: object) -> bool:
        return bool(self._lab.execute(self.space, "ping", "-n", "-c", 1, "-W", 1, *options, address, check=False).returncode == 0)

    def reaches(self, address: str, *options: object) -> bool:
        return bool(wait_until(lambda: self.ping(address, *options), PATIENCE, 0.2))


class Cloud(OvnPair):
    """The site has no bridge in OVN, and the cloud no hypervisor, until a test adds them."""

    def __init__(self, report: Report) -> None:
        super().__init__(report)
        self.neutron: Neutron | None = None
        self.chassis: dict[str, Hypervisor] = {}

    def overlay(self) -> dict[str, Any]:
        site = super().overlay()
        return site | {"bridges": [bridge for bridge in site["bridges"] if bridge["name"] != "web"], "vlanLinks": []}

    def boot(self, workers: int = 1, further: str = "") -> Neutron:
        """`further` is configuration that overrides the guide's."""
        space = self.lab.quiet_namespace("central")
        self.central = Central(self.lab, space, self.management.attach("central", 20, space))
        credentials = Path(self.lab.path("credentials"))
        credentials.mkdir()
        configuration = block("ini", "[sluice]").replace("/etc/neutron/sluice", str(credentials)) + further
        neutron = self.neutron = Neutron(self.lab, space, self.central,
                                         configuration.replace("[sluice]", f"[sluice]\nsync_interval = {SYNC_SECONDS}"))
        # The API starts without Sluice, whose workers would poll all the while.
        neutron.start_api(workers)
        neutron.wait_api()
        self.vteps = {name: Vtep(gateway) for name, gateway in self.gateways.items()}
        for vtep in self.vteps.values():
            vtep.start_both()
        FabricPair.form(self)
        self.central.shell(f"cd {shlex.quote(str(credentials))}\n{self._sluice()}{block('sh', 'On a gateway')}")
        neutron.start_maintenance()
        return neutron

    def settle(self) -> bool:
        """The controller counts as down until a network is connected."""
        return super().settle() if self.streams else FabricPair.settle(self)

    def _sluice(self) -> str:
        command = [str(Path(os.environ["SLUICE"]).resolve()), "--endpoints", f"unix:{self.gateways[GATEWAYS[0]].socket}"]
        return f'sluice() {{ {shlex.join(command)} --timeout 40s "$@"; }}\n'

    def administrator(self, words: str) -> str:
        """Runs a block of the guide with the stock `openstack` client."""
        return self.neutron.shell(block("sh", words), START_SECONDS)

    def add_chassis(self, name: str) -> Hypervisor:
        chassis = self.chassis[name] = Hypervisor(self.lab, self.hypervisor(name, quiet=True), self.central)
        chassis.shell(ovn_pair.block("sh", "On each hypervisor"))
        chassis.run("ovs-vsctl", "set", "open", ".", f"external_ids:hostname={name}",
                    *(["external_ids:ovn-cms-options=enable-chassis-as-gw"] if name == NETWORK_NODE else []))
        return chassis

    def guest(self, port: dict[str, Any], hypervisor: str) -> Machine:
        """Starts the guest of a Neutron port."""
        guest = Machine(self, port["name"], self.hypervisors[hypervisor].namespace, port["mac_address"])
        guest.configure(port["fixed_ips"][0]["ip_address"], self.neutron.call("GET", f"networks/{port['network_id']}")["mtu"])
        self.chassis[hypervisor].plug(port["id"], port["name"])
        return guest

    def server(self, vid: int, mac: str | None = None, *, quiet: bool = False) -> Machine:
        """A server on an access port of a switch. Open vSwitch tags its frames, since not every kernel can."""
        space = self.lab.quiet_namespace("switch")
        self.lab.veth((space, "uplink"), (self.segment, "switch"))
        run("ip", "-n", self.segment, "link", "set", "switch", "master", "lan")
        server = Machine(self, "metal", space, mac, quiet=quiet)
        OpenVswitch(self.lab, self.fabric.place("switch", 99, space, "uplink")).vsctl("add-port", "phy", "metal", f"tag={vid}")
        return server

    def objects(self, kind: str, gateway: str = GATEWAYS[0]) -> list[dict[str, Any]]:
        return self.gateways[gateway].json("get", kind).get("resources", [])

    def links(self) -> dict[int, str]:
        """The bridge of each VLAN that Neutron owns."""
        return {link["vlanLink"]["vid"]: link["vlanLink"]["bridge"] for link in self.objects("vlanLinks")
                if link.get("owner") == "neutron"}

    def l2_gateway(self, gateway_bridge: str = "gw") -> str:
        devices = [{"device_name": "sluice", "interfaces": [{"name": gateway_bridge}]}]
        return str(self.neutron.create("l2_gateway", name=gateway_bridge, devices=devices)["id"])

    def wait_ready(self, vid: int) -> bool:
        waited = self.gateways[GATEWAYS[0]].cli("wait", "--for=ready", f"vlanLinks/gw/{vid}", check=False)
        return self.report.check(f"VLAN {vid} becomes ready", waited.returncode == 0, waited.stdout + waited.stderr)

    def check_logs(self) -> None:
        lines = [line for program in ("pyuwsgi", "neutron-ovn-maintenance-worker")
                 for line in self.neutron.log(program, 1_000_000).splitlines() if "ERROR sluice_client" in line]
        self.report.check("the drivers have logged no error", not lines, "\n".join(lines[:40]))

    def show_logs(self, lines: int) -> None:
        super().show_logs(lines)
        if self.neutron:
            self.report.block(f"Neutron: the end of its log\n{self.neutron.log('pyuwsgi', lines)}")
