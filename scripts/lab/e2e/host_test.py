"""`sluice host test` on veths: a good cable, the faults that it has to name, and ports that it must leave alone."""

import os
import pathlib

from ..netns import Lab
from ..parts import Part, Tier
from ..report import Report

PART = Part(tier=Tier.CI)
_NOT_FOUND, _CONFLICT, _PROBLEMS = 3, 4, 12


def run(report: Report) -> None:
    report.title("The self-test of two ports")
    with Lab() as lab:
        host, switch = lab.quiet_namespace("host"), lab.quiet_namespace("switch")
        node_file = pathlib.Path(lab.path("sluice.toml"))
        node_file.write_text('[interfaces.left]\nkind = "af_packet"\ninterface = "p0"\n')

        def shell(command: str, space: str = host) -> str:
            return str(lab.execute(space, "sh", "-ec", command).stdout)

        def check(claim: str, ports: str, code: int, *words: str) -> None:
            done = lab.execute(host, os.environ["SLUICE"], "host", "test", *ports.split(), "--duration", "50ms",
                               "--config", node_file, check=False, timeout=300)
            said = done.stdout + done.stderr
            report.check(claim, done.returncode == code and all(one in " ".join(said.split()) for one in words), said)

        shell("ip link add p0 mtu 1400 type veth peer name p1")
        settings = "cd /sys/class/net; cat p0/mtu p0/flags p1/mtu p1/flags"
        before = shell(settings)
        check("a direct cable passes, and what a veth lacks is named", "left p1", 0,
              "ok QinQ", "ok backlog", "million frames/s", "ok link down and up", "ok jumbo", "warn checksums", "warn RSS")
        report.check("the ports are left as they were", shell(settings) == before, shell(settings))

        for port in ("p2", "p3"):
            lab.veth((host, port), (switch, port))
        shell("ip link add br0 up type bridge; ip link set p2 master br0; ip link set p3 master br0", switch)
        check("a switch between the ports ends the test", "p2 p3", _PROBLEMS, "no link-local frame", "failed: cable")
        # The bridge now passes the link-local address 01:80:c2:00:00:04, like a cable, but still no LACP or LLDP.
        shell("ip link set br0 type bridge group_fwd_mask 0x10; ip link set p2 mtu 9100; ip link set p3 mtu 9100", switch)
        check("lost control frames and a carrier that stays are named", "p2 p3", _PROBLEMS,
              "ok VLAN tag", "FAIL LACP", "turn off the LLDP agent", "keeps its carrier")
        shell("ip link set p2 down", switch)
        check("a pulled cable is named", "p2 p3", _PROBLEMS, "no carrier")

        shell("ip address add 192.0.2.1/32 dev p1")
        check("a port with an address is refused", "left p1", _CONFLICT, "p1 has an address")
        check("an unknown port is refused", "left p9", _NOT_FOUND, "there is no NIC")
