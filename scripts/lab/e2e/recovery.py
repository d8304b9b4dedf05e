"""From bare hosts back to a pair, by the commands of docs/operate/recovery.md."""

import contextlib
import json
import re
import socket
from pathlib import Path

from ..busy import busy_control_thread
from ..capture import Port
from ..netns import LabError, wait_until
from ..parts import Part, Tier
from .pair import COMPUTE, GATEWAYS, WITNESS
from .rack import PATIENCE, ROLES, Rack, sibling

PART = Part(tier=Tier.CI)
_PAGE = Path(__file__).parents[3] / "docs/operate/recovery.md"
_FIRST = GATEWAYS[0]
_HOSTS = {"gw-a": _FIRST, "gw-b": GATEWAYS[1], "w1": WITNESS, "node-1": COMPUTE}
_BFD_PORTS = {port.to_bytes(2, "big") for port in (3784, 4784)}
# Release 0.3.0 accepted these objects, so an export may have them.
_EXPOSED = {"bridges": [{"name": "pipe", "transparent": True}],
            "accessPorts": [{"name": "pipe", "bridge": "pipe", "host": _FIRST, "interface": "trunk"}]}


def run(report):
    report.title("Recovery from the loss of all hosts")
    with Rack(report) as rack:
        rack.form()
        old_disk = rack.snapshot(COMPUTE)
        rack.vnis["red"], rack.vnis["blue"] = rack.vnis["blue"], rack.vnis["red"]
        rack.change(_FIRST, "apply", "-f", "-", "--owner", "cloud", "--force", text=json.dumps(rack.tenants("red", "blue")))
        refused = rack.ask(_FIRST, "apply", "--force", "-f", "-", text=json.dumps(_EXPOSED))
        rack.check("a running site takes no transparent port beside a trunk", "tagged frames" in refused.stderr)
        site = _site(rack)
        _follow(rack, "sluice export backup")
        for backup, restore in (("an export", "sluice apply --force"), ("a snapshot", "sluice cluster restore")):
            _lose_all(rack)
            rack.change(_FIRST, "apply", "-f", "-", text=json.dumps({"failover": rack.TIMERS}))
            older = json.dumps(json.loads(rack.document()) | _EXPOSED | {"vlanLinks": []})
            tried = rack.ask(_FIRST, "apply", "--force", "--dry-run", "-f", "-", text=older)
            report.check("a bare host would take an export that has such a port", tried.returncode == 0, tried.stderr)
            for words in ("sluice cluster init", restore, "sluice wait"):
                _follow(rack, words)
            rack.check(f"from {backup}: site and owners are back, and every VLAN passes", _site(rack) == site and rack.flows())
            rack.wait_redundant()
        name = rack.forwarders()["red"]
        with busy_control_thread(rack.process(name).pid):
            plug = rack.unplug(name)
            rack.check("the new pair fails over, without the control thread of the old DF", rack.forwards_all(sibling(name)))
        plug()
        rack.wait_redundant()
        _old_disk(rack, old_disk)
        _recent_macs(rack)


def _lose_compute_host(rack):
    rack.kill(COMPUTE)
    for name in GATEWAYS:
        rack.gateways[name].wait_reason("TUNNEL_DOWN", seconds=PATIENCE)


def _old_disk(rack, snapshot):
    _lose_compute_host(rack)
    rack.disks[COMPUTE].restore(snapshot.folder)
    with contextlib.closing(Port(rack.fabric.space, COMPUTE)) as uplink:
        rack.boot(COMPUTE)
        rack.check("a disk of the lost cluster, from before two tenants swapped VNIs, joins no tenants, and status says so",
                   wait_until(lambda: "another cluster" in str(rack.messages(_FIRST, "REUSE_WAITING")), PATIENCE, 0.3))
        packets = [frame.payload for frame in uplink.recorder.since()]
    bfd = [one for one in packets if one.startswith(b"\x45") and one[9] == socket.IPPROTO_UDP and one[22:24] in _BFD_PORTS]
    rack.check("it names its cluster from its first BFD packet on", bfd and all(b"SLrv" in one for one in bfd))


def _recent_macs(rack):
    """Without the compute host, no MAC table has the VMs."""
    def vms(name):
        macs = rack.gateways[name].read("macs", check=False, recent="true").get("macs", [])
        return {(one["bridge"], one["mac"]) for one in macs if "vid" not in one}

    _lose_compute_host(rack)
    second, known = GATEWAYS[1], vms(_FIRST)
    rack.kill(second)
    Path(rack.gateways[second].path("state/recent-macs")).unlink()
    rack.boot(second)
    rack.check("a gateway without recent MACs gets those of its sibling",
               known and wait_until(lambda: vms(second) >= known, PATIENCE, 0.3))


def _site(rack):
    return [line for line in rack.gateways[_FIRST].cli("export").stdout.splitlines() if not line.startswith("#")]


def _lose_all(rack):
    for name in ROLES:
        rack.kill(name)
        rack.disks[name].wipe()
    rack.boot(*ROLES)


def _follow(rack, words):
    """Runs the page's block that has these words, each line on the host that its comment names."""
    (block,) = (text for text in re.findall(r"```sh\n(.*?)```", _PAGE.read_text(), re.DOTALL) if words in text)
    output = ""
    for line in block.strip().splitlines():
        command, _, host = line.replace("backup.", rack.lab.path("backup.")).partition("# on ")
        command = command.replace("TOKEN", output.strip())
        done = rack.ask(_HOSTS[host or "gw-a"], *command.split()[1:], seconds=int(PATIENCE))
        if done.returncode != 0:
            raise LabError(f"`{line.strip()}` ends with {done.returncode}: {done.stdout}{done.stderr}")
        output = done.stdout
