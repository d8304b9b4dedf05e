"""VM ports come and go under a numbered stream, and many of them survive a restart.

The VMs are a second sluiced. Its virtio-user interfaces are the driver side of the gateway's vhost-user sockets, and
each leads to a veth. One VM stays and carries the stream; another is plugged into some of the ports that come and go.
"""

import contextlib
import os
import resource
import socket
import struct
import time
from collections.abc import Iterable

from ..expectations import is_balanced
from ..gateway import Gateway
from ..netns import PATIENCE, Lab, wait_until
from ..report import Report
from ..tally import Place, Tally, Way

# ./scripts/soak raises both.
CHURN = int(os.environ.get("SLUICE_LAB_CHURN", "6"))
VM_PORTS = int(os.environ.get("SLUICE_LAB_VM_PORTS", "40"))

VID = 10
SITE = f"""\
hosts: [{{name: gw-a}}]
bridges: [{{name: web}}]
gatewayBridges: [{{name: gw}}]
trunks: [{{name: t1, gatewayBridge: gw, host: gw-a, interface: eth1}}]
vlanLinks: [{{gatewayBridge: gw, vid: {VID}, bridge: web}}]
"""
GET_FEATURES = struct.pack("=III", 1, 1, 0)  # vhost-user: request, protocol version, length
TO_VM, TO_SERVER = "server to VM", "VM to server"


def access_ports(names: Iterable[str], bridge: str = "web", host: str = "gw-a") -> str:
    """A site document with a port on each interface, named after it."""
    lines = (f"  - {{name: {name}, bridge: {bridge}, host: {host}, interface: {name}}}\n" for name in names)
    return "accessPorts:\n" + "".join(lines)


class Scene:
    """A gateway with a trunk to a server, and the VMs."""

    def __init__(self, lab: Lab) -> None:
        self.lab, self.stations = lab, lab.quiet_namespace("stations")
        self.sockets = lab.path("vm")
        os.mkdir(self.sockets)
        here, there = lab.quiet_namespace("gw"), lab.quiet_namespace("vms")
        lab.veth((here, "eth1"), (self.stations, "server"))
        lab.veth((there, "inside"), (self.stations, "machine"))
        self.gateway = Gateway(lab, here, {})
        self.vms = Gateway(lab, there, {}, name="vms")
        for daemon, interface in ((self.gateway, "eth1"), (self.vms, "inside")):
            daemon.write_node_file({interface: {"kind": "af_packet"}}, f'allow.socket_folders = "{self.sockets}"')
        self.gateway.start(SITE)
        self.vms.start("hosts: [{name: vms}]\nbridges: [{name: vm}]\n" + access_ports(["inside"], "vm", "vms"))

    def socket(self, name: str) -> str:
        return os.path.join(self.sockets, f"{name}.sock")

    def add(self, name: str, *settings: str) -> None:
        self.gateway.cli("interface", "add", name, "--kind", "vhost-user", "--socket", self.socket(name), *settings)

    def plug(self, name: str) -> bool:
        """Connects a VM to the gateway's interface; whether the link comes up."""
        self.vms.cli("interface", "add", name, "--kind", "virtio-user", "--socket", self.socket(name))
        return wait_until(lambda: self.gateway.json("get", "interface", name)["linkUp"], PATIENCE, 0.05)

    def streams(self, name: str) -> Tally:
        """Broadcasts both ways between the server and the VM, so that every port of the bridge gets a copy."""
        return Tally(self.lab, name,
                     {TO_VM: Way((self.stations, "server"), VID, "machine"),
                      TO_SERVER: Way((self.stations, "machine"), 0, "server")},
                     {"server": Place(self.stations, "server", VID), "machine": Place(self.stations, "machine")})

    def open_interfaces(self) -> set[str]:
        return {one["name"] for one in self.gateway.read("interfaces")["interfaces"] if one["present"]}


def run(report: Report) -> None:
    report.title("VM ports that come and go")
    with Lab() as lab:
        scene = Scene(lab)
        scene.add("steady")
        scene.gateway.apply(access_ports(["steady"]))
        report.check("a VM connects to an added interface", scene.plug("steady"), scene.gateway.log())
        scene.vms.apply(access_ports(["steady"], "vm", "vms"))
        streams = scene.streams("streams")
        report.check("frames pass both ways", streams.wait_flow(0.5, PATIENCE), scene.gateway.log())
        _churn(report, scene, streams)
        _many(report, scene, streams)
        streams.stop()
        report.check("the lab itself has lost no frame", not streams.overruns, streams.overruns)


def _judge(report: Report, scene: Scene, streams: Tally, first: int) -> None:
    last = streams.mark()
    report.check("frames still pass", streams.wait_flow(0.5, PATIENCE, last), scene.gateway.log())
    for way in streams.ways:
        outcome = streams.outcome(way, first, last)
        report.check(f"{way}: {outcome}", outcome.sent > 0 and outcome.lost == 0 and outcome.once,
                     f"{scene.gateway.drops()}\n{scene.vms.drops()}")
    report.eventually("the accounting difference is 0", scene.gateway.accounting, is_balanced)


def _churn(report: Report, scene: Scene, streams: Tally) -> None:
    """Each port is added and removed by commands of its own. A few have a VM when they go: the second
    daemon has spare buffers for no more."""
    gateway, names = scene.gateway, [f"vm{number}" for number in range(CHURN)]
    plugged = names[::max(3, CHURN // 5)]
    first, began = streams.mark(), time.monotonic()
    for name in names:
        scene.add(name)
        gateway.apply(access_ports([name]))
    report.check(f"{CHURN} VM ports are added", scene.open_interfaces() == {"eth1", "steady", *names}, gateway.log())
    report.check(f"VMs connect to {len(plugged)} of them", all(scene.plug(name) for name in plugged), gateway.log())
    for name in names:
        gateway.cli("delete", f"accessPorts/{name}")
        gateway.cli("interface", "remove", name)
    left = (scene.open_interfaces(), os.listdir(scene.sockets))
    report.check(f"they are removed with their sockets, after {time.monotonic() - began:.1f} s",
                 left == ({"eth1", "steady"}, ["steady.sock"]), left)
    _judge(report, scene, streams, first)
    scene.vms.cli("interface", "remove", *plugged)


def _many(report: Report, scene: Scene, streams: Tally) -> None:
    """As clients, since a host has room for more of them than of servers."""
    gateway, names = scene.gateway, [f"many{number}" for number in range(VM_PORTS)]
    everything = {"eth1", "steady", *names}
    first, began = streams.mark(), time.monotonic()
    for name in names:
        scene.add(name, "role=client")
    report.check(f"{VM_PORTS} interfaces are added one by one in {time.monotonic() - began:.1f} s",
                 scene.open_interfaces() == everything, gateway.log())
    began = time.monotonic()
    gateway.cli("interface", "remove", *names)
    report.check(f"one command removes them in {time.monotonic() - began:.1f} s",
                 scene.open_interfaces() == {"eth1", "steady"}, gateway.log())
    began = time.monotonic()
    sections = (f'[interfaces.{name}]\nkind = "vhost-user"\nrole = "client"\nsocket = "{scene.socket(name)}"\n'
                for name in names)
    gateway.cli("interface", "add", "-f", "-", text="".join(sections))
    report.check(f"one command adds them in {time.monotonic() - began:.1f} s",
                 scene.open_interfaces() == everything, gateway.log())
    gateway.apply(access_ports(names))
    _judge(report, scene, streams, first)

    scene.vms.cli("interface", "remove", "steady", "--force")
    report.check("the gateway stops in order", gateway.stop(PATIENCE) == 0, gateway.log())
    began = time.monotonic()
    gateway.restart(seconds=2 * PATIENCE)
    back = wait_until(lambda: scene.open_interfaces() == everything, PATIENCE, 0.1)
    report.check(f"{time.monotonic() - began:.1f} s after its start they are all back", back, gateway.log())
    answered = _answering([scene.socket(name) for name in names])
    report.check(f"{answered} of them connect and answer a VMM at the same time", answered == VM_PORTS, gateway.log())
    report.check("frames pass again", scene.plug("steady") and streams.wait_flow(0.5, PATIENCE, streams.mark()),
                 gateway.log())


def _answering(paths: list[str]) -> int:
    """Listens at each path as a VMM does. At how many of them the gateway connects and answers the first request."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    answered = 0
    with contextlib.ExitStack() as held, contextlib.suppress(TimeoutError):
        listeners = [held.enter_context(socket.create_server(path, family=socket.AF_UNIX)) for path in paths]
        for listener in listeners:
            listener.settimeout(PATIENCE)
            connection = held.enter_context(listener.accept()[0])
            connection.settimeout(PATIENCE)
            connection.sendall(GET_FEATURES)
            answered += connection.recv(64).startswith(GET_FEATURES[:4])
    return answered
