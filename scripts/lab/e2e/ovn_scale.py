"""1000 VNIs and 100 000 remote MACs from a real ovsdb-server, beside a tenth of them.

The lab writes the rows that ovn-controller-vtep would: so many ports would measure OVN.
"""

import json
import os
import re
import time
from pathlib import Path

from ..fabric import Fabric
from ..gateway import Gateway
from ..netns import Lab, run_ahead, wait_until
from ..ovn import OVN_PACKAGES, Programs
from ..parts import Part, Tier, Weight
from ..report import Report

PART = Part(weight=Weight.HEAVY, packages=OVN_PACKAGES, command="soak fabric", tier=Tier.LONG)
_VNIS, _MACS_PER_VNI, _HYPERVISORS = 1000, 100, 10
_RATIO = 12
# So many fit in an argument of ovsdb-client.
_NETWORKS_AT_ONCE = 5


def run(report: Report) -> None:
    report.title("OVN: 1000 VNIs and 100 000 remote MACs")
    # The server inherits this. While it waits for a CPU, the idle threads of the daemon would count.
    run_ahead()
    tenth, whole = _measure(report, _VNIS // 10), _measure(report, _VNIS)
    for unit in whole:
        report.say(f"{unit}: {tenth[unit]:.2f} and {whole[unit]:.2f}, {whole[unit] / tenth[unit]:.1f} times as much")
    # The clock also counts the server, and whatever else the machine does.
    for unit in ("CPU seconds", "MiB"):
        report.check(f"ten times the size takes at most {_RATIO} times the {unit}", whole[unit] <= _RATIO * tenth[unit])


def _measure(report: Report, count: int) -> dict[str, float]:
    """From the moment at which the full database can be reached until the gateway has all its MACs."""
    with Lab() as lab:
        space = lab.quiet_namespace("gw")
        leg = Fabric(lab).attach("gw", 1, space, capture=False)
        lab.veth((space, "trunk"), (space, "switch"))
        server, vnis = Programs(lab, space, "vtep"), range(1, count + 1)
        socket, link = server.serve("db", "/usr/share/openvswitch/vtep.ovsschema"), server.folder / "link.sock"
        _fill(server, vnis)
        gateway = Gateway(lab, space, {}, "gw")
        gateway.write_node_file({name: {"kind": "af_packet"} for name in ("up0", "trunk")}, f'ovsdb.remote = "unix:{link}"')
        gateway.start(json.dumps({
            "hosts": [leg.host() | {"vtep": [leg.v4]}],
            "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": ["gw"], "controlPlane": "ovsdb"}],
            "gatewayBridges": [{"name": "gw"}],
            "trunks": [{"name": "t", "gatewayBridge": "gw", "host": "gw", "interface": "trunk"}],
            "bridges": [{"name": f"net{vni}"} for vni in vnis],
            "vlanLinks": [{"gatewayBridge": "gw", "vid": vni, "bridge": f"net{vni}"} for vni in vnis]}))
        gateway.wait_programmed()
        before, macs = _usage(gateway), count * _MACS_PER_VNI
        link.symlink_to(socket)
        converged = wait_until(lambda: gateway.read("fabric", check=False).get("remoteMacCount") == macs, 300, count / 4000)
        after = _usage(gateway)
        report.check(f"{count} VNIs: the gateway knows {macs} MACs", converged, gateway.said("status")[:2000])
        return {unit: after[unit] - before[unit] for unit in after}


def _usage(gateway: Gateway) -> dict[str, float]:
    """Peak memory, and the CPU time of all threads but the worker, which polls."""
    process = Path(f"/proc/{gateway.daemon.pid}")
    ticks = [sum(map(int, (folder / "stat").read_text().rpartition(")")[2].split()[11:13]))
             for folder in (process, process / f"task/{gateway.worker()}")]
    return {"seconds": time.monotonic(), "CPU seconds": (ticks[0] - ticks[1]) / os.sysconf("SC_CLK_TCK"),
            "MiB": int(re.findall(r"VmHWM:\s+(\d+)", (process / "status").read_text())[0]) / 1024}


def _mac(vni: int, number: int) -> str:
    return (2 << 40 | vni << 16 | number).to_bytes(6).hex(":")


def _vtep(number: int) -> str:
    return f"10.255.200.{number + 1}"


def _fill(server: Programs, vnis: range) -> None:
    operations: list[object] = []

    def insert(table: str, **row: object) -> list[str]:
        name = f"r{len(operations)}"
        operations.append({"op": "insert", "table": table, "row": row, "uuid-name": name})
        return ["named-uuid", name]
    locators = [insert("Physical_Locator", encapsulation_type="vxlan_over_ipv4", dst_ip=_vtep(number))
                for number in range(_HYPERVISORS)]
    for vni in vnis:
        switch = insert("Logical_Switch", name=f"net{vni}", tunnel_key=vni)
        insert("Mcast_Macs_Remote", MAC="unknown-dst", logical_switch=switch,
               locator_set=insert("Physical_Locator_Set", locators=["set", locators]))
        for number in range(_MACS_PER_VNI):
            insert("Ucast_Macs_Remote", MAC=_mac(vni, number), logical_switch=switch, locator=locators[number % _HYPERVISORS])
        if vni % _NETWORKS_AT_ONCE == 0:
            results = json.loads(server.run("ovsdb-client", "transact", json.dumps(["hardware_vtep", *operations])))
            if vni == _NETWORKS_AT_ONCE:
                locators = [result["uuid"] for result in results[:_HYPERVISORS]]
            operations.clear()
