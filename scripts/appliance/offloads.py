"""The UDP checksums of VXLAN on NICs that compute and verify them, on two workers."""

import itertools
import json
import struct
from collections.abc import Sequence

from lab.netns import wait_until
from lab.wire import Tag, ethernet

from .gateway import Appliance, Bench, eventually
from .hardware import VIRTIO, Hardware
from .underlay import VNI, VTEPS, Peer, Wire, address

_OFFLOADING = ("igb", "e1000e", "e1000")
# A NIC without the keys, which gets copies of the same floods.
_PLAIN = "plain"
# The name of a NIC, its model, and the key that it has to refuse.
_REFUSING = (("no-rss", "igb", "inner_rss"), ("no-tx", VIRTIO, "tx_checksum"), ("no-rx", VIRTIO, "rx_checksum"))
# QEMU's igb and e1000e log each transmit descriptor. A bit of its last word asks for the checksum.
_DESCRIPTOR_EVENT, _INSERT_CHECKSUM = "e1000e_tx_descr", 0x200
_VID = 40
_BROADCAST = "ff:ff:ff:ff:ff:ff"
_EXPERIMENTAL = 0x88B5
# The shortest, an odd one, and the longest that fits VXLAN over IPv6.
_PAYLOAD_LENS = (46, 333, 1430)
_FRAME_SECONDS = 30.0
_NUMBERS = itertools.count()


def run(bench: Bench) -> None:
    lab = bench.lab
    uplinks = [*(Wire(lab, model, model) for model in _OFFLOADING), Wire(lab, _PLAIN, "igb")]
    # One for each worker.
    access = [Wire(lab, name, VIRTIO) for name in ("a1", "a2")]
    refusing = [Wire(lab, name, model) for name, model, _ in _REFUSING]
    links = itertools.product(uplinks, ((), (Tag(_VID),)))
    peers = [Peer(wire, subnet, tags, version) for subnet, (wire, tags) in enumerate(links, 1) for version in VTEPS]
    nics = [wire.nic for wire in (*uplinks, *access, *refusing)]
    gateway = Appliance(bench, Hardware(nics, cpus=2, memory_mib=2048, has_iommu=True))
    gateway.boot()
    gateway.install()
    gateway.write_node_file(cores="0,1", keys={**dict.fromkeys(_OFFLOADING, "rx_checksum = true\ntx_checksum = true\n"),
                                               **{name: f"{key} = true\n" for name, _, key in _REFUSING}})
    gateway.set_up()
    for peer in peers:
        peer.answer_neighbours(lab)
    gateway.apply(_site(peers, access))

    def reaches_all(wire: Wire) -> bool:
        wire.port.send(_frame(_BROADCAST, _station(wire), 46))
        return all(any(sent[22:28].hex(":") == _station(wire) for sent in peer.datagrams()) for peer in peers)

    gateway.require("every peer is reached", eventually(lambda: all(map(reaches_all, access))))
    _refusals(gateway)
    gateway.check_faultless("every flooded copy has a correct checksum", _faults(peers, _send(access, _BROADCAST, _PAYLOAD_LENS)))
    gateway.vm.trace(_DESCRIPTOR_EVENT)
    for wire in uplinks:
        behind = [peer for peer in peers if peer.wire is wire]
        _transmit(gateway, behind, access)
        _receive(gateway, behind, access[0])
    gateway.check_accounting()


def _site(peers: Sequence[Peer], access: Sequence[Wire]) -> str:
    underlay = [{"interface": peer.wire.name, **({"vlan": peer.tags[0].vid} if peer.tags else {}),
                 "addresses": [f"{address(4, peer.subnet, 1)}/24", f"{address(6, peer.subnet, 1)}/64"]}
                for peer in peers if peer.version == 4]
    return json.dumps({
        "hosts": [{"name": "gw-a", "vtep": list(map(str, VTEPS.values())), "underlay": underlay}],
        "bridges": [{"name": "web", "vni": VNI}],
        "accessPorts": [{"name": wire.name, "bridge": "web", "host": "gw-a", "interface": wire.name} for wire in access],
        "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": ["gw-a"], "udpChecksum": "computed", "fragmentation": "all"}],
        "tunnels": [{"name": peer.name, "zone": "dc", "remote": str(peer.ip), "bridges": ["web"]} for peer in peers],
        "staticMacs": [{"bridge": "web", "mac": peer.station, "port": peer.name} for peer in peers]})


def _refusals(gateway: Appliance) -> None:
    said = {condition.get("object"): condition["message"] for condition in gateway.json("status").get("conditions", [])
            if condition["reason"] == "INTERFACE_ABSENT"}
    for name, model, key in _REFUSING:
        message = said.get(f"interfaces/{name}", "")
        gateway.check(f"{model} with {key} stays closed, and the status says why", key in message and "remove the key" in message)


def _transmit(gateway: Appliance, peers: Sequence[Peer], access: Sequence[Wire]) -> None:
    def requests() -> int:
        return sum(bool(int(line.split()[-1], 16) & _INSERT_CHECKSUM) for line in gateway.vm.traced(_DESCRIPTOR_EVENT))

    def faults_at(*payload_lens: int) -> str:
        # One port at a time, or the fragments of two workers could mix.
        return "".join(_faults([peer], _send([wire], peer.station, payload_lens)) for peer in peers for wire in access)

    name, before = peers[0].wire.name, requests()
    gateway.check_faultless(f"{name}: sent checksums are correct over IPv4 and IPv6, tagged or not", faults_at(*_PAYLOAD_LENS))
    sent, asked = len(peers) * len(access) * len(_PAYLOAD_LENS), requests() - before
    # e1000e has one queue, so one worker hands its frames over, and computes their checksums itself.
    expected = {"igb": sent, "e1000e": sent // 2, _PLAIN: 0}
    if name in expected:
        gateway.check(f"{name}: the NIC has computed {expected[name]} of these {sent}", asked == expected[name], asked)
    gateway.check_faultless(f"{name}: packets in fragments have correct checksums", faults_at(1500))
    gateway.check_faultless(f"{name}: checksum 0 is sent as 0xffff", "".join(_faults_at_zero(peer, access) for peer in peers))


def _faults_at_zero(peer: Peer, access: Sequence[Wire]) -> str:
    """A frame that ends in a zero word is sent again, with its first checksum there."""
    frames = _send(access, peer.station, [100])
    if faults := _faults([peer], frames):
        return faults
    checksums = {datagram[16:]: datagram[6:8] for datagram in peer.datagrams()}
    frames = [frame[:-2] + checksums[frame] for frame in frames]
    for wire, frame in zip(access, frames, strict=True):
        wire.port.send(frame)
    return _faults([peer], frames)


def _receive(gateway: Appliance, peers: Sequence[Peer], access: Wire) -> None:
    def dropped() -> int:
        drops = gateway.json("drops").get("drops", [])
        return sum(int(drop["frames"]) for drop in drops if drop["reason"] == "tunnel_bad_checksum" and drop["port"] in ports)

    def arrived() -> list[bytes]:
        return sorted(frame.raw for frame in access.port.recorder.since(mark) if frame.ethertype == _EXPERIMENTAL
                      and frame.destination == _station(access))

    wire, mark = peers[0].wire, access.port.recorder.mark()
    mac, ports = gateway.vm.hardware.mac(wire.name), {f"%{wire.name}", f"%{wire.name}:{_VID}"}
    good: list[bytes] = []
    sent = 0
    for peer, payload_len in itertools.product(peers, _PAYLOAD_LENS):
        damaged, unsummed, correct = (_frame(_station(access), peer.station, payload_len) for _ in range(3))
        for packet in (peer.wrap(mac, damaged)[:-1] + b"\1", peer.wrap(mac, unsummed, bytes(2)), peer.wrap(mac, correct)):
            wire.port.send(packet)
            sent += 1
        good += [correct, unsummed] if peer.version == 4 else [correct]
    wait_until(lambda: set(arrived()) >= set(good), _FRAME_SECONDS, 0.1)
    gateway.check(f"{wire.name}: only packets with a correct checksum, or with none over IPv4, are delivered",
                  arrived() == sorted(good), f"{len(arrived())} arrived, {len(good)} should")
    gateway.check(f"{wire.name}: the other {sent - len(good)} count as tunnel_bad_checksum",
                  bool(wait_until(lambda: dropped() == sent - len(good), _FRAME_SECONDS, 1.0)))


def _station(access: Wire) -> str:
    return f"02:00:00:00:00:{access.name}"


def _frame(destination: str, source: str, payload_len: int) -> bytes:
    """One that was never sent before, and ends in two zeros."""
    payload = struct.pack("!Q", next(_NUMBERS)) + bytes(range(256)) * 6
    return bytes(ethernet(destination, source, _EXPERIMENTAL, payload[:payload_len - 2] + bytes(2)))


def _send(access: Sequence[Wire], destination: str, payload_lens: Sequence[int]) -> list[bytes]:
    frames = []
    for wire, payload_len in itertools.product(access, payload_lens):
        frames.append(_frame(destination, _station(wire), payload_len))
        wire.port.send(frames[-1])
    return frames


def _faults(peers: Sequence[Peer], frames: Sequence[bytes]) -> str:
    """Empty if each peer gets each frame once, under a correct checksum."""
    wait_until(lambda: all({sent[16:] for sent in peer.datagrams()} >= set(frames) for peer in peers), _FRAME_SECONDS, 0.1)
    faults = ""
    for peer, frame in itertools.product(peers, frames):
        found = [datagram for datagram in peer.datagrams() if datagram[16:] == frame]
        if len(found) != 1:
            faults += f"{peer.name}: a frame of {len(frame)} octets arrived {len(found)} times\n"
        elif (correct := peer.corrected(found[0])) != found[0]:
            faults += f"{peer.name}: checksum {found[0][6:8].hex()} around {len(frame)} octets, not {correct[6:8].hex()}\n"
    return faults
