"""Racks in which one tenant's VM is behind a Linux VTEP without BFD."""

import json

from ..linux_vtep import LinuxVtep
from ..netns import inside, write_sysctl
from .pair import GATEWAYS
from .rack import MlagRack, Rack

TENANT = "green"


class VtepRack(Rack):
    ON_VTEP = (TENANT,)

    def __init__(self, report):
        super().__init__(report)
        self.vtep = LinuxVtep(self.lab, self.fabric.kernel_host("hv-1", 11, capture=False))
        self.lab.veth((self.vtep.leg.namespace, TENANT), (self.stations, TENANT))

    def document(self):
        return json.dumps(json.loads(super().document()) | {"tunnels": [self.vtep.tunnel("dc", bridges=[TENANT])]})

    def watch(self, silent=()):
        self.vtep.set_up(self.gateways[GATEWAYS[0]], {TENANT: self.vnis[TENANT]})
        super().watch(silent)


class MlagVtepRack(VtepRack, MlagRack):
    def __init__(self, report):
        super().__init__(report)
        # As docs/integrate/external-vteps.md advises for `mlag`: a VTEP that waits for one gateway's ARP reply would hold
        # back that gateway's copies of its floods, and no DF can tell such late copies from repeated frames.
        with inside(self.vtep.leg.namespace):
            write_sysctl(f"net/ipv4/neigh/{self.vtep.leg.device}/unres_qlen_bytes", 0)
