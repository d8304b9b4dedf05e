"""A server on the VLAN that has an `external` port in OVN, as Neutron makes for `baremetal`. It hardly ever sends."""

import contextlib
import itertools

from .. import numbered
from ..capture import Port
from ..expectations import equals
from ..netns import PATIENCE, wait_until
from .ovn_pair import OvnPair
from .pair import GATEWAYS, VID

_SERVER, _GUEST = 101, 11
_MAC = numbered.address(_SERVER)
_FRAMES = 20
# Longer than a gateway takes to report a duplicate MAC.
_AGEING_SECONDS = 11
_numbers = itertools.count(1)


def quiet_server(pair: OvnPair, network_node: str) -> None:
    report, central, gateways = pair.report, pair.central, pair.gateways
    central.nbctl("ha-chassis-group-add", "nodes", "--", "ha-chassis-group-add-chassis", "nodes", network_node, "1")
    group = central.run("ovn-nbctl", "--bare", "--columns=_uuid", "find", "ha_chassis_group", "name=nodes").strip()
    central.nbctl("lsp-add", "web", "metal", "--", "lsp-set-addresses", "metal", _MAC, "--", "lsp-set-type", "metal", "external",
                  "--", "set", "logical_switch_port", "metal", f"ha_chassis_group={group}")
    report.eventually("OVN lists the MAC of an external port behind its network node",
                      lambda: all(_MAC in gateway.said("fabric", "macs") for gateway in gateways.values()))
    _reaches(pair, "that has never sent")

    wait_until(pair.is_redundant, PATIENCE, 0.2)
    old = pair.holder()
    (new,) = set(GATEWAYS) - {old}
    gateways[new].cli("set", "bridges/web", f"ageing={_AGEING_SECONDS}s")
    _speak(pair, old)
    plug = pair.unplug(old)
    report.eventually("the other gateway takes over", pair.holder, equals(new))
    _reaches(pair, "after a takeover")

    _speak(pair, new)
    has_aged = wait_until(lambda: not _is_local(pair, new), 2 * _AGEING_SECONDS + PATIENCE, 0.5)
    report.check("the server's MAC ages", has_aged, gateways[new].macs(mac=_MAC))
    _reaches(pair, "whose MAC has aged")
    report.check("no gateway has taken the server for a duplicate",
                 not any("FABRIC_MAC_DUPLICATE" in gateway.said("events") for gateway in gateways.values()))
    plug()
    gateways[new].cli("set", "bridges/web", "ageing=300s")
    central.nbctl("lsp-del", "metal")
    pair.settle()


def _is_local(pair: OvnPair, name: str) -> bool:
    return _MAC in pair.gateways[name].said("fabric", "macs", "--local")


def _speak(pair: OvnPair, forwarder: str) -> None:
    def is_learned() -> bool:
        numbered.speak(pair.stations, "server", _SERVER, VID)
        return _is_local(pair, forwarder)
    pair.report.eventually(f"the server sends, and {forwarder} learns its MAC", is_learned)


def _reaches(pair: OvnPair, what: str) -> None:
    with contextlib.closing(Port(pair.stations, "server")) as server, contextlib.closing(Port(pair.stations, "hv-1")) as guest:
        def arrivals(frames: int, seconds: float) -> int:
            frame = numbered.frame(_GUEST, next(_numbers), None, _SERVER)

            def count() -> int:
                return sum(frame[12:] in seen.raw for seen in server.recorder.since())
            for _ in range(frames):
                guest.send(frame)
            wait_until(lambda: count() >= frames, seconds)
            # A copy too many may be on its way.
            wait_until(lambda: count() > frames, 0.2)
            return count()
        seen = arrivals(_FRAMES, PATIENCE if wait_until(lambda: arrivals(1, 0.5), PATIENCE) else 1)
    pair.report.check(f"a guest reaches a quiet server {what}, with each frame once", seen == _FRAMES, f"{seen} of {_FRAMES}")
