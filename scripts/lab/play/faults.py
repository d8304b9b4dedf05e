"""The hidden faults of the game. Each is in the network around Sluice, and leaves every link up."""

import itertools
import random
from collections.abc import Callable
from dataclasses import dataclass

from ..netns import LabError, run
from ..switch import Trunk
from .site import ALL_VLANS, BRIDGES, GATEWAYS, TRUNK, UNDERLAY_MTU, UPLINK, VTEP, VTEP_VID, VTEP_VNI, Site


@dataclass(frozen=True)
class Fault:
    cause: str
    # How Sluice shows it.
    evidence: str
    repair: Callable[[], object]
    # Told after the repair.
    recovery: str = "Sluice notices within half a minute."


def _pick_forwarder(site: Site) -> tuple[str, int]:
    """A gateway and a VLAN with traffic that it forwards, so that the fault has an effect."""
    choices = [(name, vid) for name in GATEWAYS for vid in site.forwarded_vids(name) if vid in BRIDGES]
    if not choices:
        raise LabError("no gateway forwards a server's VLAN; `map` shows what is stopped or pulled")
    return random.choice(choices)


def _silence_trunk(site: Site) -> Fault:
    gateway, _ = _pick_forwarder(site)
    site.trunks[gateway].set_silent(True)
    return Fault(f"The cable from {TRUNK} of {gateway} to the switch keeps its carrier and drops every frame.",
                 "`sluice status --all-hosts` reports TRUNK_SILENT.", lambda: site.trunks[gateway].set_silent(False),
                 "Sluice notices within a minute. VLANs move back only with `sluice rebalance`.")


def _remove_vlan(site: Site) -> Fault:
    gateway, vid = _pick_forwarder(site)
    site.trunks[gateway].set_mode(Trunk(ALL_VLANS.allowed - {vid}))
    return Fault(f"VLAN {vid} is missing on the switch port that leads to {gateway}.",
                 "`sluice status --all-hosts` reports VLAN_MISSING.", lambda: site.trunks[gateway].set_mode(ALL_VLANS))


def _lower_mtu(site: Site) -> Fault:
    gateway, _ = _pick_forwarder(site)
    link = ("ip", "-n", site.fabric.space, "link", "set", gateway)
    run(*link, "mtu", 1500)

    def repair() -> None:
        run(*link, "mtu", UNDERLAY_MTU)
        for host, peer in (*itertools.permutations(site.hosts, 2), (gateway, VTEP)):
            if gateway in (host, peer):
                site.hosts[host].cli("ping", peer, "--count", "1", check=False)
    return Fault(f"The underlay has an MTU of 1500 on the way to {gateway}, so full-size packets do not fit into VXLAN.",
                 f"`sluice status --all-hosts` reports PATH_MTU on the way to {gateway}.", repair,
                 "Each narrow path got a `sluice ping`, without which Sluice would measure it again within 10 minutes.")


def _silence_uplink(site: Site) -> Fault:
    gateway, _ = _pick_forwarder(site)
    link = ("ip", "-n", site.fabric.space, "link", "set", gateway)
    run(*link, "nomaster")
    return Fault(f"The underlay drops every frame from and to {UPLINK} of {gateway}, which keeps its carrier.",
                 f"`sluice status --all-hosts` reports UNDERLAY_SILENT at {gateway}.",
                 lambda: run(*link, "master", "segment"),
                 "Sluice notices within half a minute. VLANs move back only with `sluice rebalance`.")


def _add_gateway(site: Site) -> Fault:
    site.vtep.shell(f"ip link set {TRUNK} up master br{VTEP_VNI}")
    return Fault(f"{VTEP} bridges its spare cable {TRUNK} into VLAN {VTEP_VID}, like an old gateway that was left on.",
                 f"`sluice status --all-hosts` reports LOOP_CUT, and names {VTEP}.",
                 lambda: site.vtep.shell(f"ip link set {TRUNK} down nomaster"))


def _mistype_vni(site: Site) -> Fault:
    device, wrong, gateways = f"vx{VTEP_VNI}", VTEP_VNI * 10, [site.fabric.legs[name].v4 for name in GATEWAYS]
    site.vtep.shell("\n".join([
        f"ip link delete {device}", f"ip link add {device} up master br{VTEP_VNI} type vxlan id {wrong} dstport 4789",
        *(f"bridge fdb append 00:00:00:00:00:00 dev {device} dst {address}" for address in gateways)]))
    return Fault(f"{VTEP} uses VNI {wrong} for VLAN {VTEP_VID}, in place of {VTEP_VNI}.",
                 "`sluice status --all-hosts` reports VTEP_MISMATCH, with its address and the VNI.", site.vtep.run_script,
                 "The pings return at once, and the warning ends after half a minute.")


KINDS: dict[str, Callable[[Site], Fault]] = {
    "silent-trunk": _silence_trunk, "missing-vlan": _remove_vlan, "silent-uplink": _silence_uplink, "small-mtu": _lower_mtu,
    "second-gateway": _add_gateway, "wrong-vni": _mistype_vni}
