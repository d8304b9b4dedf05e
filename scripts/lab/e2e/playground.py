"""`./scripts/demo --play` in a terminal and in Chromium, twice side by side, and the ways to leave it."""

import contextlib
import http.client
import os
import pathlib
import re
import socket
import urllib.parse

from .. import netns
from ..browser import Browser
from ..netns import PATIENCE, Lab, inside, wait_until
from ..parts import Part, Tier, Weight
from ..play.site import BRIDGES, GATEWAYS
from ..report import Report
from ..terminal import Terminal
from .operate_web import Page

PART = Part(weight=Weight.HEAVY, packages=("chromium", "chromium-driver", "libnss3-tools", "fonts-dejavu-core"),
            command="soak operate", tier=Tier.CI)
DEMO = str(pathlib.Path(__file__).resolve().parents[2] / "demo")
PROMPT = r"play\$ "
# An ordinary user without capabilities, who can still read the tree.
AS_USER = ("unshare", "--user", "--map-user=1000", "--map-group=1000")


class Playground:
    """One run of the script. `desk` stands for the user's own network namespace."""

    def __init__(self, lab, desk, name, wrapper=(), option="--no-build"):
        self.desk = desk
        self.home = pathlib.Path(lab.path(name))
        self.home.mkdir()
        programs = {variable: os.path.abspath(os.environ[variable]) for variable in ("SLUICED", "SLUICE", "SLUICE_WITNESS")}
        environment = {"HOME": str(self.home), "TMPDIR": str(self.home), "PATH": os.environ["PATH"]}
        if option == "--installed":
            environment["PATH"] = ":".join([*map(os.path.dirname, programs.values()), os.environ["PATH"]])
        else:
            environment |= programs
        self.terminal = Terminal(lab, desk, [*wrapper, DEMO, "--play", option], environment)

    def wait_prompt(self):
        self.banner = self.terminal.read_until(PROMPT, 8 * PATIENCE)
        self.url = re.search(r"http://127\.0\.0\.1:\S+", self.banner)[0]

    def run(self, line):
        """The output of a command line."""
        self.terminal.type(f"{line}\n")
        return self.terminal.read_until(PROMPT).partition("\n")[2]

    def start_ping(self):
        self.terminal.type("on server10 ping vm10\n")
        self.terminal.read_until("bytes from vm10")

    def check_shows(self, report, claim, line, pattern):
        """Repeats a command line until its output matches."""
        report.eventually(claim, lambda: self.run(line), re.compile(pattern, re.DOTALL).search, seconds=3 * PATIENCE, every=1)

    def request(self, method, path):
        """The status of an HTTP request to the page's port."""
        connection = http.client.HTTPConnection(urllib.parse.urlsplit(self.url).netloc, timeout=PATIENCE)
        with inside(self.desk), contextlib.closing(connection):
            connection.request(method, path)
            return connection.getresponse().status

    def check_removal(self, report, way, leave):
        processes = {pid: netns.start_time(pid) for pid in _descendants(self.terminal.process.pid)}
        # The lab's names hold the start time of the process that made them, which is among these.
        marks = tuple(f"-{start}" for start in processes.values())
        leave()

        def alive():
            return [pid for pid, start in processes.items() if start and netns.start_time(pid) == start and _cmdline(pid)]
        report.check(f"{way}: all {len(processes)} processes end",
                     len(processes) > 1 and wait_until(lambda: not alive(), PATIENCE), [_cmdline(pid) for pid in alive()])
        # Inside the playground that process has the id 2 to 9.
        names = [name for folder in (netns.NETNS_DIR, "/run") for name in os.listdir(folder)
                 if re.match(rf"{netns.PREFIX}-\d(?:{'|'.join(marks)})\b", name)]
        left = [*names, *self.home.iterdir()]
        report.check("and no namespace or file is left", not left, left)

    def check_port_closed(self, report):
        def is_closed():
            with inside(self.desk), socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", urllib.parse.urlsplit(self.url).port)) != 0
        report.eventually("and the page's port is closed", is_closed)


def _descendants(pid):
    children = []
    with contextlib.suppress(OSError):  # it has ended meanwhile
        for task in pathlib.Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(OSError):
                children += map(int, (task / "children").read_text().split())
    return [pid, *(descendant for child in children for descendant in _descendants(child))]


def _cmdline(pid):
    """Empty for a process that has ended, even if it is not reaped yet."""
    try:
        return pathlib.Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return b""


def run(report: Report) -> None:
    report.title("The playground, in a terminal")
    with Lab() as lab:
        desk = lab.quiet_namespace("desk")
        has_users = netns.run(*AS_USER, "unshare", "--user", "--map-root-user", "--net", "true", check=False).returncode == 0
        if not has_users:
            report.skip("the playground runs without root", "this machine allows no unprivileged user namespaces")
        first = Playground(lab, desk, "first")
        second = Playground(lab, desk, "second", AS_USER if has_users else (), "--installed")
        first.wait_prompt()
        second.wait_prompt()
        second.start_ping()
        second.check_removal(report, "of two side by side, that of an ordinary user with installed programs loses its terminal",
                             second.terminal.close)
        second.check_port_closed(report)

        _commands(report, first)
        _web(report, first, second)
        with Browser(lab, desk) as browser:
            browser.open(first.url)
            _fail_over(report, first, Page(report, browser))
        # The fault takes as long to show as the restarted gateway takes to become a backup.
        _fault(report, first)
        first.check_shows(report, "`sluice rebalance` gives each gateway three VLANs", "sluice rebalance --yes; map",
                          r"gw-a forwards VLANs \d+,\d+,\d+\n +gw-b forwards VLANs \d+,\d+,\d+\n")
        first.run("on vm10 setsid --fork sleep 1000")
        first.check_removal(report, "the first is left with `exit`", lambda: first.terminal.type("exit 3\n"))
        first.check_port_closed(report)
        report.check("and the script has the shell's exit code", first.terminal.process.wait(PATIENCE) == 3)

        third = Playground(lab, desk, "third")
        wait_until(lambda: any(b"--listen" in _cmdline(pid) for pid in _descendants(third.terminal.process.pid)), 2 * PATIENCE)
        third.check_removal(report, "a third gets SIGKILL while it starts", third.terminal.process.kill)


def _commands(report, play):
    report.check("it prints five things to try, within 80 columns",
                 "  5. " in play.banner and max(map(len, play.banner.splitlines())) <= 80, play.banner)
    play.start_ping()
    play.terminal.type("\x03")
    report.check("a server pings a guest by name, and Ctrl-C ends only the ping",
                 "packets transmitted" in play.terminal.read_until(PROMPT))
    play.check_shows(report, "on a member, `sluice` talks to that member", "on gw-b sluice status", "host gw-b")
    play.run("pull vm60")
    play.check_shows(report, "Sluice sees a pulled cable", "on cn-1 sluice status", "LINK_DOWN")
    play.check_shows(report, "and so does the map", "map", "eth0 of vm60 is pulled")
    play.run("plug vm60")
    play.check_shows(report, "plugged in, it passes full-size IPv6 packets",
                     "on vm60 ping -c 1 -W 2 -s 1452 -M do fd00:0:60::1", " 1 received")
    for line, answer in (("pull gw-a", "add one of eth1, up0, mgmt0"), ("crash vm10", "choose one of gw-a, gw-b, cn-1, w-1"),
                         ("start gw-a", "running already"), ("on", "usage: on MACHINE"), ("repair", "no fault is planted")):
        output = play.run(f"{line}; echo code $?")
        report.check(f"`{line}` is refused with the reason", answer in output and "code 1" in output, output)


def _web(report, play, other):
    path, other_path = (urllib.parse.urlsplit(one.url).path for one in (play, other))
    codes = [play.request("GET", path), *(play.request("GET", wrong) for wrong in ("/", "/v1/status", other_path))]
    report.check("the page needs its random path", codes == [200, 404, 404, 404], codes)
    code = play.request("DELETE", f"{path}v1/accessPorts/vm10")
    report.check("and takes no change", code == 501, code)


def _fault(report, play):
    play.check_shows(report, "a hidden fault is planted", "fault missing-vlan", "has just broken")
    play.check_shows(report, "Sluice finds the hidden fault", "sluice status --all-hosts", "VLAN_MISSING")
    play.check_shows(report, "`reveal` names it", "reveal", r"VLAN \d0 is missing on the switch port")
    vid = re.search(r"Repaired: VLAN (\d+)", play.run("repair"))[1]
    play.check_shows(report, "and after `repair` the VLAN passes", f"on server{vid} ping -c 1 -W 2 vm{vid}", " 1 received")


def _fail_over(report, play, page):
    page.shows("the page opens without a token, and knows the switch", "[data-trunk]", "forwards", "switch", "Ethernet")
    # The page is served by gw-a until that is killed, so prefer it.
    victim = next((name for name in GATEWAYS if f"{name} forwards VLAN" in play.run("map")), GATEWAYS[0])
    survivor = next(name for name in GATEWAYS if name != victim)
    play.run(f"crash {victim}")
    page.shows(f"{victim} is killed: the page shows that {survivor} has taken over", f'[data-trunk^="{survivor}/"]',
               f"forwards {len(BRIDGES)} VLANs")
    page.shows(f"and that {victim} does not answer", f'[data-host="{victim}"]', "no answer")
    play.run(f"start {victim}")
    play.check_shows(report, "the ping passes again", "on server10 ping -c 1 -W 2 vm10", " 1 received")
