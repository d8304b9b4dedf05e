"""The channels to the members of a cluster, and the policy for retrying on another one."""

import random
import time
from collections.abc import Sequence

import grpc

from .errors import NoAnswer, Untrusted, refusal

# gRPC's own limit of two minutes would keep a restarted member unused for that long.
_OPTIONS = (("grpc.max_reconnect_backoff_ms", 2000),)
_FIRST_PAUSE, _LONGEST_PAUSE = 0.05, 1.0


class Members:
    """One channel for each member. A shared channel would stay with a member that is connected but has no leader."""

    def __init__(self, endpoints: Sequence[str], credentials: grpc.ChannelCredentials, server_name: str | None) -> None:
        if isinstance(endpoints, str):
            endpoints = endpoints.replace(",", " ").split()
        if not endpoints:
            raise ValueError(f"endpoints is {endpoints!r}: pass a list such as ['192.0.2.1:7443']")
        options = [*_OPTIONS, *([("grpc.ssl_target_name_override", server_name)] if server_name else [])]
        # The CLI prints and takes an endpoint as a URL, which gRPC would try to resolve as a name.
        self.endpoints = tuple(endpoint.removeprefix("https://").removesuffix("/") for endpoint in endpoints)
        self.channels = [grpc.insecure_channel(endpoint, _OPTIONS) if endpoint.startswith("unix:")
                         else grpc.secure_channel(endpoint, credentials, options) for endpoint in self.endpoints]
        #: The index of the member at which the next request starts.
        self.preferred = 0

    def close(self) -> None:
        for channel in self.channels:
            channel.close()


class Attempts:
    """The attempts at one request, which go round the members for `timeout` seconds."""

    def __init__(self, members: Members, timeout: float, request_id: str = "") -> None:
        self._members, self._timeout, self._request_id = members, timeout, request_id
        self._index = members.preferred
        self.renew()

    def renew(self) -> None:
        """Starts the time again, for a stream that has made progress."""
        self._deadline = time.monotonic() + self._timeout
        self._limit = self._timeout / 8
        self._pause = _FIRST_PAUSE
        self._errors: dict[str, str | None] = {}

    @property
    def channel(self) -> grpc.Channel:
        return self._members.channels[self._index]

    @property
    def seconds(self) -> float:
        """The time limit of this attempt, which leaves time for the other members if one hangs."""
        return min(self._limit, self._deadline - time.monotonic())

    def fail(self, error: grpc.RpcError) -> None:
        """Prepares the next attempt, or raises `Refused` or `NoAnswer`."""
        if refused := refusal(error):
            raise refused from None
        self._errors[self._members.endpoints[self._index]] = error.details()
        self._index = self._members.preferred = (self._index + 1) % len(self._members.channels)
        if error.code() == grpc.StatusCode.DEADLINE_EXCEEDED:
            # The request may be slow on every member.
            self._limit *= 2
        if all("CERTIFICATE_VERIFY_FAILED" in (self._errors.get(endpoint) or "") for endpoint in self._members.endpoints):
            raise self._failure(Untrusted, "no member's certificate is valid under the CA: "
                                           "pass the output of `sluice cluster ca` as the file `ca`") from None
        if time.monotonic() + self._pause >= self._deadline:
            raise self._failure(NoAnswer, f"no member of Sluice has answered in {self._timeout:g} s") from None
        time.sleep(self._pause * random.uniform(0.5, 1))
        self._pause = min(2 * self._pause, _LONGEST_PAUSE)

    def _failure(self, kind: type[NoAnswer], summary: str) -> NoAnswer:
        causes = "; ".join(f"{endpoint}: {cause}" for endpoint, cause in self._errors.items())
        failure = kind(f"{summary}: {causes}")
        failure.request_id = self._request_id
        return failure
