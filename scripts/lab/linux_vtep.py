"""A Linux hypervisor that the script of `sluice fabric linux` makes a VTEP."""

from .fabric import Leg
from .gateway import Gateway
from .netns import Lab


class LinuxVtep:
    """Its tunnel in the site has the name of its `leg`."""

    def __init__(self, lab: Lab, leg: Leg) -> None:
        self._lab, self.leg = lab, leg
        self._script = ""

    def tunnel(self, zone: str, **keys: object) -> dict[str, object]:
        return {"name": self.leg.name, "zone": zone, "remote": self.leg.v4, **keys}

    def set_up(self, gateway: Gateway, guests: dict[str, int]) -> None:
        """`guests` maps the guests' devices to their VNIs."""
        self._script = gateway.cli("fabric", "linux", self.leg.name).stdout
        self._script += "".join(f"ip link set {device} master br{vni}\n" for device, vni in guests.items())
        self.run_script()

    def run_script(self) -> None:
        """As after a boot, the VXLAN devices are new and have learned nothing."""
        self.shell("""ip -brief link show type vxlan | awk '{ print "link delete " $1 }' | ip -batch -""")
        self.shell(self._script)

    def shell(self, commands: str) -> None:
        self._lab.execute(self.leg.namespace, "sh", "-ec", commands)
