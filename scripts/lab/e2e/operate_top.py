"""`sluice top` and the progress line in a real terminal, and the support bundle, against three gateways under traffic."""

import base64
import contextlib
import json
import math
import os
import pathlib
import re
import shlex
import signal
import socket
import subprocess
import tarfile
import threading

from .. import netns, timers
from ..gateway import Gateway
from ..netns import PATIENCE, Lab, inside, wait_until
from ..parts import Part, Tier
from ..report import Report
from ..wire import BROADCAST, Tag, ethernet
from .trio import NAMES, Trio

PART = Part(packages=("tmux",), command="soak operate", tier=Tier.LONG)
A, B, C = NAMES
LINKED, UNKNOWN = 10, 300
PAYLOAD = b"a user's payload".ljust(982, b".")
FRAME_BYTES = 1000


class Terminal:
    """A shell in a tmux server of its own."""

    def __init__(self, lab: Lab, gateway: Gateway) -> None:
        self._socket = lab.path("tmux.sock")
        path = os.path.dirname(os.path.abspath(os.environ["SLUICE"])) + os.pathsep + os.environ["PATH"]
        self._environment = {"PATH": path, "LANG": "C.UTF-8", "PS1": "$ ", "SLUICE_ENDPOINTS": f"unix:{gateway.socket}"}
        self.tmux("new-session", "-d", "-x", "100", "-y", "30", "sh")
        lab.on_close(lambda: self.tmux("kill-server", check=False))

    def tmux(self, *arguments: str, check: bool = True) -> str:
        command = ("tmux", "-f", os.devnull, "-S", self._socket, *arguments)
        return netns.run(*command, check=check, env=self._environment).stdout

    def enter(self, line: str) -> None:
        self.tmux("send-keys", "-l", f"clear; {line}")
        self.press("Enter")

    def press(self, *keys: str) -> None:
        self.tmux("send-keys", *keys)

    def screen(self) -> str:
        return self.tmux("capture-pane", "-p")

    def shows(self, *patterns: str, without: str = "(?!)") -> bool:
        """Waits until one screen matches all patterns, and not the last."""
        def matches() -> bool:
            screen = self.screen()
            return all(re.search(pattern, screen, re.MULTILINE) for pattern in patterns) and not re.search(without, screen)
        return wait_until(matches, PATIENCE, 0.1)

    def ask(self, variables: str) -> str:
        return self.tmux("display-message", "-p", variables).strip()

    def program(self) -> int:
        """The process that the shell runs."""
        shell = self.ask("#{pane_pid}")
        return int(pathlib.Path(f"/proc/{shell}/task/{shell}/children").read_text())


def _start_traffic(trio: Trio) -> None:
    """Up to 200 frames a second in a linked VLAN and 50 in an unknown one, until the lab closes."""
    linked, unknown = (ethernet(BROADCAST, "52:54:00:00:00:01", 0x88B5, PAYLOAD, (Tag(vid),)) for vid in (LINKED, UNKNOWN))
    with inside(trio.peers):
        cable = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
        cable.bind(("trunk", 0))
    ended = threading.Event()

    def send() -> None:
        with cable:
            while not ended.wait(0.02):
                for frame in (*[linked] * 4, unknown):
                    with contextlib.suppress(OSError):  # the cable has no carrier while its daemon is down
                        cable.send(frame)
    threading.Thread(target=send, daemon=True).start()
    trio.lab.on_close(ended.set)


def run(report: Report) -> None:
    report.title("sluice top, in a terminal")
    with Trio(report, formed=False) as trio:
        gateway = trio.gateways[A]
        if timers.FAILOVER:
            gateway.apply(json.dumps({"failover": timers.FAILOVER}))
        trio.site = trio.site.replace("kind: vxlan", "kind: vxlan, bfd: {interval: 1s, multiplier: 5}")
        trio.form()
        gateway.apply(json.dumps({"vlanLinks": [{"gatewayBridge": "gw", "vid": LINKED, "bridge": "web"}]}))
        _start_traffic(trio)
        terminal = Terminal(trio.lab, gateway)
        _without_terminal(report, gateway)
        _screen(report, terminal)
        _restart(report, terminal, gateway)
        _endings(report, terminal, trio)
        report.title("Progress")
        _progress(report, terminal, trio)
        _hang_up(report, terminal)
        report.title("The support bundle")
        _bundle(report, trio)


def _without_terminal(report: Report, gateway: Gateway) -> None:
    sample = {}

    def is_steady() -> bool:
        sample.update(gateway.json("top"))
        vlan = next((vlan for vlan in sample["vlans"] if vlan["vid"] == LINKED), {"rxPps": 0})
        drop = next((drop for drop in sample["drops"] if drop["reason"] == "vlan_unknown"), {"pps": 0})
        return (100 < vlan["rxPps"] < 220 and math.isclose(vlan["rxBps"], vlan["rxPps"] * FRAME_BYTES * 8, rel_tol=0.01)
                and math.isclose(drop["pps"] * 4, vlan["rxPps"], rel_tol=0.1))
    report.eventually("as JSON it has the frames and bits that are sent in a VLAN, and a drop for every four of them",
                      is_steady, explain=lambda: sample)
    text = gateway.cli("top").stdout
    report.check("into a pipe it prints plain tables, once", text.count("WORKER") == 1 and "\x1b" not in text, text)
    unknown = gateway.cli("top", "--host", "gw-x", check=False)
    report.check("an unknown host is an error", unknown.returncode == 3 and "gw-x" in unknown.stderr, unknown)


# A rate that is not 0.
_RATE = r"[1-9][\d.]*[kM]?"
_TRUNK_ROW = rf"^t1 +trunk +gw +forwarding +{_RATE} +{_RATE} "


def _screen(report: Report, terminal: Terminal) -> None:
    def check(claim: str, *patterns: str, without: str = "(?!)") -> None:
        report.check(claim, terminal.shows(*patterns, without=without), terminal.screen())

    terminal.enter("sluice top")
    check("it shows the trunk, its VLAN, the tunnels, the worker and the drops, each with a rate",
          _TRUNK_ROW, rf"^{LINKED} +t1 +yes +{_RATE} +{_RATE} ", rf"^@{B} +tunnel +- +up +\S+ +\S+ +{_RATE} ",
          rf"^0 .* \d+% +{_RATE} ", rf"^vlan_unknown +t1 +config .* {_RATE}$")
    report.block(terminal.screen())
    terminal.press("s", "s")
    check("sorted by drops, the trunk is first", r"▼DROP pps\nt1 ")
    terminal.press("s")
    check("sorted by name, a tunnel is", rf"^PORT▲.*\n@{B} ")
    terminal.press("/", "t", "1", "Enter")
    check("a filter leaves what matches", _TRUNK_ROW, without=f"@{B}")
    terminal.tmux("resize-window", "-x", "40", "-y", "8")
    check("in 40 by 8 it shows one table, with fewer columns", rf"^t1 +{_RATE} ", "q quit", without="VLANs")
    terminal.tmux("resize-window", "-x", "100", "-y", "30")
    check("and all of them again when there is room", _TRUNK_ROW, "VLANs")


def _restart(report: Report, terminal: Terminal, gateway: Gateway) -> None:
    gateway.daemon.send_signal(signal.SIGSTOP)
    report.check("a daemon that hangs is shown as not answering", terminal.shows("NO ANSWER"), terminal.screen())
    terminal.press("?")
    report.check("keys work meanwhile", terminal.shows("reverse the order"), terminal.screen())
    terminal.press("?")
    gateway.kill()
    report.check("so is one that is dead, with the reason", terminal.shows(r"NO ANSWER.*\n\S"), terminal.screen())
    report.block("\n".join(terminal.screen().splitlines()[:2]))
    gateway.restart()
    report.check("after its restart the rates are back", terminal.shows(_TRUNK_ROW, without="NO ANSWER"), terminal.screen())
    terminal.press("q")


def _endings(report: Report, terminal: Terminal, trio: Trio) -> None:
    modes = shlex.quote(trio.lab.path("modes"))
    for how, end in (("q", lambda: terminal.press("q")), ("Ctrl-C", lambda: terminal.press("C-c")),
                     ("SIGTERM", lambda: os.kill(terminal.program(), signal.SIGTERM))):
        terminal.shows(r"^\$")
        terminal.enter(f'stty -g >{modes}; sluice top --host {B}; echo "exit $?"; stty -g | cmp - {modes} && echo same modes')
        shown = terminal.shows(rf"\A.* {B} ", rf"^@{A} +tunnel +- +up +{_RATE} ")
        report.check(f"with --host it shows {B}, which receives from {A}", shown, terminal.screen())
        end()
        ended = terminal.shows("^exit 0$", "^same modes$")
        report.check(f"after {how} the terminal has its modes, its screen and its cursor back",
                     ended and terminal.ask("#{alternate_on} #{cursor_flag}") == "0 1", terminal.screen())


def _hang_up(report: Report, terminal: Terminal) -> None:
    terminal.enter("sluice top")
    terminal.shows("q quit")
    top = terminal.program()
    terminal.tmux("kill-server")

    def has_ended() -> bool:
        try:
            return not pathlib.Path(f"/proc/{top}/cmdline").read_bytes()
        except OSError:
            return True
    report.eventually("top ends when its terminal is closed", has_ended)


def _progress(report: Report, terminal: Terminal, trio: Trio) -> None:
    gateway, late = trio.gateways[A], trio.gateways[C].daemon
    trio.settle()
    gateway.cli("cluster", "transfer-leader", A, check=False)
    late.send_signal(signal.SIGSTOP)
    try:
        gateway.cli("apply", "-f", "-", text="bridges: [{name: late}]")
        piped = gateway.cli("wait", "--for=programmed", "--timeout", "1s", check=False)
        report.check("into a pipe, a long wait writes nothing but its error", piped.stderr.startswith("error:"), piped)
        terminal.enter("sluice wait --for=programmed --timeout 60s")
        report.check("on a terminal it has a bar, and names the host that is late",
                     terminal.shows(rf"\[=+> *\] 2/3 .* waiting for {C}"), terminal.screen())
        report.block(terminal.screen().strip())
        terminal.press("C-c")
        terminal.enter(f"sluice --endpoints unix:{trio.gateways[C].socket} status --timeout 5s")
        report.check("any slow request has a spinner", terminal.shows(r"^\S +\ds +read the status"), terminal.screen())
        report.check("which is gone before the answer is printed", terminal.shows(r"\Aerror: "), terminal.screen())
    finally:
        late.send_signal(signal.SIGCONT)


def _unpack(path: str) -> dict[str, str]:
    with tarfile.open(path) as archive:
        return {member.name.partition("/")[2]: archive.extractfile(member).read().decode() for member in archive}


def _bundle(report: Report, trio: Trio) -> None:
    gateway = trio.gateways[A]
    tokens = [gateway.token(), gateway.cli("cluster", "token", "--api", "viewer", "--name", "robot").stdout.strip()]
    keys = [path.read_text() for path in pathlib.Path(gateway.path("state")).rglob("*.key")]
    gateway.apply(json.dumps({"bridges": [{"name": "pasted", "description": " ".join([*tokens, keys[0]])}]}))
    with open(gateway.log_file, "a", encoding="utf-8") as log:
        log.write("\n".join([*tokens, *keys]))
    secrets = [token.partition(".")[2][-20:] for token in tokens] + [line for key in keys for line in key.splitlines()[1:-1]]
    secrets += [PAYLOAD[:16].decode(), *(base64.b64encode(PAYLOAD[skip:skip + 12]).decode() for skip in range(3))]

    def check(claim: str, path: str, wanted: dict[str, str]) -> dict[str, str]:
        files = _unpack(path)
        lacking = [name for name, text in wanted.items() if text not in files.get(name, "")]
        report.check(claim, not lacking, f"{lacking}\n{files['contents.txt']}")
        leaks = [name for name, text in files.items() if any(secret in text for secret in secrets)]
        report.check(f"none of {len(keys)} keys, {len(tokens)} tokens or the frames' payload is in it",
                     len(keys) >= 4 and not leaks, leaks)
        return files

    local = {"files/sluice.toml": f'name = "{A}"', "files/site.yaml": "[redacted]", "logs/audit.log": "CreateToken",
             "logs/file-1.log": "[redacted]", "files/state-listing.txt": "member.key", "host/check.txt": "interface"}
    asked = {"daemon/status.txt": A, "daemon/cluster.json": C, "daemon/site.yaml": "pasted", "daemon/drops.txt": "vlan_unknown",
             "daemon/history.json": "pasted", "daemon/macs.txt": "52:54:00:00:00:01"}
    path = trio.lab.path("up.tar.gz")
    report.block(gateway.cli("support-bundle", path, "--log", gateway.log_file, timeout=120).stdout)
    files = check("it has the daemon's state, and the files that the daemon names", path, local | asked)
    report.check("every question was answered", not re.search(r"^daemon/\S+ +missing", files["contents.txt"], re.MULTILINE),
                 files["contents.txt"])
    report.check("its JSON is still JSON", all(json.loads(text) is not None for name, text in files.items()
                                               if name.endswith(".json")))

    token_file, path = trio.lab.path("token"), trio.lab.path("remote.tar.gz")
    pathlib.Path(token_file).write_text(tokens[1])
    trio.remote(A, "support-bundle", path, files=trio.certificate("reader", "viewer"), token_file=token_file)
    files = check("a viewer gets the daemon's state from afar", path, asked)
    report.check("and no file of the machine that it runs on", not any(name.startswith(("files", "host")) for name in files))

    trio.add_witness()
    path = trio.lab.path("witness.tar.gz")
    said = netns.run(os.environ["SLUICE"], "--endpoints", f"unix:{trio.witness.socket}", "support-bundle", path, timeout=120)
    check("a witness gives the cluster and the site", path, {"daemon/cluster.json": C, "daemon/site.yaml": "pasted"})
    report.check("and is asked nothing that it cannot answer", "daemon/" not in said.stdout, said.stdout)

    gateway.kill()
    path = trio.lab.path("down.tar.gz")
    with open(path, "wb") as file:
        subprocess.run([os.environ["SLUICE"], "--endpoints", f"unix:{gateway.socket}", "support-bundle", "-",
                        "--config", gateway.node_file, "--log", gateway.log_file], stdout=file, check=True, timeout=120)
    check("with the daemon dead it has the files and logs, on stdout too", path, local | {"contents.txt": "no daemon answers"})
