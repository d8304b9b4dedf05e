"""Every VLAN there is: 4094 links on one trunk, each to its own bridge."""

import time

from ..expectations import equals, is_balanced
from ..netns import PATIENCE, wait_until
from ..wire import BROADCAST, Tag, ethernet
from .rig import Rig

VIDS = range(1, 4095)
NOTHING = "hosts: [{name: gw-a}]\n"
BURST = 32  # frames in flight at a time: far less than any ring


def site():
    """4094 bridges, each linked to the VID of its number on trunk t1."""
    bridges = "\n".join(f"  - {{name: b{vid}}}" for vid in VIDS)
    links = "\n".join(f"  - {{gatewayBridge: gw, vid: {vid}, bridge: b{vid}}}" for vid in VIDS)
    return f"""\
hosts: [{{name: gw-a}}]
bridges:
{bridges}
gatewayBridges: [{{name: gw}}]
trunks: [{{name: t1, gatewayBridge: gw, host: gw-a, interface: t1, stormControl: {{broadcast: unlimited}}}}]
vlanLinks:
{links}
"""


def far_side():
    """A second network with the same bridges, its VIDs counting down: nothing matches by luck."""
    links = "\n".join(f"  - {{gatewayBridge: far, vid: {4095 - vid}, bridge: b{vid}}}"
                      for vid in VIDS)
    return f"""\
gatewayBridges: [{{name: far}}]
trunks: [{{name: t2, gatewayBridge: far, host: gw-a, interface: t2, stormControl: {{broadcast: unlimited}}}}]
vlanLinks:
{links}
"""


def station(vid):
    """The address of the station in a VLAN; one address would do, but this also fills the table."""
    return f"52:54:00:01:{vid >> 8:02x}:{vid & 0xff:02x}"


def _frame(vid, destination, source):
    return ethernet(destination, source, 0x88B5, bytes(range(100)), (Tag(vid, pcp=3),))


def run(report):
    report.title("4094 VLANs")
    with Rig(report, ("t1", "t2")) as rig:
        rig.start(NOTHING, 0)
        began = time.monotonic()
        rig.apply(site())
        report.say(f"4094 VLAN links, each to its own bridge, are applied and programmed in {time.monotonic() - began:.2f} s.")
        rig.apply(far_side())
        rig.gateway.wait_link_up(2)
        _forward(report, rig, "t1", "t2", BROADCAST)
        _forward(report, rig, "t2", "t1", None)

        def entries():
            return rig.gateway.read("status", check=False).get("macTable", {}).get("entries")
        report.eventually("every bridge learned one station on each side",
                          entries, equals(str(2 * len(VIDS))))
        report.eventually("the accounting difference is 0", rig.gateway.accounting, is_balanced)


def _forward(report, rig, source, target, destination):
    """One frame in every VLAN; in the second direction they go to the stations of the first."""
    mark = rig.ports[target].recorder.mark()
    expected = {}
    vids = list(VIDS)
    for start in range(0, len(vids), BURST):
        for vid in vids[start:start + BURST]:
            far = 4095 - vid
            if destination:
                sent, wanted = (_frame(number, destination, station(vid))
                                for number in (vid, far))
            else:  # the station of bridge b`far` learned behind t1 in VLAN `far`
                sent, wanted = (_frame(number, station(far), "52:54:00:02:00:01")
                                for number in (vid, far))
            expected[far] = wanted
            rig.ports[source].send(sent)
        count = len(expected)
        if not _wait_count(rig, target, mark + count):
            break
    got = {seen.vid: seen.raw for seen in rig.ports[target].recorder.since(mark)}
    wrong = [vid for vid in expected if got.get(vid) != expected[vid]]
    number = rig.ports[target].recorder.mark() - mark
    kind = "broadcast" if destination else "unicast"
    report.check(f"a {kind} in each of the 4094 VLANs of {source} leaves {target} once, in the right "
                 "VLAN", not wrong and number == len(expected),
                 f"{len(wrong)} wrong or missing, first VLANs {wrong[:5]}; {number} frames captured; {rig.gateway.drops()}")


def _wait_count(rig, wire, count):
    return wait_until(lambda: rig.ports[wire].recorder.mark() >= count, PATIENCE, every=0.001)
