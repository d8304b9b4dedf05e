"""The installed client against a cluster of three real daemons. `lab e2e python_client` runs it."""

import contextlib
import importlib.metadata
import itertools
import select
import socket
import threading
import unittest
from pathlib import Path

import sluice_client
from lab.e2e.trio import NAMES, SLOW_BFD, VNI, Trio
from lab.netns import PATIENCE, inside
from lab.report import Report
from sluice_client import AlreadyExists, Client, Conflict, Denied, Invalid, Listing, NoAnswer, NotFound, NotReady, vlan_link
from sluice_client.v1.cluster_pb2 import GetClusterRequest
from sluice_client.v1.cluster_pb2_grpc import GatewayClusterStub
from sluice_client.v1.config_pb2 import CreateResourceRequest, DeleteResourceRequest, UpdateResourceRequest
from sluice_client.v1.resources_pb2 import ADMIN_STATE_DOWN, ADMIN_STATE_UP, RESOURCE_KIND_BRIDGE, Bridge, Resource


def bridge(name, **settings):
    return Resource(name=f"bridges/{name}", bridge=Bridge(**settings))


def names(resources):
    return [resource.name for resource in resources]


class ClientTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.trio = cls.enterClassContext(Trio(Report(), bfd=SLOW_BFD))
        cls.ca, cls.cert, cls.key = cls.trio.certificate("me", "provisioner")
        cls.endpoints = [cls.trio.endpoint(name) for name in NAMES]
        space = cls.trio.lab.quiet_namespace("client")
        cls.trio.management.attach("client", 30, space)
        # gRPC's threads start with the first channel, and inherit the namespace.
        cls.enterClassContext(inside(space))

    def client(self, endpoints=None, **options):
        credential = {} if "token" in options else {"cert": self.cert, "key": self.key}
        # With this timeout, a first attempt outlasts a stall of the machine.
        options = {"timeout": 4 * PATIENCE, **credential, **options}
        return self.enterContext(Client(endpoints or self.endpoints, ca=self.ca, **options))

    def refusal(self, kind, call, *arguments, **options):
        with self.assertRaises(kind) as raised:
            call(*arguments, **options)
        return raised.exception

    def test_endpoint_may_be_a_url(self):
        self.assertEqual(self.client([f"https://{self.endpoints[0]}/"]).get("bridges/web").bridge.vni, VNI)

    def test_arguments_may_be_words_and_dicts(self):
        sluice = self.client(",".join(self.endpoints), owner="plain")
        sluice.apply({"bridges": [{"name": "plain", "description": "🙂"}]})
        sluice.update(bridge("plain", vni=77), "vni")
        for kind in ("bridges", "Bridge", "RESOURCE_KIND_BRIDGE"):
            self.assertEqual([(one.bridge.vni, one.description) for one in sluice.list(kind, owner="plain")], [(77, "🙂")])
        with contextlib.closing(sluice.watch("bridges", owner="plain")) as watch:
            self.assertEqual(names(next(watch).resources), ["bridges/plain"])
        self.assertIn("no kind of object", str(self.refusal(ValueError, list, sluice.list("birdges"))))
        self.assertIn("a dict or a Path", str(self.refusal(TypeError, sluice.apply, [])))

    def test_wrong_ca_is_named(self):
        with Client(self.endpoints, ca=self.cert, token="any", timeout=4 * PATIENCE) as sluice:
            self.assertIn("sluice cluster ca", str(self.refusal(sluice_client.Untrusted, sluice.get, "bridges/web")))

    def test_package_is_typed_and_installed_outside_the_checkout(self):
        package = Path(sluice_client.__file__).parent
        self.assertFalse(package.is_relative_to(Path(__file__).parents[2]), package)
        self.assertTrue((package / "py.typed").exists() and (package / "v1" / "config_pb2_grpc.pyi").exists())
        self.assertEqual(importlib.metadata.distribution("sluice-client").entry_points.groups, {"neutron.ml2.mechanism_drivers"})

    def test_update_needs_the_current_etag(self):
        sluice = self.client()
        sluice.create(bridge("etag", vni=7))
        read = sluice.get("bridges/etag")
        read.bridge.vni, read.description = 8, "not in the mask"
        sluice.update(read, ["vni"])
        self.assertEqual((sluice.get(read.name).bridge.vni, sluice.get(read.name).description), (8, ""))
        self.assertEqual(self.refusal(Conflict, sluice.update, read).reason, "ETAG_MISMATCH")
        self.refusal(Conflict, sluice.delete, read.name, etag=read.etag)
        sluice.delete(read.name)
        self.refusal(NotFound, sluice.get, read.name)

    def test_refusals_carry_reason_metadata_and_violations(self):
        sluice = self.client()
        invalid = self.refusal(Invalid, sluice.apply, "bridges: [{name: x, vni: 0}]")
        self.assertEqual((invalid.reason, invalid.violations[0][0][:2]), ("SITE_INVALID", "1:"))
        steps = [CreateResourceRequest(resource=bridge(name)) for name in ("half", "web")]
        self.assertEqual(self.refusal(AlreadyExists, sluice.batch, steps).metadata["step"], "1")
        self.refusal(NotFound, sluice.get, "bridges/half")

    def test_token_has_its_role(self):
        viewer = self.client(token=self.trio.any().json("cluster", "token", "--api", "viewer")["token"])
        self.assertEqual(viewer.get("bridges/web").bridge.vni, VNI)
        self.assertEqual(self.refusal(Denied, viewer.delete, "bridges/web").reason, "ROLE_INSUFFICIENT")
        self.assertEqual(self.refusal(Denied, self.client(token="forged").get, "bridges/web").reason, "UNAUTHENTICATED")

    def test_any_method_can_be_called_by_the_shared_server_name(self):
        def cluster(client):
            return client.call(lambda channel: GatewayClusterStub(channel).GetCluster, GetClusterRequest())
        self.assertEqual({member.name for member in cluster(self.client(server_name="sluice-api")).members}, set(NAMES))
        self.refusal(NoAnswer, cluster, self.client(server_name="another", timeout=0.5))

    def test_list_follows_pages(self):
        sluice, many = self.client(owner="pages"), [bridge(f"page-{number:04}") for number in range(1001)]
        sluice.batch(UpdateResourceRequest(resource=one, allow_missing=True) for one in many)
        self.assertEqual(names(sluice.list(RESOURCE_KIND_BRIDGE, owner="pages")), names(many))
        sluice.batch(DeleteResourceRequest(name=one.name) for one in many)

    def test_owner_prunes_and_changes_only_its_own(self):
        red, blue = self.client(owner="red"), self.client(owner="blue")
        red.apply("bridges: [{name: red-1}, {name: red-2}]")
        blue.create(bridge("blue"))
        pruned = red.apply("bridges: [{name: red-1}]", prune=True)
        self.assertEqual([one.object for one in pruned.differences], ["bridges/red-2"])
        self.assertEqual(self.refusal(AlreadyExists, red.delete, "bridges/blue").metadata["owner"], "blue")
        self.assertTrue(red.delete("bridges/blue", force=True).differences)

    def test_wait_gives_the_reason_or_returns_when_frames_pass(self):
        sluice, link = self.client(), vlan_link("gw", 100, "late")
        sluice.batch(CreateResourceRequest(resource=one) for one in (bridge("late", admin=ADMIN_STATE_DOWN), link))
        not_ready = self.refusal(NotReady, sluice.wait_ready, [link.name], 0.2)
        self.assertIn("vlanLinks/gw/100 is not ready: ADMIN_DOWN", str(not_ready))
        self.assertEqual(sluice.wait_ready([]), [])
        sluice.update(bridge("late", admin=ADMIN_STATE_UP), ["admin"])
        self.assertEqual([one.forwarder for one in sluice.wait_ready([link.name], 2 * PATIENCE)], ["gw-a"])

    def test_no_answer_names_the_member_and_the_request_id(self):
        missing = f"unix:{self.trio.lab.path('missing.sock')}"
        silence = self.refusal(NoAnswer, self.client([missing], timeout=0.3).create, bridge("never"), request_id="order-1")
        self.assertEqual(silence.request_id, "order-1")
        self.assertIn(missing, str(silence))

    def test_member_that_hangs_is_left(self):
        with socket.create_server(("127.0.0.1", 0)) as hanging:
            sluice = self.client([f"127.0.0.1:{hanging.getsockname()[1]}", *self.endpoints], timeout=PATIENCE)
            self.assertEqual(sluice.get("bridges/web").bridge.vni, VNI)

    def test_change_whose_answer_is_lost_is_made_once(self):
        gateway, is_deaf, path = self.trio.any(), threading.Event(), self.trio.lab.path("lossy.sock")

        def is_made():
            return gateway.cli("get", "bridges/once", check=False).returncode == 0

        def relay():
            with listener, listener.accept()[0] as client, socket.socket(socket.AF_UNIX) as daemon:
                daemon.connect(gateway.socket)
                while not (is_deaf.is_set() and is_made()):
                    for end in select.select([client] if is_deaf.is_set() else [client, daemon], [], [], 0.05)[0]:
                        data = end.recv(65536)
                        if end is client or not is_deaf.is_set():
                            (daemon if end is client else client).sendall(data)
        listener = socket.create_server(path, family=socket.AF_UNIX)
        threading.Thread(target=relay, daemon=True).start()
        sluice = self.client([f"unix:{path}", *self.endpoints])
        sluice.get("bridges/web")
        is_deaf.set()
        # A second creation would raise AlreadyExists.
        answer = sluice.create(bridge("once"))
        self.assertEqual([one.object for one in answer.differences], ["bridges/once"])

    def test_watch_and_changes_outlive_the_leader(self):
        leader = self.trio.leader()
        endpoints = sorted(self.endpoints, key=lambda endpoint: endpoint != self.trio.endpoint(leader.name))
        writer, made = self.client(endpoints, owner="watched"), [bridge(f"watched-{number}") for number in range(20)]
        writer.create(made[0])
        watch = self.enterContext(contextlib.closing(self.client(endpoints).watch([RESOURCE_KIND_BRIDGE], owner="watched")))
        listing = next(watch)
        self.assertEqual((type(listing), names(listing.resources)), (Listing, names(made[:1])))

        revisions = [writer.create(one).revision for one in made[1:10]]
        changes = list(itertools.islice(watch, 5))
        leader.kill()
        self.addCleanup(lambda: (leader.restart(), self.trio.settle()))
        revisions += [*(writer.create(one).revision for one in made[10:]), writer.delete(made[0].name).revision]
        changes += itertools.islice(watch, 15)
        self.assertEqual([(one.revision, one.resource.name, one.removed) for one in changes],
                         list(zip(revisions, names([*made[1:], made[0]]), [False] * 19 + [True], strict=True)))
