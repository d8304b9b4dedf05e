"""Flood groups: a redundant pair and a compute host beside the kernel's VXLAN device, on a bridge that snoops."""

import itertools
import json
import time

from ..capture import Port
from ..expectations import equals, has, lacks
from ..fabric import add_address
from ..foreign import KernelBridge
from ..netns import PATIENCE, wait_until
from ..netns import run as execute
from ..parts import Part, Tier
from ..report import Report
from ..wire import Frame, Tag, ethernet
from .pair import GATEWAYS, VID, VNI, Pair

PART = Part(command="soak bridge", tier=Tier.LONG)
GROUPS = {4: "239.0.19.137", 6: "ff05::1389"}
VTEP = "k-4"
BROADCAST, NOBODY = "ff:ff:ff:ff:ff:ff", "02:00:00:00:ee:ee"
ETHERTYPE = 0x88B6
# The snooping bridge asks every two seconds, and forgets a member that has been silent for five.
QUERIER = ("mcast_querier", 1, "mcast_query_interval", 200, "mcast_startup_query_interval", 200,
           "mcast_query_response_interval", 100, "mcast_membership_interval", 500)
FORGOTTEN_SECONDS = 5
# The types of IGMPv2 and of MLDv1.
OLDER_REPORT, OLDER_LEAVE = {4: 0x16, 6: 131}, {4: 0x17, 6: 132}


def run(report: Report) -> None:
    for family in GROUPS:
        report.title(f"A flood group over IPv{family}")
        with Pair(report) as pair:
            pair.form()
            net = Network(report, pair, family)
            net.next_hop_returns()
            net.without_the_group()
            net.with_the_group()
            net.with_an_older_querier()
            net.after_a_fail_over()
            net.left()


class Network:
    """The pair with one external VTEP, and an end host at each place."""

    def __init__(self, report: Report, pair: Pair, family: int) -> None:
        self.report, self.pair, self.family, self.group = report, pair, family, GROUPS[family]
        self.hosts = dict(pair.gateways)
        self.leg = pair.fabric.kernel_host(VTEP, 4, capture=False, quiet=True)
        kernel = KernelBridge(self.leg, VNI, family=family, options=("group", self.group, "dev", "up0"))
        pair.lab.veth((self.leg.namespace, "guest"), (pair.stations, VTEP))
        kernel.add_port("guest")
        self.places = {name: self._port(pair.stations, name) for name in ("server", VTEP, *self.hosts)}
        self.cables = {name: self._port(pair.fabric.space, name) for name in self.hosts}
        self.numbers = itertools.count()

    def next_hop_returns(self) -> None:
        prefix = self.leg.prefixes[self.family == 6]
        execute("ip", "-n", self.leg.namespace, "address", "del", prefix, "dev", "up0")
        self._apply(tunnels=[{"name": VTEP, "zone": "dc", "remote": self.leg.address(self.family), "bridges": ["web"]}])
        gateway = self.hosts[GATEWAYS[0]]
        self.report.eventually("a VTEP that does not answer is reported", gateway.conditions, has("NEIGHBOR_UNRESOLVED"))
        add_address(self.leg.namespace, "up0", prefix)
        began = time.monotonic()
        is_back = gateway.wait_peers(VTEP, seconds=PATIENCE)
        self.report.check(f"its tunnel is back when it answers again (seen after {time.monotonic() - began:.1f} s)",
                          is_back and all(host.wait_peers(VTEP) for host in self.hosts.values()), gateway.peers())

    def without_the_group(self) -> None:
        gateway = self.hosts[GATEWAYS[0]]

        def is_named() -> bool:
            self._send(VTEP, BROADCAST)
            return ("FLOOD_GROUP_UNKNOWN", "bridges/web") in gateway.reasons()
        self.report.check("while the group is not configured, a condition names it",
                          wait_until(is_named, PATIENCE, 0.2) and self.group in gateway.said("status"),
                          gateway.said("status"))

    def with_the_group(self) -> None:
        self._switch("mcast_snooping", 1, "mcast_igmp_version", 3, "mcast_mld_version", 2, *QUERIER)
        self._apply(bridges=[{"name": "web", "vni": VNI, "floodGroup": self.group}])
        self.report.eventually("the condition ends with the group",
                               self.hosts[GATEWAYS[0]].conditions, lacks("FLOOD_GROUP_UNKNOWN"))
        self._stay_members("IGMPv3 or MLDv2")
        self._floods_arrive_once()

    def with_an_older_querier(self) -> None:
        self._switch("mcast_igmp_version", 2, "mcast_mld_version", 1)
        self.report.check("every host answers an older querier in its version", self._all_say(OLDER_REPORT))
        self._stay_members("IGMPv2 or MLDv1")

    def after_a_fail_over(self) -> None:
        holder = self.pair.holder()
        self.report.check("one gateway forwards, and another could", holder and wait_until(self.pair.is_redundant, 60, 0.2))
        self.hosts.pop(holder).kill()
        del self.places[holder]
        server = self.places["server"].recorder

        def passes() -> bool:
            payload = self._send(VTEP, BROADCAST)
            return server.wait(lambda frame: frame.payload.startswith(payload), 0.3) is not None
        self.report.eventually(f"without {holder}, the VTEP's floods reach the server", passes, seconds=60)
        self._floods_arrive_once()

    def left(self) -> None:
        self._apply(bridges=[{"name": "web", "vni": VNI}])
        self.report.check("every host leaves a group that is removed from the site", self._all_say(OLDER_LEAVE))
        self.report.eventually("the switch forgets them", self._members, equals({VTEP}))
        for name, host in self.hosts.items():
            self.report.check(f"{name} has accounted for every frame",
                              wait_until(lambda host=host: host.accounting()["difference"] == 0, PATIENCE, 0.1))

    def _stay_members(self, version: str) -> None:
        # Longer than unsolicited reports could keep a membership alive.
        time.sleep(FORGOTTEN_SECONDS + 3)
        self.report.eventually(f"answers to queries in {version} keep every host a member",
                               self._members, equals({VTEP, *self.hosts}), seconds=2)

    def _floods_arrive_once(self) -> None:
        sent = {(source, to): self._send(source, to) for source in self.places for to in (BROADCAST, NOBODY)}

        def wrong() -> dict[tuple[str, str, str], int]:
            counts = {(source, to, place): sum(frame.payload.startswith(payload) for frame in port.recorder.since())
                      for (source, to), payload in sent.items() for place, port in self.places.items()}
            return {key: count for key, count in counts.items() if count != int(key[0] != key[2])}
        wait_until(lambda: 0 not in wrong().values(), PATIENCE, 0.1)
        time.sleep(1)  # A duplicate may take a longer way.
        self.report.check(f"a broadcast and an unknown unicast from each of {len(self.places)} places reach each other "
                          "place once, and do not return", not wrong(), wrong())
        payloads = tuple(sent.values())
        envelopes = [frame.envelope() for cable in self.cables.values() for frame in cable.recorder.since()]
        ends = [one.destination for one in envelopes if one and one.inner.payload.startswith(payloads)]
        self.report.check("each left the hosts once for the group, and never for the VTEP's own address",
                          ends.count(self.group) == len(sent) - 2 and self.leg.address(self.family) not in ends, ends)

    def _all_say(self, types: dict[int, int]) -> bool:
        def is_it(frame: Frame) -> bool:
            if self.family == 4:
                return frame.ethertype == 0x0800 and frame.payload[9] == 2 and frame.payload[24] == types[4]
            return frame.ethertype == 0x86DD and frame.payload[6] == 0 and frame.payload[48] == types[6]
        return all(self.cables[name].recorder.wait(is_it, PATIENCE) for name in self.hosts)

    def _members(self) -> set[str]:
        rows = [line.split() for line in execute("bridge", "-n", self.pair.fabric.space, "mdb", "show").stdout.splitlines()]
        return {row[row.index("port") + 1] for row in rows if self.group in row}

    def _send(self, place: str, to: str) -> bytes:
        """Sends a frame whose payload no other has, and returns that."""
        payload = f"flood {next(self.numbers):06}".encode()
        source = f"02:00:00:00:00:{['server', VTEP, *self.pair.gateways].index(place) + 1:02x}"
        self.places[place].send(ethernet(to, source, ETHERTYPE, payload, [Tag(vid=VID)] if place == "server" else []))
        return payload

    def _apply(self, **objects: list[dict[str, object]]) -> None:
        next(iter(self.hosts.values())).apply(json.dumps(objects))

    def _switch(self, *settings: object) -> None:
        execute("ip", "-n", self.pair.fabric.space, "link", "set", "segment", "type", "bridge", *settings)

    def _port(self, namespace: str, device: str) -> Port:
        port = Port(namespace, device)
        self.pair.lab.on_close(port.close)
        return port
