"""The web page in Chromium, and the API with others' clients: curl, an OpenAPI validator, grpcio and grpcurl.

SLUICE_LAB_SCREENSHOTS names a folder for pictures of the page.
"""

import json
import os
import pathlib
import re
import shutil
import socket
from collections.abc import Callable, Sequence

from .. import pypi
from ..browser import Browser
from ..expectations import is_empty
from ..management import API
from ..netns import PATIENCE, LabError, inside, wait_until
from ..netns import run as execute
from ..parts import IS_THOROUGH, Part, Tier, Weight
from ..report import Report
from ..wire import ethernet
from .pair import COMPUTE, GATEWAYS, VID, VNI, Pair

PART = Part(weight=Weight.LONGEST, packages=("chromium", "chromium-driver", "libnss3-tools", "fonts-dejavu-core", "python3-venv"),
            command="soak operate", tier=Tier.CI)
MARKUP = '<img src=x onerror="document.title=1"><b>bold</b> &amp; </td><script>alert(1)</script>'
STATION, UNLINKED = "52:54:00:12:ab:cd", 999
# After a slow refresh the page rests for up to 20 s, and a change may have just missed that refresh.
PAGE_PATIENCE = 20 + 2 * PATIENCE
FIRST_VIDS = (*range(10, 20), VID, *range(200, 229))

# Run by the Python of `pypi`. Later calls find the authority in the table of headers that the first one has filled.
GRPCIO = """
import sys, grpc
with grpc.insecure_channel(sys.argv[1]) as channel:
    for _ in range(3):
        assert sys.argv[2].encode() in channel.unary_unary("/sluice.v1.GatewayState/GetStatus")(b"", timeout=30)
    assert next(channel.unary_stream("/sluice.v1.GatewayConfig/Watch")(b"", timeout=30))
    try:
        channel.unary_unary("/sluice.v1.GatewayConfig/GetResource")(b"\\n\\x0bbridges/%2F", timeout=30)
    except grpc.RpcError as error:
        print(error.details())
"""
# Likewise. It validates the description, and then answers against it, in which no field may be undescribed.
VALIDATOR = """
import json, sys, jsonschema, openapi_spec_validator
description, answers = json.load(sys.stdin)
openapi_spec_validator.validate(description)
for schema in description["components"]["schemas"].values():
    if "properties" in schema:
        schema["additionalProperties"] = False
for schema, answer in answers:
    jsonschema.Draft202012Validator({**schema, "components": description["components"]}).validate(answer)
"""


def links(vids):
    """Each VLAN but the one under traffic leads into a bridge of its own."""
    others = [vid for vid in vids if vid != VID]
    return {"bridges": [{"name": "web", "vni": VNI}, *({"name": f"b-{vid}", "vni": 10000 + vid} for vid in others)],
            "vlanLinks": [{"gatewayBridge": "gw", "vid": vid, "bridge": "web" if vid == VID else f"b-{vid}"} for vid in vids]}


class Site(Pair):
    """The pair, and an operator's desk on the management network."""

    def __init__(self, report: Report) -> None:
        super().__init__(report)
        # A compute host gets no certificate for the API, and would warn that it cannot serve it.
        node_file = pathlib.Path(self.gateways[COMPUTE].node_file)
        node_file.write_text(re.sub(r"\[api\]\nlisten.*\n", "", node_file.read_text()))

    def physical(self):
        return {**super().physical(), **links(FIRST_VIDS)}

    def admit_operator(self) -> None:
        """Makes the credentials as docs/operate/monitoring.md#the-web-page says."""
        self.desk = self.lab.quiet_namespace("desk")
        self.management.attach("desk", 50, self.desk)
        gateway = self.gateways[GATEWAYS[0]]
        self.token = gateway.cli("cluster", "token", "--api", "viewer", "--name", "alice").stdout.strip()
        self.ca, self.bundle = self.lab.path("cluster-ca.crt"), self.lab.path("bob.p12")
        pathlib.Path(self.ca).write_text(gateway.cli("cluster", "ca").stdout)
        gateway.cli("cluster", "certificate", "bob", "--role", "viewer", "--directory", self.lab.folder)
        execute("openssl", "pkcs12", "-export", "-in", "bob.crt", "-inkey", "bob.key", "-out", self.bundle, "-passout", "pass:",
                cwd=self.lab.folder)
        for name in GATEWAYS:
            self.gateways[name].wait_api()

    def vids(self, name: str) -> list[int]:
        """The VIDs that a gateway forwards, as the CLI says."""
        ranges = [one for port in self.gateways[name].read("ports")["ports"] for one in port["forwardingVids"]]
        return [vid for one in ranges for vid in range(one["first"], one["last"] + 1)]

    def url(self, name: str) -> str:
        return f"https://{self.gateways[name].address}:{API}"

    def get(self, path: str, token: bool = True) -> tuple[int, dict]:
        credential = ("-H", f"Authorization: Bearer {self.token}") if token else ()
        done = self.lab.execute(self.desk, "curl", "-sS", "--noproxy", "*", "--cacert", self.ca, *credential,
                                "-w", "\n%{http_code}", self.url(GATEWAYS[0]) + path)
        body, _, code = done.stdout.rpartition("\n")
        return int(code), json.loads(body)

    def send(self, namespace: str, device: str, frame: bytes) -> None:
        with inside(namespace), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as cable:
            cable.bind((device, 0))
            cable.send(frame)

    def from_server(self, vid: int) -> None:
        self.send(self.stations, "server", ethernet("ff:ff:ff:ff:ff:ff", STATION, 0x8100, vid.to_bytes(2) + b"\x88\xb5"))

    def announce_switch(self, gateway: str, name: str = "") -> None:
        """One LLDP frame to a gateway's trunk."""
        name, port = name or f"leaf-{GATEWAYS.index(gateway) + 1}", "Ethernet1/7"
        values = {1: b"\x07" + gateway.encode(), 2: b"\x05" + port.encode(), 3: (600).to_bytes(2), 5: name.encode(), 0: b""}
        payload = b"".join((kind << 9 | len(value)).to_bytes(2) + value for kind, value in values.items())
        self.send(self.segment, gateway, ethernet("01:80:c2:00:00:0e", "02:00:00:00:01:01", 0x88cc, payload))


class Page:
    """The page as its reader sees it."""

    def __init__(self, report: Report, browser: Browser) -> None:
        self.report, self.browser = report, browser

    def shows(self, claim: str, selector: str, *words: str) -> None:
        """Checks that some element comes to show all these words. If none does, later steps would only wait in vain."""
        self.follows(claim, selector, lambda: words)

    def follows(self, claim: str, selector: str, wanted: Callable[[], Sequence[str]]) -> None:
        """The same for words that may change meanwhile."""
        def is_shown():
            words = wanted()
            return any(all(word in text for word in words) for text in self.browser.texts(selector))
        if not wait_until(is_shown, PAGE_PATIENCE, 0.3):
            shown = self.browser.texts(selector)[:10] or self.browser.texts("body")
            raise LabError(f"not so: {claim}\nno {wanted()} in {shown}\n{self.browser.complaints()}")
        self.report.check(claim, True)

    def go(self, view: str) -> None:
        tab = f'nav a[href^="#{view}"]'
        self.browser.click(tab)
        wait_until(lambda: self.browser.texts(f"{tab}[aria-current]"), PATIENCE, 0.1)

    def picture(self, name: str) -> None:
        if folder := os.environ.get("SLUICE_LAB_SCREENSHOTS"):
            pathlib.Path(folder, f"{name}.png").write_bytes(self.browser.screenshot())


def run(report: Report) -> None:
    report.title("The web page, and the API with other clients")
    python = pypi.python()
    with Site(report) as site:
        site.form()
        site.admit_operator()
        site.watch()
        for name in GATEWAYS:
            site.announce_switch(name)
        _grpcio(report, site, python)
        _grpcurl(report, site)
        _certificate(report, site)
        with Browser(site.lab, site.desk, site.ca) as browser:
            page = Page(report, browser)
            browser.emulate("light")
            first = site.forwarder(PATIENCE)
            second = next(name for name in GATEWAYS if name != first)
            _sign_in(page, site, second)
            _views(page, site)
            _fail_over(page, site, first, second)
            _rest(report, site, python)
            site.streams.stop()
            site.streams = None
            _markup(page, site, second)
            if IS_THOROUGH:
                _all_vlans(page, site, second)
            _the_end(page, site, second)


def _certificate(report: Report, site: Site) -> None:
    with Browser(site.lab, site.desk, site.ca, site.bundle) as browser:
        browser.open(site.url(GATEWAYS[1]))
        Page(report, browser).shows("a browser with a client certificate gets in without a token", "#summary", GATEWAYS[1])


def _sign_in(page: Page, site: Site, host: str) -> None:
    page.browser.open(site.url(host))
    page.shows("without a credential the page asks for a token, and says how to make one", "#sign-in", "--api viewer")
    page.report.check("and shows nothing of the site", "gw-" not in page.browser.texts("body")[0])
    page.browser.enter("#token", "not-a-token")
    page.shows("a wrong token is refused with the reason", "#refusal", "the token cannot be used")
    page.picture("sign-in")
    page.browser.enter("#token", f" {site.token} ")
    page.shows("a viewer's token gets in", "#summary", host, "revision")


def _views(page: Page, site: Site) -> None:
    # A gateway that stalls loses all its VLANs, and they do not move back.
    for name in GATEWAYS:
        def trunk(name: str = name) -> list[str]:
            vids = site.vids(name)
            return [f"forwards {len(vids)} VLANs" if vids else f"t-{name}", "leaf-", "Ethernet1/"]

        def lane(name: str = name) -> list[str]:
            return [f"{name} {next(iter(site.vids(name)), 'none')}"]
        page.follows(f"the topology shows the trunk of {name} with its VLANs and its switch", f'[data-trunk^="{name}/"]', trunk)
        page.follows("and its lane names them", f'[data-lane="{name}"]', lane)
    page.shows("the compute host is there too", f'[data-peer="{COMPUTE}"]', "VXLAN")
    page.picture("overview")
    page.go("ports")

    def has_rates():
        forwarder = site.forwarder(PATIENCE)
        rows = page.browser.evaluate("[...document.querySelectorAll('tbody tr')].map((row) => row.innerText.split('\\t'))")
        return any(row[1].strip() == f"t-{forwarder}" and all(cell[0] in "123456789" for cell in row[6:10]) for row in rows)
    page.report.eventually("the trunk has packet and bit rates in both directions",
                           has_rates, explain=lambda: page.browser.texts("tbody tr"), seconds=PAGE_PATIENCE)
    page.picture("ports")
    page.browser.click(f'select[name=host] option[value="{COMPUTE}"]')
    page.shows("a compute host's ports can be chosen", "tbody tr", COMPUTE, f"p-{COMPUTE}", "forwarding")
    page.browser.click('select[name=host] option[value=""]')
    page.go("vlans")
    page.shows("the VLANs are listed", "tbody tr", "b-10")
    page.browser.click('select[name=order] option[value="traffic"]')

    def is_busiest():
        row = page.browser.evaluate("document.querySelector('tbody tr').innerText.split('\\t')")
        return row[0] == str(VID) and all(cell[0] in "123456789" for cell in row[5:9])
    page.report.eventually("the VLAN under traffic comes first, with its rates",
                           is_busiest, explain=lambda: page.browser.texts("tbody tr")[:3], seconds=PAGE_PATIENCE)
    page.picture("traffic")
    page.go("fabric")
    page.shows("the fabric view says that there is no control plane", ".card", "Control plane", "controlPlane")

    site.settle()
    forwarder = site.forwarder(PATIENCE)
    site.from_server(VID)
    site.from_server(UNLINKED)
    site.gateways[forwarder].wait_mac(STATION, f"t-{forwarder}", VID)
    page.go("macs")
    page.browser.enter("input[name=mac]", "xyz")
    page.shows("a search for what is no MAC says so", ".missing", "is not a MAC")
    page.browser.enter("input[name=mac]", "AB:CD")
    page.shows("a part of a MAC finds it", "#view", "MAC table", STATION, f"{forwarder} t-{forwarder} {VID} learned")
    page.browser.enter("input[name=mac]", "5254.0012.ABCD")
    page.shows("a whole one, as a switch prints it, has its history too", ".card", f"History of {STATION}", f"VLAN {VID}")
    page.picture("macs")
    page.go("drops")
    page.shows("a frame of a VLAN without a link is among the drops", "tbody tr", forwarder, "config",
               f"VLAN {UNLINKED}: 1 frame")
    page.picture("drops")


def _fail_over(page: Page, site: Site, first: str, second: str) -> None:
    page.go("overview")
    site.settle()
    if not site.vids(first):  # it has stalled
        undrain = site.drain(second)
        undrain()
        site.settle()
    wait_until(site.is_redundant, PATIENCE, 0.2)
    moved = len(site.vids(first))
    restart = site.kill(first)
    page.shows(f"{first} is killed: the topology follows", f'[data-trunk^="{second}/"]',
               f"forwards {len(FIRST_VIDS)} VLANs")
    page.shows("and says that it does not answer", f'[data-host="{first}"]', "no answer")
    page.shows("and that the other one is now a single point of failure", ".caution", "Not redundant", second)
    page.picture("killed")
    restart()
    site.gateways[first].wait_api()
    site.announce_switch(first)
    site.settle()
    page.shows("it returns", f'[data-host="{first}"]', "tunnels 2/2")
    page.picture("returned")
    page.go("failovers")
    page.shows("the fail-over is listed with its VLANs", "tbody tr", "fail-over", f"{first} → {second}", f"{moved} VLANs")
    page.shows("and is on the timeline with its gap", f'[data-takeover="{first}>{second}"]', "s")
    page.picture("failovers")


def _markup(page: Page, site: Site, host: str) -> None:
    gateway = site.gateways[host]
    for name in ("gatewayBridges/gw", f"trunks/t-{host}", f"vlanLinks/gw/{VID}"):
        gateway.cli("set", name, f"description={MARKUP}")
    site.announce_switch(host, MARKUP)
    page.go("changes")
    page.shows("the history has a change, with its markup as text", "tbody tr", f"vlanLinks/gw/{VID}", "<b>bold</b>")
    page.picture("changes")
    for view in ("ports", "vlans", "overview"):
        page.go(view)
        page.shows(f"markup in a description is text in the view {view}", ".description", MARKUP)
        made = page.browser.evaluate("document.querySelectorAll('#view :is(img, script)').length")
        page.report.check("and makes no element", made == 0)
    page.shows("so is markup in an LLDP name", f'[data-trunk^="{host}/"]', MARKUP)
    page.browser.emulate("light", 390, 844)
    page.report.eventually("the page fits a phone",
                           lambda: page.browser.evaluate("document.documentElement.scrollWidth"), lambda seen: seen <= 390)
    page.picture("phone")
    colours = []
    for scheme in ("light", "dark"):
        page.browser.emulate(scheme)
        colours.append(int(page.browser.evaluate("getComputedStyle(document.body).backgroundColor.match(/\\d+/)[0]")))
    page.report.check("it is light or dark as the user prefers", colours[0] > 200 > 50 > colours[1], colours)


def _all_vlans(page: Page, site: Site, host: str) -> None:
    # In steps that a busy machine commits in time.
    for first in range(1, 4095, 512):
        site.gateways[host].apply(json.dumps(links(range(first, min(first + 512, 4095)))))
    page.shows("with 4094 VLANs the overview has them all, on an axis with round numbers",
               ".card", "4,094 VLANs", "1000", "4000")
    page.picture("many")
    page.go("vlans")
    page.shows("and their list comes in pages", ".pager", "1–100 of 4,094")  # noqa: RUF001
    page.picture("vlans")
    page.browser.enter("input[name=search]", "7, 4090-4094")
    page.shows("a list of VIDs selects among them", ".card", "6 of 4,094", "b-7 ", "b-4094")
    page.shows("and each has its forwarder", "tbody tr", "b-4094", "t-gw-")


def _the_end(page: Page, site: Site, host: str) -> None:
    report, browser = page.report, page.browser
    page.go("overview")
    page.shows("the overview is back", ".card", "Members")
    resume = site.freeze(host)
    page.shows("the daemon hangs: the page says so", "#silence", f"{host} does not answer")
    page.picture("silent")
    resume()
    report.eventually("and recovers when it goes on",
                      lambda: browser.texts("#silence"), is_empty, seconds=PAGE_PATIENCE)
    site.settle()
    site.gateways[host].cli("cluster", "revoke-token", "alice")
    page.shows("a revoked token ends the session", "#sign-in", "the token is invalid")
    report.check("and clears the page", "gw-" not in browser.texts("body")[0], browser.texts("body"))
    origins = browser.evaluate("performance.getEntriesByType('resource').map(({name}) => new URL(name).origin)")
    report.check("everything came from the daemon", set(origins) == {site.url(host)}, set(origins))
    complaints = browser.complaints()
    report.check("no script has failed or broken the Content-Security-Policy", not complaints, "\n".join(complaints))
    refusal = browser.evaluate("(() => { try { document.body.innerHTML = '<i>' } catch (error) { return error.message } })()")
    report.check("which lets no string become markup", "TrustedHTML" in str(refusal), refusal)


def _rest(report: Report, site: Site, python: str) -> None:
    _, description = site.get("/openapi.json")
    examples = {"/v1/macHistory": f"?mac={STATION}", "/v1/ports": "?withVlans", "/v1/macs": f"?vid={VID}&origin=learned",
                "/v1/events": "?kinds=takeover,link&kinds=condition&since=2020-01-01T00:00:00Z"}
    answers, refused, open_to_all = [], [], []
    for template, item in description["paths"].items():
        content = item.get("get", {}).get("responses", {}).get("200", {}).get("content", {})
        if "application/json" not in content:
            continue
        path = template.replace("{collection}", "vlanLinks").replace("{id}", f"gw%2F{VID}") + examples.get(template, "")
        code, answer = site.get(path)
        answers.append((content["application/json"]["schema"], answer))
        refused += [(path, answer)] if code != 200 else []
        open_to_all += [path] if site.get(path, token=False)[0] != 401 else []
    report.check(f"a viewer can read each of the {len(answers)} routes that answer with JSON",
                 len(answers) > 15 and not refused, refused)
    report.check("and a stranger none", not open_to_all, open_to_all)
    report.check("`host` names the member that answers", site.get(f"/v1/status?host={COMPUTE}")[1].get("host") == COMPUTE)
    for path, expected, words in (("/v1/status?host=gw-c", 404, "no member"), ("/v1/macs?vlan=1", 400, "not known here"),
                                  ("/v1/macs?vid=ten", 400, "not a whole number"), ("/v1/events?since=noon", 400, "since")):
        code, answer = site.get(path)
        answers.append(({"$ref": "#/components/schemas/Error"}, answer))
        report.check(f"{path} is refused with the reason", code == expected and words in answer["error"]["message"], answer)
    done = execute(python, "-c", VALIDATOR, input=json.dumps([description, answers]), check=False, timeout=600)
    report.check("the OpenAPI description is valid, and all these answers are as it says",
                 done.returncode == 0, done.stderr[-3000:])


def _grpcio(report: Report, site: Site, python: str) -> None:
    gateway = site.gateways[GATEWAYS[0]]
    for target in (f"unix:{gateway.socket}", f"unix://{gateway.socket}"):
        done = execute(python, "-c", GRPCIO, target, gateway.name, check=False)
        report.check(f"grpcio needs no option on {target.replace(gateway.socket, 'PATH')}, and a `%` in a message stays",
                     done.returncode == 0 and "%" in done.stdout, done.stdout + done.stderr)


def _grpcurl(report: Report, site: Site) -> None:
    if not shutil.which("grpcurl"):
        report.skip("grpcurl decodes error details", "grpcurl is not on the PATH; Debian 12 has no package of it")
        return
    gateway = site.gateways[GATEWAYS[0]]
    ways = {"the local socket": ("-plaintext", f"unix://{gateway.socket}"),
            "TLS with a token": ("-cacert", site.ca, "-H", f"authorization: Bearer {site.token}", f"{gateway.address}:{API}")}
    for way, arguments in ways.items():
        done = site.lab.execute(site.desk, "grpcurl", "-d", '{"mac": "none"}', *arguments, "sluice.v1.GatewayState/ListMacs",
                                check=False, env={"PATH": os.environ["PATH"]})
        decoded = all(words in done.stderr for words in ('"reason": "FIELD_INVALID"', '"field": "mac"'))
        report.check(f"grpcurl decodes error details over {way}", decoded, done.stdout + done.stderr)
