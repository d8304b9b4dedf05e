"""`sluice capture` and the mirror port, under load, with tshark as the reader."""

import collections
import json
import os
import pty
import re
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from scapy.layers.inet import IP, UDP
from scapy.layers.l2 import ARP, Dot1Q, Ether
from scapy.packet import Raw

from ..expectations import has
from ..netns import PATIENCE, LabError, inside, wait_until
from ..netns import run as execute
from ..parts import Part
from ..report import Report
from .frames import ALL, GUEST, SERVER, frame, q
from .rig import Rig

PART = Part(command="soak operate")
SITE = """\
hosts: [{name: gw-a}]
bridges: [{name: web}, {name: db}]
gatewayBridges: [{name: gw}]
trunks: [{name: t1, gatewayBridge: gw, host: gw-a, interface: t1, loopProbes: false, lldp: false}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}, {gatewayBridge: gw, vid: 20, bridge: db}]
accessPorts:
  - {name: a1, bridge: web, host: gw-a, interface: a1, loopProbes: false}
  - {name: a2, bridge: db, host: gw-a, interface: a2, loopProbes: false}
staticMacs: [{bridge: web, mac: "52:54:00:00:00:01", port: a1}]
"""
LOAD = bytes(Ether(dst=GUEST, src=SERVER) / Dot1Q(vlan=10) / IP(src="10.0.0.1", dst="10.0.0.2")
             / UDP(sport=7000, dport=7000) / Raw(bytes(1400)))
QUESTION = bytes(Ether(dst=ALL, src=SERVER) / Dot1Q(vlan=20) / ARP(hwsrc=SERVER, psrc="10.0.1.1", pdst="10.0.1.2"))
# Sent at a time, so that a packet socket holds them while the machine is busy elsewhere.
BATCH = 100
# More than the daemon's ring and the buffers of the connection hold.
OVERFLOW = 12_000


def run(report: Report) -> None:
    report.title("Capture")
    with Rig(report, ("t1", "a1", "a2", "mon")) as rig:
        rig.start(SITE, 3)
        _under_load(report, rig)
        _ends(report, rig)
        _stalled_reader(report, rig)
        _refusals(report, rig)
        report.title("Mirror port")
        _mirror(report, rig)
        _daemon_stops(report, rig)


def _command(rig: Rig, *arguments: str) -> list[str]:
    return [os.environ["SLUICE"], "--endpoints", f"unix:{rig.gateway.socket}", "--timeout", "40s", "capture", *arguments]


def _start(rig: Rig, *arguments: str) -> "subprocess.Popen[bytes]":
    """A capture that the workers have begun."""
    # The lab itself may run under nohup.
    command = ["env", "--default-signal=HUP", *_command(rig, *arguments)]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    rig.lab.on_close(process.kill)
    assert process.stderr is not None
    said = process.stderr.readline().decode()
    if not said.startswith("capturing on gw-a"):
        raise LabError(f"`sluice capture {' '.join(arguments)}` says: {said}")
    return process


def _result(process: "subprocess.Popen[bytes]") -> dict[str, str]:
    """What a capture into a file says with `-o json`."""
    return dict(json.loads(process.communicate(timeout=PATIENCE)[0]))


def _tshark(path: str, *fields: str, is_whole: bool = True) -> list[tuple[str, ...]]:
    options = [word for field in fields for word in ("-e", field)]
    done = execute("tshark", "-n", "-r", path, "-T", "fields", *options, check=is_whole)
    return [tuple(line.split("\t")) for line in done.stdout.splitlines()]


def _on_wire(rig: Rig, wire: str) -> int:
    """Frames that have arrived at our end of a wire, as the kernel counts them."""
    with inside(rig.peers), open("/proc/thread-self/net/dev", encoding="ascii") as devices:
        return next(int(row[2]) for row in map(str.split, devices) if row[0] == f"{wire}:")


def _send(rig: Rig, count: int) -> int:
    """Sends frames of the load from the trunk to a1, and returns how many of them arrived."""
    before = _on_wire(rig, "a1")
    for sent in range(BATCH, count + 1, BATCH):
        for _ in range(BATCH):
            rig.ports["t1"].send(LOAD)
        goal = before + sent
        if not wait_until(lambda goal=goal: _on_wire(rig, "a1") >= goal, PATIENCE, 0.001):
            break
    return _on_wire(rig, "a1") - before


@contextmanager
def _load(rig: Rig) -> Iterator[None]:
    """Keeps traffic flowing."""
    done = threading.Event()

    def flow() -> None:
        while not done.is_set():
            _send(rig, BATCH)
    thread = threading.Thread(target=flow)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def _under_load(report: Report, rig: Rig) -> None:
    path = rig.lab.path("all.pcapng")
    everything = _start(rig, "--drops", "--direction", "both", "--snaplen", "128", "--for", "10m", "-w", path, "-o", "json")
    questions = _start(rig, "--port", "t1", "--for", "10m", "-c", "1", "arp")
    bridge = _start(rig, "--bridge", "db", "--for", "10m", "-c", "2", "-o", "json")
    began = time.time()
    arrived = _send(rig, 1000)
    rig.play(("t1", frame(q(300))), ("a2", frame(q(7))), ("t1", QUESTION))
    arrived += _send(rig, 1000)
    wait_until(lambda: len(_tshark(path, "frame.number", is_whole=False)) >= 4006, PATIENCE)
    everything.send_signal(signal.SIGINT)
    result = _result(everything)
    report.check("Ctrl-C ends a capture under load, and nothing was missed or lost",
                 (arrived, result) == (2000, {"file": path, "frames": "4006", "missed": "0", "end": "signal"}), (arrived, result))
    rows = _tshark(path, "frame.interface_name", "frame.packet_flags_direction", "frame.comment")
    found = collections.Counter((port, int(direction, 0), comment.partition(":")[0]) for port, direction, comment in rows)
    report.check("tshark shows the ports, the directions and the drop reasons", found == {
        ("trunks/t1", 1, ""): 2002, ("accessPorts/a1", 2, ""): 2000, ("accessPorts/a2", 1, ""): 1, ("accessPorts/a2", 2, ""): 1,
        ("trunks/t1", 1, "drop vlan_unknown"): 1, ("accessPorts/a2", 1, "drop tagged_on_access"): 1}, found)
    rows = _tshark(path, "frame.time_epoch", "frame.len", "frame.cap_len", "vlan.id", "frame.verdict.hw")
    report.check("frames are as on the wire, cut to --snaplen",
                 {(str(len(LOAD)), "128", "10"), (str(len(LOAD) - 4), "128", "")} <= {row[1:4] for row in rows}, rows[0])
    verdicts = sorted(bytes.fromhex(row[4]) for row in rows if row[4])
    report.check("the reason is the verdict, too", verdicts == [b"tagged_on_access", b"vlan_unknown"], verdicts)
    times = [float(row[0]) for row in rows]
    report.check("time stamps are in order and follow the wall clock",
                 times == sorted(times) and began - 1 < times[0] and times[-1] < time.time() + 1, (began, times[0], times[-1]))
    text = questions.communicate(timeout=PATIENCE)[0].decode()
    report.check("the filter `arp` finds one tagged question among the load, and prints it as a line",
                 bool(re.fullmatch(r"[\d:.]+ trunks/t1 rx: .*10\.0\.1\.2.*\n", text)), text)
    lines = [json.loads(line) for line in bridge.communicate(timeout=PATIENCE)[0].splitlines()]
    report.check("--bridge shows the frame as it arrives and as it leaves",
                 [line["port"] for line in lines] == ["trunks/t1", "accessPorts/a2"], lines)


def _ends(report: Report, rig: Rig) -> None:
    path = rig.lab.path("ends.pcapng")
    result = _result(_start(rig, "--for", "200ms", "-w", path, "-o", "json"))
    report.check("--for ends a capture, and tshark reads one without frames",
                 (result["end"], result["frames"], _tshark(path, "frame.number")) == ("time", "0", []), result)
    with _load(rig):
        result = _result(_start(rig, "--vlan", "10", "--size", "100KiB", "-w", path, "-o", "json"))
        size = os.stat(path)
        report.check("--size ends it within that size, in a private file",
                     result["end"] == "size" and 90 << 10 < size.st_size <= 100 << 10 and size.st_mode & 0o777 == 0o600,
                     (result, size))
        capture = _start(rig, "--port", "a1", "-w", "-")
        reader = subprocess.Popen(["tshark", "-n", "-r", "-", "-c", "5", "-T", "fields", "-e", "frame.interface_name"],
                                  stdin=capture.stdout, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        assert capture.stdout is not None and capture.stderr is not None
        capture.stdout.close()
        names = reader.communicate(timeout=PATIENCE)[0].split()
        said = capture.stderr.read().decode()
        report.check("tshark reads the pipe, and its exit ends the capture",
                     (names, capture.wait(PATIENCE)) == (["accessPorts/a1"] * 5, 0) and "closed the pipe" in said, (names, said))
    capture = _start(rig, "--drop-reason", "loop_cut", "-w", path, "-o", "json")
    capture.send_signal(signal.SIGHUP)
    result = _result(capture)
    report.check("after SIGHUP the new capture has replaced the earlier one",
                 (result["end"], _tshark(path, "frame.number")) == ("signal", []), result)
    capture = _start(rig, "--port", "a2", "-w", path, "-o", "json")
    rig.gateway.cli("delete", "accessPorts/a2")
    result = _result(capture)
    report.check("a capture ends when its port is removed", result["end"] == "removed", result)
    rig.apply(SITE)
    rig.gateway.wait_link_up(3, PATIENCE)


def _stalled_reader(report: Report, rig: Rig) -> None:
    capture = _start(rig, "--port", "t1", "--for", "10m", "-w", "-")
    drops = rig.gateway.drops()
    arrived = _send(rig, OVERFLOW)
    report.check("while nobody reads the pipe, every frame is forwarded",
                 arrived == OVERFLOW and rig.gateway.drops() == drops, (arrived, rig.gateway.drops()))
    # Removing its port ends the capture, and what waits is still delivered.
    path = rig.lab.path("stalled.pcapng")
    rig.gateway.cli("delete", "trunks/t1")
    data, said = capture.communicate(timeout=PATIENCE)
    rig.apply(SITE)
    with open(path, "wb") as file:
        file.write(data)
    counts = re.search(r"([\d ]+) frames captured, ([\d ]+) missed", said.decode())
    captured, missed = (int(count.replace(" ", "")) for count in counts.groups()) if counts else (0, 0)
    report.check("the frames that did not fit are reported as missed",
                 missed > 0 and captured + missed == OVERFLOW and len(_tshark(path, "frame.number")) == captured, said)
    blocks = execute("tshark", "-X", "read_format:MIME Files Format", "-r", path, "-V", timeout=120).stdout
    report.check("and the statistics of the pcapng say the same",
                 f"Number of Dropped Packets: {missed}\n" in blocks, blocks[-1500:])


def _refusals(report: Report, rig: Rig) -> None:
    kept = rig.lab.path("stalled.pcapng")
    size = os.path.getsize(kept)
    for arguments, code, words in ((("--port", "t9"), 3, 'no port "t9"'), (("tcp", "and"), 5, "syntax error"),
                                   (("--drop-reason", "vlan_unkown"), 2, "vlan_unknown")):
        done = execute(*_command(rig, *arguments, "-w", kept), check=False)
        report.check(f"`{' '.join(arguments)}` is refused, and the file is left alone",
                     done.returncode == code and words in done.stderr and os.path.getsize(kept) == size, done)
    terminal, line = pty.openpty()
    refused = subprocess.run(_command(rig, "-w", "-"), stdout=line, stderr=subprocess.PIPE, text=True,
                             check=False, timeout=PATIENCE)
    os.close(terminal)
    os.close(line)
    report.check("pcapng is not written to a terminal", refused.returncode == 2 and "terminal" in refused.stderr, refused)

    def runs() -> bool:
        return bool(execute(*_command(rig, "--for", "1ms"), check=False).returncode == 0)
    running = [_start(rig, "--for", "10m") for _ in range(4)]
    report.check("a fifth capture is refused", not runs())
    for process in running:
        process.kill()
        process.communicate()
    report.eventually("clients that are killed leave no capture behind", runs)
    with open(rig.gateway.path("state/cluster/audit.log"), encoding="utf-8") as log:
        report.check("captures are in the audit log", any("Capture" in entry and "ports/t1" in entry for entry in log))


def _set(rig: Rig, name: str, *keys: str) -> None:
    rig.gateway.cli("set", name, *keys)
    rig.gateway.wait_programmed()


def _mirror(report: Report, rig: Rig) -> None:
    rig.gateway.wait_link_up(3, PATIENCE)
    tagged, plain, answer = frame(q(10)), frame(), frame(src=GUEST)
    _set(rig, "trunks/t1", "mirrorTo=mon")
    rig.check("the mirror gets what the trunk receives, with its tag", ("t1", tagged), {"a1": plain, "mon": tagged})
    rig.check("and what it sends", ("a1", answer), dict.fromkeys(("t1", "mon"), frame(q(10), src=GUEST)))
    rig.check("a copy that comes back goes nowhere", ("mon", tagged), drop=("port_unbound", "mon"))
    _set(rig, "trunks/t1", "mirrorDirection=rx")
    rig.check("`mirrorDirection: rx` leaves out what is sent", ("a1", answer), {"t1": frame(q(10), src=GUEST)})
    done = rig.gateway.cli("set", "accessPorts/a1", "mirrorTo=t1", check=False)
    report.check("an interface with a port is refused as a mirror", done.returncode == 5 and "trunks/t1" in done.stderr, done)
    done = rig.gateway.cli("set", "accessPorts/a2", "interface=mon", check=False)
    report.check("and so is a port on the mirror's interface", done.returncode == 5 and "mirror" in done.stderr, done)
    before = _on_wire(rig, "mon")
    arrived = _send(rig, 1000)
    report.check("under load it gets every frame",
                 arrived == 1000 and wait_until(lambda: _on_wire(rig, "mon") == before + 1000, PATIENCE))
    execute("ip", "-n", rig.peers, "link", "set", "mon", "down")
    wait_until(lambda: not all(one["linkUp"] for one in rig.gateway.read("interfaces")["interfaces"]), PATIENCE)
    arrived = _send(rig, 1000)
    counted = wait_until(lambda: rig.gateway.drops().get(("tx_link_down", "mon")) == 1000, PATIENCE)
    report.check("a mirror that takes nothing loses only its copies, and all are accounted for",
                 (arrived, counted, rig.gateway.accounting()["difference"]) == (1000, True, 0), rig.gateway.drops())
    _set(rig, "trunks/t1", "mirrorTo=mon9")
    report.eventually("a missing interface is reported", rig.gateway.conditions, has("NOT_ACTIVE"))
    _set(rig, "trunks/t1", "mirrorTo=")
    rig.check("`mirrorTo=` ends the mirror", ("t1", tagged), {"a1": plain})


def _daemon_stops(report: Report, rig: Rig) -> None:
    capture = _start(rig, "-w", rig.lab.path("last.pcapng"), "-o", "json")
    code = rig.gateway.stop(PATIENCE)
    result = _result(capture)
    report.check("a daemon that stops ends its captures in order", (code, result["end"]) == (0, "stopping"), (code, result))
