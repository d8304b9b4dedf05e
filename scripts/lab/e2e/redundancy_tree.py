"""Overlay traffic follows the spanning tree. `redundancy_switches` has the whole list of faults."""

import time
from operator import methodcaller

from ..busy import busy_control_thread
from ..netns import run as execute
from ..netns import wait_until
from ..parts import Part, Tier, Weight
from ..report import Report
from .pair import GATEWAYS
from .rack import PATIENCE, sibling
from .redundancy_switches import DIRECT_CUT, Fault, inject
from .two_switches import WEST, RingRack, Rstp, SpanRack, Stp

PART = Part(weight=Weight.HEAVY, tier=Tier.CI)
_PSEUDOWIRE_HOLD_SECONDS = 3  # on the rack's timers


def run(report: Report) -> None:
    report.title("VLANs leave a gateway whose only trunk is blocked")
    with RingRack(report, Stp) as rack:
        # The blocked port must not open by itself before a busy machine has moved the VLANs.
        execute("ip", "-n", rack.spaces[WEST], "link", "set", "phy", "type", "bridge", "max_age", 4000)
        rack.form()
        name = rack.forwarders()["red"]
        inject(rack, Fault(f"the open trunk of {name} is pulled", methodcaller("pull", (WEST, name))))
        rack.check("the other gateway forwards all VLANs", rack.forwards_all(sibling(name)))
    report.title("A pseudowire joins two switches that have lost their cable")
    with SpanRack(report, Rstp) as rack:
        rack.form(silent=("red", "green"))
        rack.introduce_silent_hosts()
        rack.check("a looped frame misplaces a silent VM, which only the topology change can mend",
                   wait_until(lambda: rack.loop_silent_vms() or rack.down(), PATIENCE, 1))
        inject(rack, DIRECT_CUT)
        rack.check("status says that both gateways are now needed",
                   wait_until(lambda: "pseudowire" in str(rack.messages(rack.HOSTS[0], "SINGLE_FAILURE")), PATIENCE, 0.3))
        _busy_control_thread(rack)


def _busy_control_thread(rack: SpanRack) -> None:
    """The pseudowire is the only path between the switches. Its gates close unless hellos go on."""
    name, first = rack.HOSTS[0], rack.streams.mark()
    with busy_control_thread(rack.process(name).pid):
        time.sleep(_PSEUDOWIRE_HOLD_SECONDS + 1)
        reasons = {one["reason"] for host in GATEWAYS for one in rack.status(host).get("conditions", [])}
        passes = rack.flows()
    rack.check("a busy control thread cuts no pseudowire, and stalls no worker",
               passes and rack.streams.longest_loss(rack.streams.ways, first) < _PSEUDOWIRE_HOLD_SECONDS
               and not reasons & {"PSEUDOWIRE_DOWN", "WORKER_STALLED"})
