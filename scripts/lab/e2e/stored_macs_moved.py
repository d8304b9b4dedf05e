"""A VM's place is stored, and it migrates to the VLAN just before every host is killed."""

import contextlib
from pathlib import Path

from ..capture import Port
from ..parts import Part, Tier
from ..report import Report
from ..wire import BROADCAST, Tag, ethernet
from .pair import COMPUTE, GATEWAYS, VID, WITNESS, Pair

PART = Part(tier=Tier.CI)
_MIGRANT, _SERVER, _SENDER = (f"02:00:00:00:07:0{number}" for number in (1, 2, 3))
_ETHERTYPE = 0x88B5
_PATIENCE = 120
# Half the life of a restored MAC.
_LIMIT = 15


def _frame(to: str, source: str, *tags: Tag) -> bytes:
    return ethernet(to, source, _ETHERTYPE, bytes(46), tags)


def run(report: Report) -> None:
    report.title("A restart just after a stored MAC has moved")
    with Pair(report) as pair, contextlib.ExitStack() as stack:
        pair.form()
        server, vm, sender = (stack.enter_context(contextlib.closing(Port(pair.stations, device)))
                              for device in ("server", COMPUTE, GATEWAYS[0]))
        file = Path(pair.gateways[GATEWAYS[0]].path("state/recent-macs"))

        def is_saved() -> bool:
            server.send(_frame(BROADCAST, _MIGRANT, Tag(VID)))
            return file.exists() and _MIGRANT.encode() in file.read_bytes()

        def reaches(mac: str) -> bool:
            sender.send(_frame(mac, _SENDER))
            return bool(server.recorder.wait(lambda frame: frame.destination == mac, 0.2))

        vm.send(_frame(BROADCAST, _MIGRANT))
        report.check("the store gets the VM",
                     pair.gateways[COMPUTE].wait_cluster(lambda cluster: int(cluster.get("storedMacs", 0)), _PATIENCE))
        report.eventually("it migrates, and a gateway saves it as a server", is_saved)
        for start in [pair.kill(name) for name in (*pair.HOSTS, WITNESS)]:
            start()
        report.eventually("after a power loss, unknown unicast reaches the VLAN", lambda: reaches(_SERVER), seconds=_PATIENCE)
        report.eventually("and so does unicast to the migrant", lambda: reaches(_MIGRANT), seconds=_LIMIT)
