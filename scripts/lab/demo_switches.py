"""The demo's last act: a trunk to each of two switches, whose spanning tree runs through the gateways."""

from .demo_report import DemoReport
from .e2e.pair import GATEWAYS
from .e2e.two_switches import DIRECT, EAST, WEST, SpanRack, Stp
from .expectations import equals

PICTURE = """\
    servers --- west switch ======= east switch --- servers     Linux bridges with spanning tree
                     |                   |
                 +---+---+           +---+---+
                 | gw-a  |...........| gw-b  |                  a pseudowire carries BPDUs and data
                 +---+---+           +---+---+
                   ==+= IP fabric: VXLAN +== cn-1 --- machines
"""


def network(report: DemoReport) -> SpanRack:
    return SpanRack(report, Stp)


def play(report: DemoReport, rack: SpanRack) -> None:
    report.title("The third network: two switches, and the cable between them is pulled")
    report.line(PICTURE)
    rack.form(witness=False)
    streams, spare = rack.streams, (EAST, GATEWAYS[1])
    assert streams is not None
    report.eventually("BPDUs cross the gateways, so the east switch blocks its port to gw-b",
                      lambda: (rack.states()[spare], rack.pseudowire_problem()), equals(("alternate", None)))
    flowed, first = rack.flows(), streams.mark()
    rack.pull((WEST, DIRECT))
    rack.check("without the cable that port opens: all servers and machines reach each other, and no frame arrives twice",
               flowed and rack.flows() and rack.states()[spare] == "forwarding")
    gap = max(streams.outcome(way, first).gap_ms for way in streams.ways) / 1000
    report.say(f"The longest gap was {gap:.1f} s. The switch takes {Stp.OPEN_SECONDS} s to open a port.")
