"""Somebody on the cable between a gateway and its LACP partner who says what is wrong, false, or too much.

What breaks the standard's format changes nothing. What keeps it is believed, as it has to be: then the status names
what was heard, the other link carries on, and the partner's next word puts it right.
"""

import contextlib
import socket
import threading
import time

from ..aggregate import Lacpdu
from ..expectations import is_balanced
from ..netns import PATIENCE, Lab, inside, wait_until
from ..stream import Stream
from . import aggregation
from .frames import bpdu

CABLE = "b1"  # the switch's end; the gateway's is eth1
FLOOD = 30_000
STRANGER = "02:66:6f:72:65:67"
ETH_P_ALL = 3


class Intruder:
    """Sends on a cable whatever it likes, and has heard what both ends say of themselves."""

    def __init__(self, namespace, device):
        with inside(namespace):
            self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
        self._socket.bind((device, ETH_P_ALL))
        self._socket.settimeout(0.1)
        self.switch = self._hear(outgoing=True)
        self.gateway = self._hear(outgoing=False)

    def _hear(self, outgoing):
        deadline = time.monotonic() + 40  # a slow partner speaks every 30 s
        while time.monotonic() < deadline:
            try:
                raw, (_, _, kind, _, _) = self._socket.recvfrom(2048)
            except TimeoutError:
                continue
            if raw[12:15] == b"\x88\x09\x01" and (kind == socket.PACKET_OUTGOING) == outgoing:
                return Lacpdu.read(raw)
        raise AssertionError("one end says nothing")

    def send(self, *frames):
        for raw in frames:
            self._socket.send(raw)

    @contextlib.contextmanager
    def repeating(self, raw):
        """Sends a frame ten times a second during the body, however long its steps take."""
        ended = threading.Event()

        def repeat():
            while not ended.wait(0.1):
                self.send(raw)
        self.send(raw)
        thread = threading.Thread(target=repeat)
        thread.start()
        try:
            yield
        finally:
            ended.set()
            thread.join()

    def close(self):
        self._socket.close()


def broken(switch):
    """{what is wrong: frames}. Each says that the switch has left, to whoever believes it."""
    left = switch.but(actor_state=switch.actor_state & ~Lacpdu.SYNC)
    raw = left.bytes()
    return {
        "cut off anywhere": [raw[:octets] for octets in range(15, 14 + 110, 7)],
        "an actor of 21 octets, a collector of 15": [left.bytes(lengths=(21, 20, 16)),
                                                     left.bytes(lengths=(20, 20, 15))],
        "with a VLAN tag": [raw[:12] + b"\x81\x00\x00\x64" + raw[12:]],
        "to other addresses": [bytes.fromhex(to) + raw[6:] for to in ("0180c2000000", "0180c200000e", "ffffffffffff")],
        "other slow protocols": [raw[:14] + bytes([subtype]) + raw[15:] for subtype in (0, 3, 4, 10, 255)]}


def run(report):
    report.title("A stranger on the cable to an LACP partner")
    with Lab() as lab:
        net = aggregation.Network(lab, quiet=True)
        net.gateway.start(aggregation.SITE)
        both = tuple(aggregation.MEMBERS.values())
        report.check("both links are in use", net.wait_enabled(*both) and net.gateway.wait_link_up(2)
                     and wait_until(lambda: _is_whole(net), PATIENCE, 0.1))
        stranger = Intruder(net.switch_space, CABLE)
        stream = Stream(net.machine.namespace, net.server.namespace, net.server.v4)
        try:
            _broken(report, net, stranger)
            _believed(report, net, stranger)
            _too_much(report, net, stranger)
        finally:
            stranger.close()
        returned = stream.wait_delivery()
        _, figures = stream.stop(lossy=True).verdict()
        report.check(f"a stream passes, and nothing came twice: {figures}", returned and stream.doubled == 0)
        report.eventually("every frame is accounted for", net.gateway.accounting, is_balanced)


def _is_whole(net):
    """Both links are in use, as both ends see it."""
    out = any(reason == "LAG_MEMBER_OUT" for reason, _ in net.gateway.reasons())
    return not out and net.enabled() == set(aggregation.MEMBERS.values())


def _broken(report, net, stranger):
    for what, frames in broken(stranger.switch).items():
        before = net.gateway.accounting()["received"]
        stranger.send(*frames)
        heard = wait_until(lambda: net.gateway.accounting()["received"] >= before + len(frames), PATIENCE)
        report.check(f"LACP {what}: nothing changes", heard and _is_whole(net), net.gateway.reasons())


def _believed(report, net, stranger):
    """Each is repeated until the status has it: the partner contradicts once a second."""
    switch, gateway = stranger.switch, stranger.gateway
    left = switch.but(actor_state=switch.actor_state & ~Lacpdu.SYNC)
    unknown = b"\x42\x04\xab\xcd"  # a TLV that no standard has yet
    for what, false, words in (
            ("of a version to come, with a TLV that nobody knows: it is understood",
             left.bytes(version=9, further=unknown),
             "keeps the link out of sync"),
            ("of another system: the link leads elsewhere", switch.but(actor_system=STRANGER).bytes(), STRANGER),
            ("of the gateway itself: the cable leads back", gateway.bytes(), "loops back to this LAG")):
        def says(words=words):
            return words in net.gateway.cli("status", check=False).stdout
        with stranger.repeating(false):
            is_said = wait_until(says, PATIENCE, 0.05)
        report.check(f"LACP {what}", is_said, net.gateway.cli("status", check=False).stdout)
        # What the switch has sent by the link before it heard of that is lost.
        report.eventually("and a machine reaches the server by the other link", lambda: net.machine.reaches(net.server))
        report.eventually("the partner's next words put it right",
                          lambda: _is_whole(net), explain=lambda: net.gateway.cli("status", check=False).stdout)


def _too_much(report, net, stranger):
    frames = {"LACPDUs": stranger.switch.bytes(), "BPDUs that tell of a change": bpdu(flags=1)}
    for what, raw in frames.items():
        begin = time.monotonic()
        stranger.send(*[raw] * FLOOD)
        rate = FLOOD / (time.monotonic() - begin)
        over = wait_until(lambda: any(reason == "bpdu_rate_limit" for reason, _ in net.gateway.drops()), PATIENCE)
        report.check(f"{FLOOD} {what}, {rate:.0f} a second: those beyond the budget are dropped and named", over,
                     net.gateway.drops())
        report.check("both links stay in use, and a machine reaches the server",
                     wait_until(lambda: _is_whole(net), PATIENCE)
                     and wait_until(lambda: net.machine.reaches(net.server), PATIENCE),
                     net.gateway.cli("status", check=False).stdout)
