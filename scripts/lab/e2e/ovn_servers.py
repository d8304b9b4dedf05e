"""A clustered `hardware_vtep` database over TLS: three real servers, and the rows that OVN's controller would write."""

import json
import subprocess
from pathlib import Path

from ..expectations import contains
from ..fabric import Fabric
from ..gateway import Gateway
from ..netns import PATIENCE, Lab, wait_listening, wait_until
from ..ovn import OVN_PACKAGES, Programs
from ..parts import Part
from ..report import Report

PART = Part(packages=OVN_PACKAGES, command="soak fabric")
_SCHEMA = "/usr/share/openvswitch/vtep.ovsschema"
_SERVERS = range(3)


def run(report: Report) -> None:
    report.title("OVN: a list of servers, and TLS")
    with Lab() as lab:
        space = lab.quiet_namespace("gw")
        leg = Fabric(lab).attach("gw", 1, space, capture=False)
        lab.veth((space, "trunk"), (space, "switch"))
        tools = Programs(lab, space, "vtep")
        folder = tools.folder
        _certify(tools, "ca", None)
        _certify(tools, "other-ca", None)
        for name in ("server", "gateway"):
            _certify(tools, name, "ca")
        servers = [_serve(tools, number) for number in _SERVERS]
        trusted = folder / "trusted.pem"
        trusted.symlink_to(folder / "other-ca.pem")
        gateway = Gateway(lab, space, {}, "gw")
        gateway.write_node_file({name: {"kind": "af_packet"} for name in ("up0", "trunk")}, "\n".join(
            f'ovsdb.{key} = "{value}"' for key, value in {
                "remote": ",".join(f"ssl:127.0.0.1:{6640 + number}" for number in _SERVERS), "ca_cert": trusted,
                "private_key": folder / "gateway.key", "certificate": folder / "gateway.pem"}.items()))
        gateway.start(json.dumps({
            "hosts": [leg.host() | {"vtep": [leg.v4]}],
            "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": ["gw"], "controlPlane": "ovsdb"}],
            "gatewayBridges": [{"name": "gw"}],
            "trunks": [{"name": "t", "gatewayBridge": "gw", "host": "gw", "interface": "trunk"}],
            "bridges": [{"name": "web"}],
            "vlanLinks": [{"gatewayBridge": "gw", "vid": 100, "bridge": "web"}]}))

        def state() -> str:
            return json.dumps(gateway.read("fabric", check=False))

        def macs() -> object:
            return gateway.read("fabric", check=False).get("remoteMacCount")

        def says(claim: str, text: str) -> None:
            report.eventually(claim, state, contains(text))

        def learns(claim: str, count: int) -> None:
            is_written = wait_until(lambda: _has_mac(tools, count), PATIENCE, 0.1)
            report.check(claim, is_written and wait_until(lambda: macs() == count, PATIENCE, 0.1), state())

        says("a server of another CA is refused", "invalid peer certificate")
        trusted.unlink()
        trusted.symlink_to(folder / "ca.pem")
        learns("with the right CA, the gateway writes its network and reads a MAC", 1)
        used: list[int] = []

        def is_ready() -> bool:
            used[:] = _in_use(tools)
            return bool(used)

        report.eventually("all three servers join, and the gateway uses one",
                          is_ready, explain=lambda: tools.log("ovsdb-server"))
        servers.pop(used[0] if used else 0).kill()
        learns("when its server dies, it goes on with another", 2)
        servers.pop().kill()
        says("a server that has lost its cluster is refused", "is cut off from its cluster")
        report.check("the gateway keeps its MACs", macs() == 2)


def _certify(tools: Programs, name: str, ca: str | None) -> None:
    """Like those of ovs-pki, the certificates name no address."""
    stem = tools.folder / name
    signer = ["-CA", f"{tools.folder / ca}.pem", "-CAkey", f"{tools.folder / ca}.key",
              "-addext", "basicConstraints=CA:FALSE"] if ca else []
    tools.run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}",
              "-keyout", f"{stem}.key", "-out", f"{stem}.pem", *signer)


def _serve(tools: Programs, number: int) -> "subprocess.Popen[bytes]":
    folder = tools.folder
    file, raft = str(folder / f"{number}.db"), f"unix:{folder}/raft{number}"
    if number:
        tools.run("ovsdb-tool", "join-cluster", file, "hardware_vtep", raft, f"unix:{folder}/raft0")
    else:
        tools.run("ovsdb-tool", "create-cluster", file, _SCHEMA, raft)
    server = tools.start("ovsdb-server", file, f"--remote=pssl:{6640 + number}:127.0.0.1", f"--remote=p{_socket(folder, number)}",
                         f"--private-key={folder}/server.key", f"--certificate={folder}/server.pem",
                         f"--ca-cert={folder}/ca.pem")
    wait_listening(folder / f"db{number}")
    return server


def _socket(folder: Path, number: int) -> str:
    return f"unix:{folder}/db{number}"


def _in_use(tools: Programs) -> list[int]:
    """The server that the gateway is connected to, once all three are members."""
    select = {"op": "select", "table": "Database", "where": [["connected", "==", False]], "columns": ["name"]}
    query = json.dumps(["_Server", select])
    if any("hardware_vtep" in tools.run("ovsdb-client", "query", _socket(tools.folder, number), query) for number in _SERVERS):
        return []
    connections = tools.run("ss", "-Htn", "state", "established")
    return [number for number in _SERVERS if f":{6640 + number}" in connections]


def _has_mac(tools: Programs, number: int) -> bool:
    """Whether the database has this MAC. If not, tries to write it, which needs a leader and the gateway's network."""
    mac, sockets = f"02:00:00:00:00:{number:02x}", ",".join(_socket(tools.folder, server) for server in _SERVERS)
    control = f"vtep-ctl --timeout=2 --db={sockets}"
    return mac in tools.shell(f"{control} list-remote-macs web | grep {mac} || "
                              f"{control} set Logical_Switch web tunnel_key=7 -- add-ucast-remote web {mac} 192.0.2.9 || true")
