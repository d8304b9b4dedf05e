"""The client: reads, changes, watches and waits, each repeated on another member where that is safe."""

import os
import time
import uuid
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Self, TypeVar

import grpc
from google.protobuf.duration_pb2 import Duration
from google.protobuf.field_mask_pb2 import FieldMask

from . import arguments
from .errors import NotReady, refusal
from .members import Attempts, Members
from .v1 import config_pb2 as config
from .v1.config_pb2_grpc import GatewayConfigStub
from .v1.link_readiness_pb2 import LinkReadiness
from .v1.readiness_pb2 import WaitReadyRequest
from .v1.readiness_pb2_grpc import GatewayReadinessStub
from .v1.resources_pb2 import Resource, VlanLink
from .watch import Change, Cursor, Listing

Step = config.CreateResourceRequest | config.UpdateResourceRequest | config.DeleteResourceRequest
_File = str | os.PathLike[str]
_Request = TypeVar("_Request")
_Response = TypeVar("_Response")

# The longest single wait at a member, in seconds. A member that hangs is noticed only after it.
_WAIT_SLICE = 5.0


def vlan_link(gateway_bridge: str, vid: int, bridge: str, *, join: bool = False) -> Resource:
    """The resource that links a VLAN to a bridge."""
    return Resource(name=f"vlanLinks/{gateway_bridge}/{vid}",
                    vlan_link=VlanLink(gateway_bridge=gateway_bridge, vid=vid, bridge=bridge, join=join))


class Client:
    """A client of one cluster. Threads may share it; create it after a fork.

    `endpoints` are "[https://]HOST:PORT" or "unix:PATH". The credential is `cert` with `key`, or `token`. `server_name` replaces
    HOST when the members' certificates are verified. Changes are made as `owner`, by default the credential's.

    A request goes round the members for `timeout` seconds, and then raises `NoAnswer`. All attempts at a change have one
    request id, so it is made once.
    """

    def __init__(self, endpoints: Sequence[str], *, ca: _File | None = None, cert: _File | None = None,
                 key: _File | None = None, token: str | None = None, server_name: str | None = None, owner: str = "",
                 timeout: float = 60.0) -> None:
        if (cert is None) != (key is None):
            raise ValueError("cert and key belong together: pass both or neither")
        pems = [None if file is None else Path(file).read_bytes() for file in (ca, key, cert)]
        self._members = Members(endpoints, grpc.ssl_channel_credentials(*pems), server_name)
        self._metadata = (("authorization", f"Bearer {token.strip()}"),) if token else ()
        self._owner, self._timeout = owner, timeout

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._members.close()

    def call(self, method: "Callable[[grpc.Channel], grpc.UnaryUnaryMultiCallable[_Request, _Response]]",
             request: _Request) -> _Response:
        """Calls any unary method with retries, so it must only read, be idempotent, or have a `request_id`.

        For example: `client.call(lambda channel: GatewayClusterStub(channel).GetCluster, GetClusterRequest())`.
        """
        return self._retry(lambda channel, seconds: method(channel)(request, timeout=seconds, metadata=self._metadata),
                           getattr(request, "request_id", ""))

    def _request_timeout(self) -> float:
        return self._timeout

    def _retry(self, attempt: Callable[[grpc.Channel, float], _Response], request_id: str = "") -> _Response:
        attempts = Attempts(self._members, self._request_timeout(), request_id)
        while True:
            try:
                return attempt(attempts.channel, attempts.seconds)
            except grpc.RpcError as error:
                attempts.fail(error)

    def get(self, name: str) -> Resource:
        """The object with a resource name such as "vlanLinks/gw/100"."""
        return self.call(lambda channel: GatewayConfigStub(channel).GetResource, config.GetResourceRequest(name=name))

    def list(self, kind: arguments.Kind, *, owner: str = "", label_selector: str = "",
             filter: str = "") -> Iterator[Resource]:
        """The objects of a kind such as "bridges", from all pages. Their `status.hosts` has only hosts that are behind."""
        request = config.ListResourcesRequest(kind=arguments.kind(kind), owner=owner, label_selector=label_selector,
                                              filter=filter, brief_status=True)
        while True:
            page = self.call(lambda channel: GatewayConfigStub(channel).ListResources, request)
            yield from page.resources
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token

    def create(self, resource: Resource, *, request_id: str = "") -> config.ChangeResponse:
        """Creates an object, or raises `AlreadyExists`."""
        request = config.CreateResourceRequest(resource=resource, **self._identify(request_id))
        return self.call(lambda channel: GatewayConfigStub(channel).CreateResource, request)

    def update(self, resource: Resource, mask: Sequence[str] = (), *, allow_missing: bool = False, force: bool = False,
               request_id: str = "") -> config.ChangeResponse:
        """Sets the fields in `mask`, or all. Raises `Conflict` if the resource has an etag that is outdated."""
        request = config.UpdateResourceRequest(resource=resource, update_mask=FieldMask(paths=arguments.several(mask)),
                                               force=force, allow_missing=allow_missing, **self._identify(request_id))
        return self.call(lambda channel: GatewayConfigStub(channel).UpdateResource, request)

    def delete(self, name: str, *, etag: str = "", allow_missing: bool = False, force: bool = False,
               request_id: str = "") -> config.ChangeResponse:
        request = config.DeleteResourceRequest(name=name, etag=etag, allow_missing=allow_missing, force=force,
                                               **self._identify(request_id))
        return self.call(lambda channel: GatewayConfigStub(channel).DeleteResource, request)

    def batch(self, steps: Iterable[Step], *, validate_only: bool = False, force: bool = False,
              request_id: str = "") -> config.ChangeResponse:
        """Makes all steps as one revision, or none."""
        request = config.BatchChangeRequest(validate_only=validate_only, force=force, **self._identify(request_id))
        for step in steps:
            match step:
                case config.CreateResourceRequest():
                    request.steps.add(create=step)
                case config.UpdateResourceRequest():
                    request.steps.add(update=step)
                case _:
                    request.steps.add(delete=step)
        return self.call(lambda channel: GatewayConfigStub(channel).BatchChange, request)

    def apply(self, document: arguments.Document, *, prune: bool = False, validate_only: bool = False, force: bool = False,
              request_id: str = "") -> config.ApplyResponse:
        """Applies a site document: its text, a dict or a `Path`. `prune` removes the owner's objects that it does not name."""
        request = config.ApplyRequest(document=arguments.document(document), prune=prune, validate_only=validate_only,
                                      force=force, **self._identify(request_id))
        return self.call(lambda channel: GatewayConfigStub(channel).Apply, request)

    def _identify(self, request_id: str) -> dict[str, Any]:
        return {"owner": self._owner, "request_id": request_id or str(uuid.uuid4())}

    def wait_ready(self, names: Sequence[str], timeout: float = 30.0) -> Sequence[LinkReadiness]:
        """Waits until frames pass on the named VLAN links, or raises `NotReady` after `timeout` seconds."""
        if isinstance(names, str):
            names = [names]
        # The API would read an empty list as all links.
        if not names:
            return []
        deadline = time.monotonic() + timeout

        def attempt(channel: grpc.Channel, seconds: float) -> Any:
            wait = min(max(deadline - time.monotonic(), 0), _WAIT_SLICE)
            request = WaitReadyRequest(names=names, timeout=_duration(wait))
            return GatewayReadinessStub(channel).WaitReady(request, timeout=wait + seconds, metadata=self._metadata)
        while not (answer := self._retry(attempt)).ready:
            if time.monotonic() >= deadline:
                raise NotReady([link for link in answer.links if not link.ready])
        return tuple(answer.links)

    def watch(self, kinds: Iterable[arguments.Kind] = (), *, owner: str = "",
              start_revision: int = 0) -> Generator[Listing | Change, None, None]:
        """Yields each change once and in order, whichever members fail. Close the generator to end the watch.

        A `Listing` comes first unless `start_revision` is set, and whenever the history lacks the changes to continue with.
        """
        cursor = Cursor(start_revision)
        wanted = [arguments.kind(kind) for kind in arguments.several(kinds)]
        request = config.WatchRequest(kinds=wanted, owner=owner, progress=_duration(max(self._timeout / 16, 0.1)))
        attempts = Attempts(self._members, self._timeout)
        while True:
            request.start_revision = cursor.resume()
            # The deadline also moves the watch away from a member that hangs, or that has lost the cluster.
            stream = GatewayConfigStub(attempts.channel).Watch(request, timeout=self._timeout / 2, metadata=self._metadata)
            has_advanced = False
            try:
                for event in stream:
                    has_advanced |= not (event.resync and event.HasField("resource"))
                    if found := cursor.accept(event):
                        yield found
            except grpc.RpcError as error:
                if has_advanced:
                    attempts.renew()
                if (refused := refusal(error)) and refused.reason == "REVISION_COMPACTED":
                    cursor.reset()
                else:
                    attempts.fail(error)
            finally:
                stream.cancel()


def _duration(seconds: float) -> Duration:
    return Duration(seconds=int(seconds), nanos=int(seconds % 1 * 1e9))
