"""The container image under Podman, by the commands of docs/setup/image.md."""

import re
import shlex
from pathlib import Path

from ..netns import PATIENCE, Lab, run, wait_until
from ..report import Report
from .host import INTERFACES

_ROOT = Path(__file__).parents[3]
_TOPOLOGY = _ROOT / "packaging/containerlab/pair.clab.yml"


def test(report: Report, lab: Lab, image: str) -> None:
    report.title("The container image")
    containers = _Containers(lab, image)
    for part in (_members, _containerlab, _demo):
        try:
            part(report, lab, containers)
        finally:
            containers.remove()


class _Containers:
    """Each container gets a network namespace of the lab, so Podman changes nothing in this machine's network."""

    def __init__(self, lab: Lab, image: str) -> None:
        self._lab, self._image = lab, image
        self.spaces: dict[str, str] = {}

    def name(self, node: str) -> str:
        return f"clab-{self._lab.identity}-{node}"

    def command(self, node: str, options: list[str], program: str) -> list[str]:
        """Makes the node's namespace, and returns the command that starts it."""
        self.spaces[node] = self._lab.quiet_namespace(node)
        return ["podman", "run", "--pull=never", "--name", self.name(node), f"--network=ns:/run/netns/{self.spaces[node]}",
                *options, self._image, *shlex.split(program)]

    def documented(self, program: str) -> list[str]:
        """The page's command for a program, without a terminal, and with anonymous volumes and the lab's folder."""
        page = re.sub(r"\\\n *", "", (_ROOT / "docs/setup/image.md").read_text())
        [(options, words)] = re.findall(rf"^podman run (.*) localhost/sluice ({program}.*)", page, re.MULTILINE)
        options = re.sub(r"--(name|network|restart) \S+|(?<=-v )[\w-]+:|(?<=-i)t\b", "", options)
        return self.command(program, shlex.split(options.replace("/etc/sluice:", f"{self._lab.folder}:")), words)

    def succeeds(self, node: str, command: str) -> bool:
        """Whether a command succeeds in the node, sooner or later."""
        words = ("podman", "exec", self.name(node), "sh", "-c", command)
        return bool(wait_until(lambda: run(*words, check=False).returncode == 0, 2 * PATIENCE, 1))

    def kill_daemon(self, node: str) -> None:
        run("podman", "exec", self.name(node), "sh", "-c", "kill -KILL $(cat /var/lib/sluice/lock)", check=False)

    def exit_code(self, node: str) -> int:
        return int(run("podman", "wait", self.name(node)).stdout)

    def remove(self) -> None:
        while self.spaces:
            node, _ = self.spaces.popitem()
            run("podman", "rm", "--force", "--ignore", "--volumes", "--time=0", self.name(node))


def _members(report: Report, lab: Lab, containers: _Containers) -> None:
    witness = containers.documented("sluice-witness")
    lab.execute(containers.spaces["sluice-witness"], "ip", "address", "add", "10.0.0.9/32", "dev", "lo")
    run(*witness)
    report.check("the witness answers", containers.succeeds("sluice-witness", "sluice cluster status | grep w1"))

    gateway = containers.documented("gateway")
    Path(lab.path("sluice.toml")).write_text(f'name = "gw-a"\n{INTERFACES}')
    site = (_ROOT / "packaging/examples/site.yaml").read_text()
    Path(lab.path("site.yaml")).write_text(site.replace("eth1}", "eth1, native: 10, nativeEgress: untagged}"))
    server, vm = lab.namespace("server"), lab.namespace("vm")
    for space, interface, address in ((server, "eth1", "10.1.0.1/24"), (vm, "vm1", "10.1.0.2/24")):
        lab.veth((space, "eth0"), (containers.spaces["gateway"], interface))
        lab.execute(space, "ip", "address", "add", address, "dev", "eth0")
    run(*gateway)
    report.check("the gateway forwards", wait_until(
        lambda: lab.execute(server, "ping", "-c1", "-W1", "10.1.0.2", check=False).returncode == 0, 2 * PATIENCE))
    report.check("it stores a change", containers.succeeds("gateway", "sluice create bridges/db"))
    for signal in ("HUP", "TERM"):
        run("podman", "kill", "--signal", signal, containers.name("gateway"))
    report.check("it outlasts a reload, and stops cleanly", containers.exit_code("gateway") == 0)


def _containerlab(report: Report, lab: Lab, containers: _Containers) -> None:
    """Starts and cables the nodes in the order that containerlab does."""
    import yaml  # type: ignore[import-untyped]  # the other tests of this package run without it

    topology = yaml.safe_load(_TOPOLOGY.read_text())["topology"]
    management = lab.quiet_namespace("management")
    lab.execute(management, "ip", "link", "add", "br0", "up", "type", "bridge")
    for node, keys in topology["nodes"].items():
        command = containers.command(node, ["-d", "--privileged", "-v", f"{_TOPOLOGY.parent}:/lab:ro"], keys["cmd"])
        lab.veth((containers.spaces[node], "eth0"), (management, node))
        lab.execute(management, "ip", "link", "set", node, "master", "br0")
        lab.execute(containers.spaces[node], "ip", "address", "add", f"{keys['mgmt-ipv4']}/24", "dev", "eth0")
        run(*command)
    for link in topology["links"]:
        left, right = ((containers.spaces[node], port) for node, port in (end.split(":") for end in link["endpoints"]))
        lab.veth(left, right, link["mtu"])
    run("env", "CLAB_RUNTIME=podman", _TOPOLOGY.with_name("configure"), lab.identity, timeout=300)

    ping = "ping -c1 -W1 10.1.0.11"
    report.check("the containerlab pair joins the VLAN to the guest", containers.succeeds("switch", ping))
    report.check("it is redundant", containers.succeeds("gw-a", "sluice status | grep '; redundant'"))
    vlan = run("podman", "exec", containers.name("gw-a"), "sluice", "get", "vlans", "100").stdout
    forwarder = "gw-a" if "gw-a" in vlan else "gw-b"
    containers.kill_daemon(forwarder)
    report.check("a crash of the forwarder ends its container", containers.exit_code(forwarder) == 137)
    trunk = lab.execute(containers.spaces[forwarder], "ip", "link", "show", "eth1").stdout
    report.check("its trunk is down", "state DOWN" in trunk, trunk)
    report.check("the other gateway takes over", containers.succeeds("switch", ping))


def _demo(report: Report, _lab: Lab, containers: _Containers) -> None:
    done = run(*containers.documented("playground"), input="on server10 ping -c1 -w30 vm10", check=False, timeout=600)
    report.check("a server of the playground reaches its guest", done.returncode == 0, done.stdout + done.stderr)
    done = run(*containers.documented("demo"), "--check", check=False, timeout=900)
    counts = "".join(done.stdout.splitlines()[-1:])
    report.check(f"the demo passes ({counts})", done.returncode == 0, done.stdout + done.stderr)
