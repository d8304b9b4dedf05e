"""The cost of reconciling grows no faster than the number of connections. Each has a network of its own."""

import json
import os
import signal
import uuid
from pathlib import Path

from ..gateway import Gateway
from ..netns import Lab
from ..neutron import START_SECONDS, Neutron
from ..ovn import Central
from ..report import Report
from .openstack_cloud import SOAK, block
from .pair import GATEWAYS

PART = SOAK
_SMALL, _LARGE, _MOST_TIMES = 400, 4000, 12
_MEASURE = Path(__file__).parents[3] / "python" / "tests" / "measure_reconciler.py"
_SITE = json.dumps({
    "hosts": [{"name": name} for name in GATEWAYS],
    "gatewayBridges": [{"name": "gw"}],
    "trunks": [{"name": f"t-{name}", "gatewayBridge": "gw", "host": name, "interface": "trunk"} for name in GATEWAYS]})
# The API would take a second for each network.
_ROWS = """
insert into standardattributes (id, resource_type, revision_number) select 100 + seq, 'networks', 0 from seq_1_to_{count};
insert into standardattributes (id, resource_type, revision_number)
    select 10000 + seq, 'l2gatewayconnections', 0 from seq_1_to_{count};
insert into standardattributes (id, resource_type, revision_number) values (98, 'l2gateways', 0), (99, 'l2gatewaydevices', 0);
insert into l2gateways (id, standard_attr_id) values ('rack', 98);
insert into l2gatewaydevices (id, device_name, l2_gateway_id, standard_attr_id) values ('device', 'sluice', 'rack', 99);
insert into l2gatewayinterfaces (id, interface_name, device_id, segmentation_id) values ('interface', 'gw', 'device', 0);
insert into networks (id, standard_attr_id, mtu)
    select concat('00000000-0000-0000-0000-', lpad(lower(hex(seq)), 12, '0')), 100 + seq, 1442 from seq_1_to_{count};
insert into l2gatewayconnections (id, l2_gateway_id, network_id, segmentation_id, standard_attr_id)
    select id, 'rack', id, standard_attr_id - 100, standard_attr_id + 9900 from networks;
"""


def run(report: Report) -> None:
    report.title(f"OpenStack: reconciling {_SMALL} and {_LARGE} connections")
    small, large = (_measure(report, count) for count in (_SMALL, _LARGE))
    for figure in small:
        report.check(f"{figure}: {small[figure]:.2f} and {large[figure]:.2f}, at most {_MOST_TIMES} times as much",
                     0 < large[figure] <= _MOST_TIMES * small[figure])


def _measure(report: Report, count: int) -> dict[str, float]:
    with Lab() as lab:
        space = lab.quiet_namespace("cloud")
        lab.veth((space, "trunk"), (space, "switch"))
        gateway = Gateway(lab, space, {"trunk": {"kind": "af_packet"}})
        gateway.start(_SITE)
        central = Central(lab, space, "127.0.0.1")
        lines = [line for line in block("ini", "[sluice]").splitlines()
                 if not line.startswith(("endpoints", "ca_", "cert_", "key_"))]
        neutron = Neutron(lab, space, central,
                          "\n".join(lines).replace("[sluice]", f"[sluice]\nendpoints = unix:{gateway.socket}\ntimeout = 120"))
        neutron.sql(_ROWS.format(count=count))
        central.nbctl(*(word for number in range(1, count + 1) for word in ("--", "ls-add", f"neutron-{uuid.UUID(int=number)}")))
        # It has chosen the tunnel keys. Its work on the new ports is not the drivers'.
        os.kill(central.northd.pid, signal.SIGKILL)
        output = neutron.run("python", str(_MEASURE), f"--config-file={neutron.configuration}", seconds=START_SECONDS)
        bridges, links = (gateway.json("get", kind)["resources"] for kind in ("bridges", "vlanLinks"))
        ports = central.run("ovn-nbctl", "--bare", "--columns=name", "list", "logical_switch_port").split()
        found = (len({one["bridge"].get("vni") for one in bridges}), len(links), len(ports))
        report.check(f"{count} connections: Sluice has their pinned bridges and links, and OVN their ports",
                     found == (count, count, 2 * count), found)
        return json.loads(output.splitlines()[-1])
