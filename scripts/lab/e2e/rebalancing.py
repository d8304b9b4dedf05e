"""`sluice rebalance` after a drain, on the rig of `redundancy_many`, with numbered broadcasts on a sample of the VLANs."""

import json

from ..netns import PATIENCE, wait_until
from ..tally import Place, Tally, Way
from ..timers import LEASE_SECONDS, Stalls, check_lossless
from .pair import GATEWAYS

_PER_SECOND = 50
_NEW_VIDS = range(4055, 4095)


def guest(vid):
    """The compute host's interface in the bridge of a sampled VLAN."""
    return f"guest{vid}"


def run(report, pair, sample, links):
    """`sample` has the VIDs whose bridges have a guest, of `links` linked ones."""
    drained, other = GATEWAYS
    host = pair.gateways[other]
    streams = _streams(pair, sample)
    report.check(f"broadcasts pass both ways in VLANs {sample}", streams.wait_flow(0.3, PATIENCE))
    first = streams.mark()
    undrained = []

    def drain():
        host.cli("drain", drained, check=False)
        undrained[:] = [host.cli("undrain", drained, check=False).stdout]
    report.check("after a drain one gateway has all VLANs, and `undrain` suggests a rebalance",
                 _wait_counts(host, lambda counts: counts == [0, links] and "`sluice rebalance`" in undrained[0], drain),
                 (_counts(host), undrained))

    wait_until(lambda: host.cli("set", f"trunks/t-{drained}", f"preferred={sample[0]}", check=False).returncode == 0, PATIENCE)
    plan = {"moves": [], "unmovedVlans": None}

    def is_planned():
        if _counts(host) != [0, links]:  # a stall has caused a fail-over
            drain()
        plan.update(json.loads(host.cli("rebalance", "--dry-run", "-o", "json", check=False).stdout or "{}"))
        return plan["moves"] and plan["unmovedVlans"] == links // 2
    wait_until(is_planned, 2 * PATIENCE, 0.2)
    moved = [vid for vid in sample for move in plan["moves"] for span in move["vids"]
             if span["first"] <= vid <= span["last"]]
    report.check(f"the plan moves half of the VLANs, and of the sample {moved}, which has the preferred one",
                 plan["unmovedVlans"] == links // 2 and sample[0] in moved and 1 < len(moved) < len(sample), plan)

    middle, stalls = streams.mark(), Stalls()
    # A stall of the whole machine can make a gateway unsteady, so that the command has to be repeated.
    is_even = _wait_counts(host, lambda counts: all(45 * links <= 100 * count <= 55 * links for count in counts),
                           lambda: report.block(host.cli("rebalance", "--yes", check=False, timeout=200).stdout))
    report.check(f"`rebalance` leaves each gateway 45 to 55 % of the VLANs: {_counts(host)}", is_even)
    report.check("the broadcasts pass afterwards", streams.wait_flow(1, PATIENCE, streams.mark()))
    last = streams.delivered()
    streams.stop()
    for name, span in (("drain", (first, middle)), ("rebalance", (middle, last))):
        outcomes = {way: streams.outcome(way, *span) for way in streams.ways}
        sent, lost = (sum(getattr(one, figure) for one in outcomes.values()) for figure in ("sent", "lost"))
        report.check(f"{name}: no frame arrives twice or in another VLAN ({sent} sent, {lost} lost)",
                     all(one.once for one in outcomes.values()) and not streams.mistagged, streams.strays[:5])
    check_lossless(report, "rebalance", sum(streams.outcome(way, middle, last).lost for way in streams.ways), stalls.seconds())
    if links < _NEW_VIDS.start:
        wait_until(pair.is_redundant, PATIENCE, 0.2)
        _new_vlans(report, host, links)


def _new_vlans(report, host, links):
    stalls, before = Stalls(), _counts(host)
    host.apply(json.dumps({
        "bridges": [{"name": f"b-{vid}", "vni": 10000 + vid} for vid in _NEW_VIDS],
        "vlanLinks": [{"gatewayBridge": "gw", "vid": vid, "bridge": f"b-{vid}"} for vid in _NEW_VIDS]}))
    _wait_counts(host, lambda counts: sum(counts) == links + len(_NEW_VIDS))
    gained = [now - was for now, was in zip(_counts(host), before, strict=True)]
    claim, is_spread = f"{len(_NEW_VIDS)} new VLANs spread over both gateways: {gained}", min(gained) >= len(_NEW_VIDS) // 4
    if not is_spread and stalls.seconds() >= LEASE_SECONDS / 2:
        report.skip(claim, f"the hypervisor took {stalls.seconds():.1f} s of CPU time, which can cause a fail-over")
    else:
        report.check(claim, is_spread)


def _streams(pair, sample):
    places = {"server": Place(pair.stations, "server", None)}
    ways = {}
    for vid in sample:
        places[guest(vid)] = Place(pair.stations, guest(vid))
        ways[f"{vid} to the segment"] = Way((pair.stations, guest(vid)), None, "server", vlan=vid)
        ways[f"{vid} to the overlay"] = Way((pair.stations, "server"), vid, guest(vid), vlan=vid)
    return Tally(pair.lab, "sample", ways, places, _PER_SECOND)


def _counts(host):
    """How many VLANs each gateway says that it forwards."""
    members = {member["name"]: member.get("forwardedVlans", 0) for member in host.cluster()["members"]}
    return [members[name] for name in GATEWAYS]


def _wait_counts(host, is_expected, act=lambda: None):
    """Repeats `act` until the counts are as expected."""
    def holds():
        act()
        return wait_until(lambda: is_expected(_counts(host)), 3, 0.2)
    return wait_until(holds, 4 * PATIENCE, 0.2)
