"""Rules CL4 to CL6 and CL8 of docs/design/claims.md: two gateways and a compute host, without a witness."""

from ..netns import wait_until
from ..parts import Part, Tier
from ..port_filters import DROP_PROBES, FROM_TRUNK, drop_vlan, dropping
from .pair import GATEWAYS
from .rack import HOLD_SECONDS, PATIENCE, VIDS, Rack

PART = Part(tier=Tier.CI)
VOTER, OTHER = GATEWAYS


def run(report):
    report.title("Two gateways without a witness")
    with Rack(report) as rack:
        rack.form(witness=False)
        _silent_underlay(rack)
        _storm_control(rack)
        _missing_vlan(rack)
        _handovers(rack)
        _silence(rack)


def _silent_underlay(rack):
    rack.change(VOTER, "set", "tunnelZones/dc", "bfd=off")
    rack.change(VOTER, "wait", "--for=programmed")
    mend = rack.blackhole(OTHER)
    rack.check(f"without BFD, the underlay of {OTHER} falls silent, and {VOTER} takes its VLANs", rack.forwards_all(VOTER))
    rack.check(f"{OTHER} names the fault", rack.gateways[OTHER].wait_reason("UNDERLAY_SILENT", seconds=PATIENCE))
    mend()
    rack.check("until a next hop answers", rack.gateways[OTHER].wait_reason("UNDERLAY_SILENT", there=False, seconds=PATIENCE))
    rack.change(VOTER, "apply", "-f", "-", text=rack.document())
    rack.change(VOTER, "wait", "--for=programmed")


def _storm_control(rack):
    with dropping(rack.segment, VOTER, DROP_PROBES, (FROM_TRUNK,)):
        has_moved = wait_until(lambda: OTHER in rack.forwarders().values(), 2.5 * HOLD_SECONDS, 0.2)
        rack.check(f"the switch drops the claims of {VOTER}, whose other floods arrive, so nothing moves", not has_moved)


def _missing_vlan(rack):
    expected = dict.fromkeys(VIDS, VOTER) | {"red": OTHER}
    with dropping(rack.segment, VOTER, drop_vlan(VIDS["red"])):
        rack.check(f"CL8: the switch port of {VOTER} loses a VLAN, which claims show without trunk probes",
                   rack.gateways[VOTER].wait_reason("VLAN_MISSING", seconds=PATIENCE))
        rack.check(f"{OTHER} takes that VLAN, and no other", rack.flows() and rack.forwarders() == expected)
        trace = ("trace", "--port", f"t-{VOTER}", "--vlan", str(VIDS["red"]))
        cause = f"is no backup for VLAN {VIDS['red']}: the switch port of t-{VOTER} does not carry it"
        rack.report.eventually("`trace` names the fault of the trunk that now stands by",
                               lambda: rack.gateways[VOTER].said(*trace), lambda said: cause in said)
    rack.check("the condition ends after the repair",
               rack.gateways[VOTER].wait_reason("VLAN_MISSING", there=False, seconds=PATIENCE))


def _handovers(rack):
    plug = rack.unplug(VOTER)
    rack.check(f"CL4: the trunk of {VOTER} is cut, and {OTHER} takes its VLANs", rack.forwards_all(OTHER))
    rack.check(f"SINGLE_FAILURE names {OTHER}",
               wait_until(lambda: f"host {OTHER}" in str(rack.messages(OTHER, "SINGLE_FAILURE")), PATIENCE, 0.3))
    refused = rack.ask(VOTER, "drain", OTHER)
    rack.check(f"meanwhile {OTHER} cannot be drained",
               "no other host is ready" in refused.stderr and not rack.messages(VOTER, "DRAINED"))
    plug()
    rack.check("CL6: they stay there when the trunk returns", rack.forwards_all(OTHER, HOLD_SECONDS))

    rack.change(VOTER, "drain", OTHER)
    rack.check(f"CL4: {OTHER} is drained, and {VOTER} takes all VLANs", rack.forwards_all(VOTER))
    rack.change(VOTER, "undrain", OTHER)

    rack.shut_down(VOTER)
    rack.check(f"CL5: {VOTER}, the only voter, stops in order, and {OTHER} forwards", rack.forwards_all(OTHER, HOLD_SECONDS))
    rack.boot(VOTER)
    rack.check("CL3: it starts again and opens nothing", rack.forwards_all(OTHER, HOLD_SECONDS))


def _silence(rack):
    rack.kill(OTHER)
    rack.check(f"CL5: {OTHER} is killed, and silence moves nothing", rack.stays_down(HOLD_SECONDS + 1))
    rack.check(f"{VOTER} says FAILED", wait_until(lambda: rack.status(VOTER).get("health") == "HEALTH_FAILED", PATIENCE, 0.3))
    rack.boot(OTHER)
    rack.check("traffic returns with the gateway", rack.flows())

    rack.change(VOTER, "set", "gatewayBridges/gw", "failoverWithoutWitness=true")
    rack.change(VOTER, "wait", "--for=programmed")
    thaw = rack.freeze(OTHER)
    rack.check(f"CL5: with `failoverWithoutWitness`, {VOTER} takes over from a frozen {OTHER}", rack.forwards_all(VOTER))
    thaw()
    rack.check("which forwards nothing when it wakes up", rack.forwards_all(VOTER, HOLD_SECONDS))
    rack.kill(VOTER)
    rack.check(f"and takes over when {VOTER} is killed", rack.forwards_all(OTHER))
