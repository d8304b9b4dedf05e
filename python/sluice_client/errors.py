"""The client's exceptions, and their translation from gRPC errors."""

from collections.abc import Sequence
from typing import Any

import grpc
from google.rpc.error_details_pb2 import BadRequest, ErrorInfo
from google.rpc.status_pb2 import Status

from .v1.link_readiness_pb2 import LinkReadiness

_Code = grpc.StatusCode


class SluiceError(Exception):
    """The base of all exceptions of this package."""


class Refused(SluiceError):
    """A member has refused the request, and nothing has changed."""

    code: grpc.StatusCode
    #: An `ErrorReason` without its prefix, such as "ETAG_MISMATCH". Empty if the error is gRPC's own.
    reason: str
    metadata: dict[str, str]
    #: Each invalid field, or "line:column" of a document, with its problem.
    violations: list[tuple[str, str]]


class Invalid(Refused):
    """The request is malformed, or would make the site invalid."""


class NotFound(Refused):
    """The object does not exist."""


class AlreadyExists(Refused):
    """The name or the VLAN is taken. With `metadata["owner"]`, the object belongs to another owner."""


class Conflict(Refused):
    """The state of the site forbids the change, as with an outdated etag or a pending confirmation."""


class Denied(Refused):
    """The credential is unknown, or its role or scope does not allow the request."""


class NoAnswer(SluiceError):
    """No member has answered in time. A change may have been made: repeat it with `request_id` to find out."""

    request_id: str = ""


class Untrusted(NoAnswer):
    """No member's certificate could be verified with `ca`."""


class NotReady(SluiceError):
    """The wait has timed out. `links` has the reason of each link that is not ready."""

    def __init__(self, links: Sequence[LinkReadiness]) -> None:
        super().__init__(links)
        self.links = links

    def __str__(self) -> str:
        first, more = self.links[0], len(self.links) - 1
        return f"{first.name} is not ready: {first.reason}: {first.message}" + (f" (and {more} more)" if more else "")


_CLASSES: dict[grpc.StatusCode, type[Refused]] = {
    _Code.INVALID_ARGUMENT: Invalid, _Code.OUT_OF_RANGE: Invalid,
    _Code.NOT_FOUND: NotFound,
    _Code.ALREADY_EXISTS: AlreadyExists,
    _Code.ABORTED: Conflict, _Code.FAILED_PRECONDITION: Conflict,
    _Code.UNAUTHENTICATED: Denied, _Code.PERMISSION_DENIED: Denied,
}


def refusal(error: grpc.RpcError) -> Refused | None:
    """The exception for a final answer, or None if the request should be repeated."""
    code, info, invalid = error.code(), ErrorInfo(), BadRequest()
    trailers: Any = error.trailing_metadata() or ()
    for detail in Status.FromString(dict(trailers).get("grpc-status-details-bin", b"")).details:
        for message in (info, invalid):
            detail.Unpack(message)
    # Without a reason, these codes come from a broken stream, not from Sluice.
    is_broken = not info.reason and code in (_Code.CANCELLED, _Code.INTERNAL, _Code.UNKNOWN)
    if is_broken or code in (_Code.UNAVAILABLE, _Code.DEADLINE_EXCEEDED) or info.reason == "OVERLOADED":
        return None
    refused = _CLASSES.get(code, Refused)(error.details())
    refused.code, refused.reason, refused.metadata = code, info.reason, dict(info.metadata)
    refused.violations = [(one.field, one.description) for one in invalid.field_violations]
    return refused
