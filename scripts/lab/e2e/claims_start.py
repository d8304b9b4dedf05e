"""Rules CL2, CL3 and CL7 of docs/design/claims.md: whatever its disk says, a starting gateway is no second forwarder."""

from ..netns import run as execute
from ..netns import wait_until
from ..parts import Part, Tier
from .pair import GATEWAYS
from .rack import HOLD_SECONDS, PATIENCE, Rack

PART = Part(tier=Tier.CI)
KEPT, REBOOTED = GATEWAYS


def run(report):
    report.title("A gateway boots from a wrong disk")
    with Rack(report) as rack:
        rack.form(witness=False)
        rack.check("the static election gives VLANs to both gateways",
                   wait_until(lambda: set(rack.forwarders().values()) == set(GATEWAYS), PATIENCE, 0.1))
        before_leases = rack.snapshot(REBOOTED)
        rack.add_witness()
        rack.kill(REBOOTED)
        rack.check(f"{REBOOTED} is killed, and {KEPT} takes over", rack.forwards_all(KEPT))
        _old_state(rack, before_leases)
        _no_state(rack)
        _two_forwarders(rack)


def _both_name_the_conflict(rack):
    def names(host, other):
        return any(other in message and "another cluster" in message for message in rack.messages(host, "FORWARDER_CONFLICT"))
    return wait_until(lambda: names(KEPT, REBOOTED) and names(REBOOTED, KEPT), PATIENCE, 0.3)


def _old_state(rack, snapshot):
    rack.disks[REBOOTED].restore(snapshot.folder)
    heal = rack.cut(REBOOTED)
    rack.boot(REBOOTED)
    rack.check("CL3: with a disk from before the leases, and without management, it opens no VLAN",
               rack.forwards_all(KEPT, HOLD_SECONDS + 1))
    rack.kill(REBOOTED)
    heal()


def _no_state(rack):
    rack.lose_state(REBOOTED)
    rack.boot(REBOOTED)
    rack.check("with an empty state folder, both gateways report two clusters", _both_name_the_conflict(rack))
    rack.check("CL3: and it opens no VLAN", rack.forwards_all(KEPT, 1))
    rack.kill(REBOOTED)


def _two_forwarders(rack):
    """Cut off on every path, the gateway cannot know better. The underlay returns first, so no frame needs to come twice."""
    def has_open_vlans():
        return any(port.get("forwardingVids") for port in rack.gateways[REBOOTED].read("ports")["ports"])

    execute("ip", "-n", rack.segment, "link", "set", REBOOTED, "nomaster")
    mend_underlay = rack.blackhole(REBOOTED)
    rack.boot(REBOOTED)
    rack.check("CL2: where it hears nobody, it opens its VLANs", wait_until(has_open_vlans, PATIENCE, 0.2))
    mend_underlay()
    rack.check("CL7: it yields once the two clusters hear each other", wait_until(lambda: not has_open_vlans(), PATIENCE, 0.2))
    execute("ip", "-n", rack.segment, "link", "set", REBOOTED, "master", "lan")
    rack.check(f"{KEPT} does not, and both name the cause", _both_name_the_conflict(rack) and rack.forwards_all(KEPT, 1))
