"""Who may talk to a member over the network: nobody without a certificate or a token of this cluster."""

import http.client
import json
import os
import socket
import ssl
import time

from ..management import API, PEERS
from ..netns import PATIENCE, inside, run as run_command
from ..parts import IS_THOROUGH

BRIDGE = "bridges:\n  - {name: %s}\n"
DENIED, CONFLICT, OK = 8, 4, 0
SHORTEST_SECONDS = 60  # of the life of a certificate


def run(report, trio):
    report.title("Access over the network")
    _strangers(report, trio)
    brief = _brief(trio) if IS_THOROUGH else None
    _roles(report, trio)
    _tokens(report, trio)
    _audit(report, trio)
    _owners(report, trio)
    if brief:
        _expired(report, trio, *brief)


def _answer(trio, port, ca=None, certificate=None, headers=None):
    """What somebody gets who connects from a host's network: (code of HTTP or 0, what was said)."""
    gateway = trio.gateways["gw-a"]
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    if ca:
        context.load_verify_locations(ca)
    if certificate:
        context.load_cert_chain(*certificate)
    try:
        with inside(trio.spaces["gw-b"]):
            raw = socket.create_connection((gateway.address, port), timeout=PATIENCE)
        with context.wrap_socket(raw) as wire:
            request = "GET /v1/bridges HTTP/1.1\r\nHost: gateway\r\nConnection: close\r\n" + "".join(
                f"{name}: {value}\r\n" for name, value in (headers or {}).items()) + "\r\n"
            wire.sendall(request.encode())
            response = http.client.HTTPResponse(wire)
            response.begin()
            return response.status, response.read().decode(errors="replace")
    except (OSError, http.client.HTTPException) as error:
        return 0, str(error)


def _strangers(report, trio):
    code, said = _answer(trio, API)
    report.block(f"HTTP {code}: {said}")
    report.check("the API: without certificate and token it is refused as UNAUTHENTICATED, with what "
                 "to show", code == 401 and "UNAUTHENTICATED" in said and "token" in said,
                 (code, said))
    code, said = _answer(trio, PEERS)
    report.check("the members' port has nothing for somebody without a certificate",
                 code == 0 or code >= 400, (code, said))
    foreign = _foreign_certificate(trio)
    for port, name in ((API, "the API"), (PEERS, "the members' port")):
        code, said = _answer(trio, port, certificate=foreign)
        report.check(f"{name}: a certificate of somebody else's authority fails in the handshake, "
                     f"with an alert ({said[:60]})", code == 0 and "alert" in said.lower(),
                     (code, said))
    ca = trio.certificate("known", "viewer")
    code, said = _answer(trio, PEERS, certificate=ca[1:])
    report.check("the members' port: the certificate of a client of the API does not open it",
                 code == 0, (code, said))
    with inside(trio.spaces["gw-b"]):
        plain = socket.create_connection((trio.gateways["gw-a"].address, API), timeout=PATIENCE)
    with plain:
        plain.sendall(b"GET /v1/bridges HTTP/1.1\r\nHost: x\r\n\r\n")
        try:
            heard = plain.recv(4096)
        except OSError:
            heard = b""
    report.check("the API speaks nothing but TLS", b"bridges" not in heard, heard)


def _foreign_certificate(trio):
    """A certificate as good as ours, but for who signed it."""
    files = [trio.lab.path(name) for name in ("foreign.crt", "foreign.key")]
    run_command("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt",
                "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2", "-subj", "/CN=robot", "-out",
                files[0], "-keyout", files[1])
    return files


def _brief(trio):
    """A certificate with the shortest life, (when it was made, files)."""
    folder = trio.lab.path("clients")
    trio.any().cli("cluster", "certificate", "brief", "--role", "viewer", "--lifetime",
                   f"{SHORTEST_SECONDS}s", "--directory", folder)
    return time.monotonic(), [os.path.join(folder, name)
                              for name in ("ca.crt", "brief.crt", "brief.key")]


def _expired(report, trio, made, files):
    time.sleep(max(0.0, made + SHORTEST_SECONDS + 2 - time.monotonic()))
    code, said = _answer(trio, API, certificate=files[1:])
    report.check(f"a certificate that has expired is refused, and it is said why ({said[:80]})",
                 code in (0, 401) and "expired" in said.lower(), (code, said))
    done = trio.remote("gw-a", "get", "bridges", files=files)
    report.block(done.stderr)
    report.check("and the CLI says so", done.returncode != OK and "expired" in done.stderr.lower(),
                 f"exit code {done.returncode}: {done.stderr}")


def _roles(report, trio):
    may = {"viewer": (OK, DENIED, DENIED), "provisioner": (OK, OK, DENIED), "admin": (OK, OK, OK)}
    for role, wanted in may.items():
        files = trio.certificate(f"the-{role}", role)
        done = [trio.remote("gw-b", "get", "bridges", files=files),
                trio.remote("gw-b", "apply", "-f", "-", files=files, text=BRIDGE % f"by-{role}"),
                trio.remote("gw-b", "cluster", "token", "--api", "viewer", files=files)]
        codes = tuple(one.returncode for one in done)
        codes = tuple(OK if code == 7 else code for code in codes)
        report.check(f"with the certificate of a {role} reading, changing and administering end with "
                     f"{', '.join(str(code) for code in wanted)}", codes == wanted,
                     (codes, [one.stderr for one in done]))
        if DENIED in codes:
            refused = done[codes.index(DENIED)].stderr
            report.check("and the refusal names the role", role in refused, refused)


def _tokens(report, trio):
    made = json.loads(trio.any().cli("cluster", "token", "--api", "viewer", "--name", "reader", "-o",
                                     "json").stdout)
    path = trio.lab.path("token")
    with open(path, "w", encoding="utf-8") as file:
        file.write(made["token"] + "\n")
    files = trio.certificate("for-its-ca", "viewer")
    trio.hashes_equal()
    reads = trio.remote("gw-c", "get", "bridges", files=files, token_file=path)
    writes = trio.remote("gw-c", "apply", "-f", "-", files=files, token_file=path,
                         text=BRIDGE % "by-token")
    report.check("a token of a viewer reads and does not write (exit code 8)",
                 (reads.returncode, writes.returncode) == (OK, DENIED),
                 (reads.stderr, writes.stderr))
    trio.any().cli("cluster", "revoke-token", "reader")
    trio.hashes_equal()  # a token is no part of the site, so `sluice wait` does not cover it
    after = trio.remote("gw-c", "get", "bridges", files=files, token_file=path)
    report.check("revoked, it is refused", after.returncode == DENIED, after.stderr)


def _owners(report, trio):
    local = trio.any()
    local.cli("create", "gatewayBridge", "rack")
    mine = local.cli("export").stdout
    secret = local.cli("cluster", "token", "--api", "provisioner", "--name", "robot", "--owner", "robot",
                       "--kinds", "bridges,vlanLinks", "--vids", "700-709").stdout
    path = trio.lab.path("robot-token")
    with open(path, "w", encoding="utf-8") as file:
        file.write(secret)
    robot = {"files": trio.certificate("for-the-robot", "viewer"), "token_file": path}
    person = {"files": trio.certificate("person", "admin")}
    trio.hashes_equal()

    def code(who, *words, **more):
        done = trio.remote("gw-b", *words, **who, **more)
        return OK if done.returncode == 7 else done.returncode

    codes = [code(robot, "create", "vlans", "rack/700-701"), code(robot, "create", "vlans", "rack/710"),
             code(robot, "delete", "gatewayBridges/rack", "--force")]
    report.check("a limited token creates its VLANs, and nothing else even by force",
                 codes == [OK, DENIED, DENIED], codes)
    local.cli("create", "bridges/ledger", "--owner", "finance")
    trio.hashes_equal()
    codes = [code(robot, "create", "vlanLinks/rack/705", "bridge=ledger", "--force", "--request-id", "once") for _ in range(2)]
    report.check("it cannot link another owner's bridge, not by repeating the request either",
                 codes[0] == DENIED and codes[1] != OK, codes)
    codes = [code(person, "apply", "--prune", "-f", "-", text=mine), code(person, "delete", "vlans", "rack/700"),
             code(person, "delete", "vlans", "rack/701", "--owner", "robot")]
    trio.hashes_equal()
    left = local.cli("get", "vlans", "--owner", "robot", "-o", "name").stdout.split()
    report.check("a person's prune and delete leave the owner's VLANs, unless the person acts as that owner",
                 (codes, left) == ([OK, CONFLICT, OK], ["vlanLinks/rack/700"]), (codes, left))
    listed = local.cli("cluster", "tokens").stdout
    report.check("the token is listed with its limits and without its secret",
                 "owner=robot kinds=bridges,vlanLinks vids=700-709" in listed and secret.strip() not in listed,
                 listed)
    folder = trio.lab.path("clients")
    # A certificate is backdated by an hour, so the short one starts in the last quarter of its lifetime.
    for lifetime, warns in (("15m", True), ("7d", False)):
        local.cli("cluster", "certificate", "cloud", "--role", "provisioner", "--owner", "cloud", "--lifetime", lifetime,
                  "--directory", folder, "--replace")
        code({"files": [f"{folder}/{file}" for file in ("ca.crt", "cloud.crt", "cloud.key")]}, "get", "hosts")
        report.check(f"a controller's certificate for {lifetime} {'raises' if warns else 'clears'} CERTIFICATE_EXPIRING",
                     trio.gateways["gw-b"].wait_reason("CERTIFICATE_EXPIRING", there=warns))


def _audit(report, trio):
    path = trio.gateways["gw-b"].path("state/cluster/audit.log")
    with open(path, encoding="utf-8") as file:
        entries = [json.loads(line) for line in file]
    text = json.dumps(entries)
    report.check("the audit log of the host that was asked names who changed what, and who was refused",
                 "the-provisioner" in text and "the-viewer" in text, text[-1500:])
