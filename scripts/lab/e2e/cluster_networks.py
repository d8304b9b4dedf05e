"""Every member is on two management networks: the loss of either one changes nothing but a condition."""

import json

from ..expectations import equals
from ..management import DEVICE, PEERS, Management
from ..netns import PATIENCE, wait_until
from ..netns import run as command
from .pair import GATEWAYS, WITNESS, Pair, site

LOST = "HEARTBEAT_PATH_LOST"


class TwoNetworks(Pair):
    """The gateways join with both addresses, and the witness gets its second one by a restart."""

    HOSTS = GATEWAYS

    def document(self):
        return site(self.fabric, self.physical(), GATEWAYS)

    def form(self):
        self.second = Management(self.lab, "mgmt-2", "10.254.1", "mgmt1")
        for number, gateway in enumerate(self.gateways.values(), start=1):
            gateway.further_addresses = [self.second.attach(gateway.name, number, gateway.namespace)]
            gateway.rewrite_node_file()
        super().form()
        self.witness.options = ("--listen", f"{self.second.attach(WITNESS, 9, self.witness.space)}:{PEERS}")
        self.kill(WITNESS)()

    def is_whole(self):
        def knows_all(cluster):
            return cluster.get("health") == "HEALTH_OK" and all(one.get("furtherAddresses") for one in cluster["members"])
        return self.is_redundant() and all(knows_all(one.cluster()) and not _lost(one) for one in self.gateways.values())


def run(report):
    report.title("Two management networks")
    with TwoNetworks(report) as pair:
        pair.form()
        first = pair.gateways[GATEWAYS[0]]
        report.eventually("every member has two addresses", pair.is_whole, explain=lambda: first.said("status"))
        _fail(report, pair, pair.management, "red")
        _boot_without_an_address(report, pair)
        for name in pair.management.addresses:
            pair.management.heal(name)
        report.eventually("the network returns, and the condition ends", pair.is_whole, explain=lambda: first.said("status"))
        _fail(report, pair, pair.second, "blue")


def _lost(gateway):
    return {member for reason, member in gateway.reasons() if reason == LOST}


def _fail(report, pair, network, bridge):
    first, second = pair.gateways.values()
    forwarder, before = pair.holder(), first.reasons()
    for name in network.addresses:
        network.cut(name)
    report.eventually(f"{network.network}.0/24 fails: both gateways report the paths to both other members",
                      lambda: len(_lost(first)) == len(_lost(second)) == 2, explain=lambda: first.said("status"))
    report.check("nothing else is reported, and the forwarder stays",
                 wait_until(lambda: {reason for reason, _ in first.reasons() - before} == {LOST}, PATIENCE, 0.2)
                 and forwarder and pair.holder() == forwarder, first.said("status"))
    second.apply(json.dumps({"bridges": [{"name": bridge}]}))
    report.eventually("a change reaches every member",
                      lambda: first.cli("cluster", "hash", check=False).returncode, equals(0),
                      explain=first.cluster)
    relayed = first.cli("ports", "--host", second.name, check=False)
    report.check("a read is relayed", f"p-{second.name}" in relayed.stdout, relayed.stderr)


def _boot_without_an_address(report, pair):
    witness, first = pair.witness, pair.gateways[GATEWAYS[0]]
    witness.kill()
    command("ip", "-n", witness.space, "address", "flush", "dev", DEVICE)
    witness.start()
    report.eventually("the witness restarts without its first address, and takes part by the second",
                      lambda: first.cli("cluster", "hash", check=False).returncode == 0 and pair.is_redundant(),
                      explain=lambda: first.said("status"))
    command("ip", "-n", witness.space, "address", "add", f"{witness.address}/24", "dev", DEVICE)
