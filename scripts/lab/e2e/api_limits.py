"""The limits of the API, tried with grpcio on a daemon and a witness whose memory is capped.

The methods and their lists come from the descriptors that reflection serves, so a new method is tried too.
"""

import base64
import hashlib
import json
import pathlib
import re
import resource
import tarfile
from collections.abc import Iterator

from ..capture import Port
from ..expectations import contains
from ..gateway import Gateway
from ..management import API, Management
from ..netns import PATIENCE, Lab, LabError, wait_until
from ..parts import IS_THOROUGH, Part, Tier, Weight
from ..report import Report
from ..witness import Witness
from .frames import frame, q

PART = Part(weight=Weight.HEAVY, tier=Tier.CI)
REQUEST_BYTES, APPLY_BYTES = 8256 << 10, 40 << 20
# Room beyond what a process has mapped when it is idle. Decoding 8 MB of empty steps would take 3 GiB.
HEADROOM = 2 << 30
CONFIG = "/sluice.v1.GatewayConfig"
UNKNOWN_FIELD = 2000
SITE = """\
hosts: [{name: gw-a}]
bridges: [{name: web}]
gatewayBridges: [{name: gw}]
trunks: [{name: t1, gatewayBridge: gw, host: gw-a, interface: t1}]
"""


def varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7f | 0x80]) + varint(number >> 7)


def nested(numbers: list[int], value: bytes) -> bytes:
    """`value` inside the length-delimited fields with these numbers, the outermost first."""
    for number in reversed(numbers):
        value = varint(number << 3 | 2) + varint(len(value)) + value
    return value


def values(message: bytes, number: int) -> list[bytes]:
    """The values of a length-delimited field."""
    from google.protobuf import empty_pb2, unknown_fields
    fields = unknown_fields.UnknownFieldSet(empty_pb2.Empty.FromString(message))
    return [field.data for field in fields if field.field_number == number]


def padded(message: bytes, size: int) -> bytes:
    """`message` with an unknown field that brings it to exactly `size` bytes, which must be over 2 MiB more."""
    return message + nested([UNKNOWN_FIELD], bytes(size - len(message) - 6))


def flood(path: list, size: int) -> bytes:
    """A message of just under `size` bytes, in which the list at the end of `path` holds only empty elements."""
    *parents, last = path
    numbers, room = [field.number for field in parents], size - 6 * len(path)
    if last.type not in (last.TYPE_MESSAGE, last.TYPE_STRING, last.TYPE_BYTES):
        return nested([*numbers, last.number], bytes(room - room % 8))
    element = nested([last.number], b"")
    return nested(numbers, element * (room // len(element)))


class Client:
    """A gRPC client that knows a server only through reflection."""

    def __init__(self, lab: Lab, socket: str) -> None:
        import grpc
        self.channel = grpc.insecure_channel(f"unix:{socket}", [("grpc.max_receive_message_length", -1)])
        lab.on_close(self.channel.close)
        self.messages, self.methods = {}, {}
        self._read_descriptors()

    def _reflect(self, number: int, text: str) -> bytes:
        call = self.channel.stream_stream("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo")
        return next(call(iter([nested([number], text.encode())]), timeout=PATIENCE))

    def _read_descriptors(self) -> None:
        from google.protobuf.descriptor_pb2 import FileDescriptorProto
        by_name, by_symbol, list_services = 3, 4, 7
        services = values(values(self._reflect(list_services, ""), 6)[0], 1)
        wanted, seen = [(by_symbol, values(service, 1)[0].decode()) for service in services], set()
        while wanted:
            file = FileDescriptorProto.FromString(values(values(self._reflect(*wanted.pop()), 4)[0], 1)[0])
            wanted += [(by_name, name) for name in file.dependency if name not in seen]
            seen.update(file.dependency)
            self._add_messages(f".{file.package}", file.message_type)
            self.methods |= {f"/{file.package}.{service.name}/{method.name}": method.input_type
                             for service in file.service for method in service.method}

    def _add_messages(self, scope: str, messages) -> None:
        for message in messages:
            self.messages[f"{scope}.{message.name}"] = message
            self._add_messages(f"{scope}.{message.name}", message.nested_type)

    def lists(self, message: str, parents: tuple[str, ...] = ()) -> Iterator[tuple[str, list]]:
        """The name of each list or map within a message, and the fields that lead to it."""
        for field in self.messages[message].field:
            if field.label == field.LABEL_REPEATED:
                yield f"{message}.{field.name}", [field]
            if field.type == field.TYPE_MESSAGE and message not in parents:
                yield from ((name, [field, *path]) for name, path in self.lists(field.type_name, (*parents, message)))

    def start(self, method: str, *messages: bytes, **options):
        """Starts a call. On the wire, every kind of method is a pair of streams."""
        return self.channel.stream_stream(method)(iter(messages), timeout=3 * PATIENCE, **options)

    def call(self, method: str, *messages: bytes, **options) -> tuple[str, str]:
        return outcome(self.start(method, *messages, **options))

    def serves(self, method: str) -> bool:
        service = method.split("/")[1]
        return service.startswith("grpc.") or self.call("/grpc.health.v1.Health/Check", nested([1], service.encode()))[0] == "OK"


def outcome(call) -> tuple[str, str]:
    """The code and the message of a call, or OK at its first response."""
    import grpc
    try:
        next(call, None)
    except grpc.RpcError as error:
        return error.code().name, error.details()
    call.cancel()
    return "OK", ""


def is_clear(code: str, message: str) -> bool:
    """Whether a request within the documented length got an answer, or a refusal that a person can read."""
    refusals = ("INVALID_ARGUMENT", "NOT_FOUND", "FAILED_PRECONDITION", "ALREADY_EXISTS")
    return code == "OK" or (code in refusals and 0 < len(message) < 2200)


def memory(pid: int, key: str) -> int:
    return int(re.search(rf"{key}:\s*(\d+) kB", pathlib.Path(f"/proc/{pid}/status").read_text())[1]) << 10


def run(report: Report) -> None:
    with Lab() as lab:
        management, space, peers = Management(lab), lab.quiet_namespace("gw"), lab.quiet_namespace("peers")
        lab.veth((space, "t1"), (peers, "t1"))
        trunk = Port(peers, "t1", lab.path("t1.pcap"))
        lab.on_close(trunk.close)
        gateway = Gateway(lab, space, {"t1": {"kind": "af_packet"}}, address=management.attach("gw-a", 1, space))
        gateway.start(SITE)
        gateway.cli("cluster", "init")
        if not (gateway.wait_link_up(1) and gateway.wait_api()):
            raise LabError(f"the gateway is not ready:\n{gateway.log()}")
        witness = Witness(lab, management, "w-1", 9)

        report.title("Roles and users' text")
        _payload(report, gateway, trunk)
        _text(report, gateway)
        servers = [("daemon", gateway.daemon, gateway.socket), ("witness", witness.process, witness.socket)]
        for name, process, socket in servers if IS_THOROUGH else servers[:1]:
            report.title(f"The largest requests to the {name}")
            cap = memory(process.pid, "VmData") + HEADROOM
            resource.prlimit(process.pid, resource.RLIMIT_DATA, (cap, cap))
            client = Client(lab, socket)
            _every_method(report, client)
            if process is gateway.daemon:
                _framing(report, client)
                _many_at_once(report, client)
            applied = client.call(f"{CONFIG}/Apply", nested([1], b"bridges: [{name: afterwards}]"))
            report.check("it still runs, and takes a change", process.poll() is None and applied[0] == "OK", applied)


def _every_method(report: Report, client: Client) -> None:
    """Sends each method one request. Methods that share lists flood different ones, as far as there are any."""
    outcomes, tried = {}, set()
    for method, request in sorted(client.methods.items()):
        if not client.serves(method):
            continue
        size = APPLY_BYTES if method == f"{CONFIG}/Apply" else REQUEST_BYTES
        if lists := list(client.lists(request)):
            name, path = min(lists, key=lambda found: found[0] in tried)
            tried.add(name)
            outcomes[method] = client.call(method, flood(path, size))
        else:
            outcomes[method] = client.call(method, padded(b"", size))
    unclear = {method: result for method, result in outcomes.items() if not is_clear(*result)}
    report.check(f"each of {len(outcomes)} methods answers or refuses clearly", len(outcomes) > 30 and not unclear,
                 "\n".join(map(str, unclear.items())))
    refusal = outcomes[f"{CONFIG}/BatchChange"]
    report.check("four million steps are refused before they are decoded", "steps: too many elements" in refusal[1], refusal)


def _framing(report: Report, client: Client) -> None:
    import grpc
    steps = nested([1], b"") * 4_000_000
    result = client.call(f"{CONFIG}/BatchChange", padded(b"", REQUEST_BYTES + 1))
    report.check("one byte more is refused", result[0] == "OUT_OF_RANGE" and str(REQUEST_BYTES) in result[1], result)
    result = client.call(f"{CONFIG}/BatchChange", steps, compression=grpc.Compression.Gzip)
    report.check("a compressed request is refused", result[0] == "UNIMPLEMENTED" and "compress" in result[1], result)
    result = client.call(f"{CONFIG}/BatchChange", b"", steps)
    report.check("a second message in a unary call is refused", "exactly one message" in result[1], result)
    site, objects = 5, 1
    state = nested([site], nested([objects], b"") * 8_000_000)
    chunks = [nested([1], state[at:at + (4 << 20)]) for at in range(0, len(state), 4 << 20)]
    result = client.call("/sluice.v1.GatewayCluster/Restore", *chunks, nested([2], hashlib.sha256(state).digest()))
    report.check("so is a streamed snapshot of empty objects", "site.objects: too many elements" in result[1], result)


def _many_at_once(report: Report, client: Client) -> None:
    # Few enough steps to be decoded, which takes about 100 MiB.
    request = padded(nested([1], b"") * 120_000, REQUEST_BYTES)
    calls = [client.start(f"{CONFIG}/BatchChange", request) for _ in range(24)]
    results = [outcome(call) for call in calls]
    decoded = [result for result in results if "120000 steps exceed" in result[1]]
    others = {result for result in results if result not in decoded}
    report.check("of 24 large batches at once, each is judged or told to try again",
                 decoded and all(code == "RESOURCE_EXHAUSTED" and "try again" in text for code, text in others), others)


def _payload(report: Report, gateway: Gateway, trunk: Port) -> None:
    sent = bytes(frame(q(99)))
    ca = pathlib.Path(gateway.path("ca.crt"))
    ca.write_text(gateway.cli("cluster", "ca").stdout)

    def samples(drops: dict) -> list[bytes]:
        return [base64.b64decode(drop["sample"]["octets"]) for drop in drops["drops"]
                if drop["reason"] == "vlan_unknown" and "sample" in drop]

    trunk.send(sent)
    wait_until(lambda: samples(gateway.read("drops")), PATIENCE)
    for role, expected in (("viewer", sent[:18]), ("provisioner", sent[:128])):
        token = gateway.cli("cluster", "token", "--api", role, "--name", role).stdout.strip()
        done = gateway.lab.execute(gateway.namespace, "curl", "-sS", "--noproxy", "*", "--cacert", ca, "-H",
                                   f"Authorization: Bearer {token}", f"https://{gateway.address}:{API}/v1/drops")
        report.check(f"a {role} reads {len(expected)} bytes of a dropped frame", samples(json.loads(done.stdout)) == [expected],
                     done.stdout)


def _text(report: Report, gateway: Gateway) -> None:
    gateway.cli("set", "bridges/web", 'description=password="hunter2"', "--request-id", "a\u202eb")
    gateway.cli("set", "trunks/t1", "description=password:\thunter3")
    gateway.apply(json.dumps({"bridges": [{"name": "db", "labels": {"password": 'hunter4 "hunter5"'}}]}))
    gateway.apply(json.dumps({"bridges": [{"name": "db", "labels": {"password": "hunter6"}}]}))
    audit = pathlib.Path(gateway.path("state/cluster/audit.log"))
    report.eventually("the audit log escapes a direction override", audit.read_text, contains("a\\u202eb"))
    path = gateway.path("bundle.tar.gz")
    gateway.cli("support-bundle", path, "--config", gateway.node_file, timeout=120)
    with tarfile.open(path) as archive:
        files = {member.name.partition("/")[2]: archive.extractfile(member).read().decode() for member in archive}
    leaks = [f"{name}: {line}" for name, text in files.items() for line in text.splitlines() if "hunter" in line]
    redacted = all("[redacted]" in files.get(name, "") for name in ("daemon/history.json", "daemon/site.yaml"))
    report.check("the support bundle keeps no quoted or escaped password",
                 redacted and json.loads(files["daemon/history.json"]) and not leaks, "\n".join(leaks) or files["contents.txt"])
