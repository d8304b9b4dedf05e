"""An MTU or a MAC limit becomes a condition once it costs frames or learning."""

from ..expectations import has, lacks
from ..report import Report
from .frames import GUEST, frame
from .rig import Rig

_SITE = """\
hosts: [{name: gw-a}]
bridges: [{name: web, macLimit: 1}]
accessPorts:
  - {name: wide, bridge: web, host: gw-a, interface: wide, macLimit: 1}
  - {name: narrow, bridge: web, host: gw-a, interface: narrow}
"""


def run(report: Report) -> None:
    report.title("Limits of a port")
    with Rig(report, ("wide", "narrow"), mtu={"wide": 1508}) as rig:
        rig.start(_SITE, 2)
        conditions = rig.gateway.conditions
        rig.play(("wide", frame(payload=bytes(1500))))
        report.eventually("the first MAC is learned", rig.gateway.macs)
        report.check("harmless limits are no condition", lacks("PORT_MTU", "MAC_LIMIT_REACHED")(conditions()), conditions())
        rig.play(("wide", frame(payload=bytes(1501))), ("wide", frame(src=GUEST)))
        report.eventually("one long frame names both MTUs", conditions,
                          has("PORT_MTU", "from wide (MTU 1508) are dropped, because narrow has an MTU of 1500"))
        for name in ("accessPorts/wide", "bridges/web"):
            report.eventually(f"one MAC too many names {name}", conditions, has("MAC_LIMIT_REACHED", name))
        rig.apply(_SITE.replace("macLimit: 1", "macLimit: 2"))
        report.eventually("raising the limits ends that", conditions, lacks("MAC_LIMIT_REACHED"))
