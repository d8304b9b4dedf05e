"""A private OVN: its databases with ovn-northd, and hypervisors with ovn-controller."""

import os
import subprocess
from pathlib import Path

from .fabric import Leg, join
from .foreign import OpenVswitch
from .netns import Lab, LabError, inside, run, wait_listening, write_sysctl

OVN_PACKAGES = ("ovn-central", "ovn-host", "ovn-controller-vtep", "openvswitch-vtep", "systemd")


class Programs:
    """Programs of Open vSwitch and OVN in one namespace, with a folder for their sockets and logs."""

    def __init__(self, lab: Lab, namespace: str, name: str) -> None:
        self._lab = lab
        self._namespace = namespace
        self.folder = Path(lab.path(name))
        self.folder.mkdir(exist_ok=True)
        self.environment = os.environ | dict.fromkeys(("OVS_RUNDIR", "OVN_RUNDIR", "OVN_SYSCONFDIR"), str(self.folder))

    def start(self, program: str, *arguments: str) -> "subprocess.Popen[bytes]":
        return self.start_program(program, *arguments, "-vsyslog:off")

    def start_program(self, program: str, *arguments: str, start_new_session: bool = False) -> "subprocess.Popen[bytes]":
        """For a program without the options of Open vSwitch."""
        with (self.folder / f"{program}.log").open("ab") as log:
            process: subprocess.Popen[bytes] = self._lab.spawn(
                self._namespace, program, *arguments, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self.environment,
                start_new_session=start_new_session)
        return process

    def log(self, program: str, lines: int = 30) -> str:
        return "\n".join((self.folder / f"{program}.log").read_text(errors="replace").splitlines()[-lines:])

    def run(self, *command: str, seconds: float = 60) -> str:
        return str(self._lab.execute(self._namespace, *command, env=self.environment, timeout=seconds).stdout)

    def shell(self, script: str, seconds: float = 60) -> str:
        return self.run("bash", "-euo", "pipefail", "-c", script, seconds=seconds)

    def serve(self, name: str, schema: str, *options: str) -> Path:
        """Starts a server on a new database, and returns its socket."""
        file, socket = self.folder / f"{name}.db", self.folder / f"{name}.sock"
        run("ovsdb-tool", "create", file, schema)
        self.start("ovsdb-server", str(file), f"--remote=punix:{socket}", *options)
        if not wait_listening(socket):
            raise LabError(f"ovsdb-server did not start: {self.log('ovsdb-server')}")
        return socket


class Central(Programs):
    """The southbound database listens at `address` too."""

    def __init__(self, lab: Lab, namespace: str, address: str) -> None:
        super().__init__(lab, namespace, "ovn")
        north = self.serve("nb", "/usr/share/ovn/ovn-nb.ovsschema")
        south = self.serve("sb", "/usr/share/ovn/ovn-sb.ovsschema", f"--remote=ptcp:6642:{address}")
        self.environment |= {"OVN_NB_DB": f"unix:{north}", "OVN_SB_DB": f"unix:{south}"}
        self.northd = self.start("ovn-northd")

    def nbctl(self, *words: str) -> str:
        """Returns when the change is in the southbound database."""
        return self.run("ovn-nbctl", "--wait=sb", *words)

    def find(self, table: str, column: str, condition: str) -> str:
        """A value of the southbound database."""
        return self.run("ovn-sbctl", "--bare", f"--columns={column}", "find", table, condition).strip()

    def vni(self, network: str) -> int:
        return int(self.find("datapath_binding", "tunnel_key", f"external_ids:name={network}"))

    def add_guest(self, network: str, port: str, *macs: str) -> None:
        self.nbctl("lsp-add", network, port, "--", "lsp-set-addresses", port, *macs)


class Hypervisor(Programs):
    """It speaks Geneve only, and has one device for a guest. Its namespace is quiet: the userspace datapath, unlike the
    kernel's, does not hide its ports from the host's stack.
    """

    def __init__(self, lab: Lab, leg: Leg, central: Central) -> None:
        self._ovs = OpenVswitch(lab, leg)
        super().__init__(lab, leg.namespace, self._ovs.folder)
        join(leg, "phy")
        with inside(leg.namespace):
            # The kernel sees the uplink's frames too.
            write_sysctl("net/ipv4/conf/all/arp_ignore", 1)
        settings = {"system-id": leg.name, "ovn-remote": central.environment["OVN_SB_DB"], "ovn-encap-type": "geneve",
                    "ovn-encap-ip": leg.v4, "ovn-bridge-datapath-type": "netdev"}
        self._ovs.vsctl("set", "open", ".", *(f"external_ids:{key}={value}" for key, value in settings.items()),
                        "--", "add-br", "br-int", "--", "set", "bridge", "br-int", "datapath_type=netdev", "fail_mode=secure")
        self.start("ovn-controller")

    def plug(self, port: str, device: str = "guest") -> None:
        """The guest of a logical port starts here."""
        self._ovs.vsctl("add-port", "br-int", device, "--", "set", "interface", device, f"external_ids:iface-id={port}")

    def unplug(self) -> None:
        self._ovs.vsctl("del-port", "guest")
