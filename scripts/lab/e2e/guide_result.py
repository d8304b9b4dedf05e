"""The checks that follow the last step of each guide: the site is healthy, and full-size packets pass by either gateway."""

import contextlib
import time
from collections.abc import Mapping

from .. import numbered
from ..capture import Port
from ..gateway import Gateway
from ..netns import PATIENCE, wait_until
from .pair import GATEWAYS, VID, Pair

# The server, as a station of `numbered`.
SERVER = 100
# The length of an untagged frame with a packet of 1500 bytes.
_FULL_SIZE = 1514


def check_guide_result(pair: Pair, finished: float, guests: Mapping[str, int], vid: int = VID) -> None:
    """`finished` is the `time.monotonic()` of the guide's last step. `guests` maps cables to their stations of `numbered`."""
    for name in GATEWAYS:
        _check_health(pair, pair.gateways[name], finished)
    wait_until(pair.is_redundant, PATIENCE, 0.2)
    first = pair.holder()
    (second,) = set(GATEWAYS) - {first}
    _check_full_size(pair, first, guests, vid)
    pair.gateways[second].cli("drain", first)
    _check_full_size(pair, second, guests, vid)
    pair.gateways[second].cli("undrain", first)


def _check_health(pair: Pair, gateway: Gateway, finished: float) -> None:
    def is_measured() -> bool:
        elapsed, peers = time.monotonic() - finished, gateway.peers().values()
        ages = [hop.get("mtuAge") for peer in peers for hop in peer.get("nextHops", [{}])]
        return (bool(ages) and all(age and float(age.removesuffix("s")) < elapsed for age in ages)
                and all(peer["pathMtu"]["state"] == "confirmed" for peer in peers))

    def is_ok() -> bool:
        # The conditions follow the tables, and those follow the measurement.
        applied = all(peer.get("mtu") == peer.get("pathMtu", {}).get("mtu") for peer in gateway.peers().values())
        return applied and gateway.cli("status", check=False).returncode == 0

    # The path MTU probe is the slowest: it repeats every 10 s, and a search takes as long again.
    pair.report.eventually(f"{gateway.name} has probed the MTU of every path since the guide's last step",
                           is_measured, explain=lambda: gateway.said("tunnels", "-o", "wide"), seconds=2 * PATIENCE)
    pair.report.eventually(f"the status of {gateway.name} is then OK", is_ok, explain=lambda: gateway.said("status"))
    too_large = {key: frames for key, frames in gateway.drops().items() if key[0] == "mtu_exceeded" and frames}
    pair.report.check(f"{gateway.name} has dropped nothing as too large", not too_large, too_large)


def _check_full_size(pair: Pair, forwarder: str, guests: Mapping[str, int], vid: int) -> None:
    is_forwarding = wait_until(lambda: pair.holder() == forwarder, PATIENCE, 0.2)
    failed = [cable for cable, station in guests.items() if not _exchanges_full_size(pair, cable, station, vid)]
    pair.report.check(f"with {forwarder} forwarding, 1500 bytes pass both ways between the server and {', '.join(guests)}",
                      is_forwarding and not failed, f"the forwarder is {pair.holder(0)}; not reached: {failed}")


def _exchanges_full_size(pair: Pair, cable: str, station: int, vid: int) -> bool:
    down = numbered.frame(SERVER, 0, vid, station).ljust(_FULL_SIZE + 4, b"\0")
    up = numbered.frame(station, 0, None, SERVER).ljust(_FULL_SIZE, b"\0")
    with contextlib.closing(Port(pair.stations, "server")) as server, contextlib.closing(Port(pair.stations, cable)) as guest:
        def has_packet(port: Port, sent: bytes) -> bool:
            return any(frame.raw.endswith(sent[-1500:]) for frame in port.recorder.since())

        def exchange() -> bool:
            server.send(down)
            guest.send(up)
            return has_packet(guest, down) and has_packet(server, up)
        return bool(wait_until(exchange, PATIENCE, 0.1))
