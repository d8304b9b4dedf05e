"""The guide for writers of API clients: its examples are run as they stand there."""

import os
import re
import shutil
import subprocess

from .. import pypi
from ..netns import inside
from ..parts import IS_THOROUGH
from . import ansible_recipe

_ROOT = os.path.normpath(os.path.join(os.path.dirname(__file__), *[os.pardir] * 3))
_GUIDES = os.path.join(_ROOT, "docs", "integrate")
_BLOCK = re.compile(r"^```(sh|python|grpcurl)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
_SERVICES = ("sluice.v1.GatewayConfig", "sluice.v1.GatewayCluster", "sluice.v1.GatewayState")
_REFLECTION = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"


def run(report, trio, client):
    """`client` is the folder in which the Python package is installed."""
    report.title("The guide for API clients")
    folder = trio.lab.path("guide")
    os.makedirs(folder)
    for name in os.listdir(_GUIDES):
        if name.endswith(".py"):
            shutil.copy(os.path.join(_GUIDES, name), folder)
    trio.any().cli("cluster", "certificate", "me", "--role", "provisioner", "--directory", folder)
    with open(os.path.join(_GUIDES, "api-client.md"), encoding="utf-8") as file:
        blocks = _BLOCK.findall(file.read())
    environment = os.environ | {"PYTHONPATH": client}
    counts = {}
    for kind, text in blocks:
        number = counts[kind] = counts.get(kind, 0) + 1
        _example(report, trio, folder, kind, number, text, environment)
    report.check("there are examples of curl and of Python", counts.get("sh", 0) >= 3
                 and counts.get("python", 0) >= 1, counts)
    trio.hashes_equal()
    links = trio.any().cli("get", "vlanLinks", "-o", "name").stdout
    report.check("what they have made is there, and what they removed is not",
                 "gw/100" in links and "gw/101" in links and "gw/102" not in links, links)
    _reflection(report, trio, folder)
    if IS_THOROUGH:
        ansible_recipe.check(report, trio, folder, os.path.join(_GUIDES, "api-client.md"))


def _example(report, trio, folder, kind, number, text, environment):
    command = {"sh": ["bash", "-euo", "pipefail", "-c", text],
               "python": [pypi.python("client"), "-c", text],
               "grpcurl": ["bash", "-euo", "pipefail", "-c", text]}[kind]
    if kind == "grpcurl" and not shutil.which("grpcurl"):
        report.skip(f"example {number} of grpcurl", "grpcurl is not installed")
        return
    done = subprocess.run(["ip", "netns", "exec", trio.spaces["gw-b"], *command], cwd=folder, env=environment,
                          capture_output=True, text=True, timeout=120, check=False)
    first = next(line for line in text.splitlines() if line and not line.startswith(("export", "sluice_api()")))
    report.check(f"example {number} of {kind} does what it says: {first[:60]}",
                 done.returncode == 0, f"exit code {done.returncode}\n{done.stdout}\n{done.stderr}")


def _reflection(report, trio, folder):
    """What `grpcurl list` and `describe` ask for, by way of another gRPC implementation."""
    try:
        import grpc  # not everywhere
        from google.protobuf.descriptor_pb2 import FileDescriptorProto
    except ImportError:
        report.skip("reflection", "python3-grpcio is not installed")
        return

    def file(name):
        with open(os.path.join(folder, name), "rb") as opened:
            return opened.read()

    credentials = grpc.ssl_channel_credentials(file("ca.crt"), file("me.key"), file("me.crt"))
    # One channel over all members, by the name that their certificates share.
    target = "ipv4:" + ",".join(trio.endpoint(gateway.name) for gateway in trio)
    options = [("grpc.ssl_target_name_override", "sluice-api")]
    with inside(trio.spaces["gw-b"]), grpc.secure_channel(target, credentials, options) as channel:
        call = channel.stream_stream(_REFLECTION, lambda octets: octets, lambda octets: octets)
        try:
            # list_services = 7, then file_containing_symbol = 4
            requests = [_field(7, b"")] + [_field(4, name.encode()) for name in _SERVICES]
            answers = list(call(iter(requests), timeout=30))
        except grpc.RpcError as error:
            report.check("reflection answers", False, error)
            return
    listed = [_fields(service)[1][0].decode() for service in _fields(_fields(answers[0])[6][0])[1]]
    report.check("reflection lists the services: " + ", ".join(sorted(listed)),
                 set(_SERVICES) <= set(listed), listed)
    found = {}
    for answer in answers[1:]:
        for octets in _fields(_fields(answer).get(4, [b""])[0]).get(1, []):
            proto = FileDescriptorProto.FromString(octets)
            found |= {f"{proto.package}.{service.name}": len(service.method)
                      for service in proto.service}
    report.check("and describes them: " + ", ".join(
        f"{name} has {count} methods" for name, count in sorted(found.items())),
        all(found.get(name, 0) > 0 for name in _SERVICES), found)


def _field(number, octets):
    """One length-delimited field, as protobuf has it on the wire; up to 127 octets."""
    return bytes([number << 3 | 2, len(octets)]) + octets


def _fields(octets):
    """{number: [octets]} of the length-delimited fields of a message."""
    found, at = {}, 0

    def varint():
        nonlocal at
        value = shift = 0
        while True:
            octet = octets[at]
            at += 1
            value |= (octet & 127) << shift
            shift += 7
            if octet < 128:
                return value
    while at < len(octets):
        key = varint()
        if key & 7 == 2:
            length = varint()
            found.setdefault(key >> 3, []).append(octets[at:at + length])
            at += length
        elif key & 7 == 0:
            varint()
        else:
            raise ValueError(f"field {key >> 3} has wire type {key & 7}")
    return found
