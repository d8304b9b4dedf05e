"""A client for Neutron's API workers, which an outage of Sluice must not tie up."""

import math
import time
from collections.abc import Callable
from typing import TypeVar

import grpc

from ..client import Client
from ..errors import NoAnswer

# Neutron tries a binding ten times in a row.
_PAUSE_SECONDS = 3.0
_OUTAGE_SECONDS = 300.0
_OUTAGE_TIMEOUT = 3.0
_Response = TypeVar("_Response")


class ImpatientClient(Client):
    """After a request without an answer, requests fail at once for a moment, and get a short timeout for some minutes."""

    _failed_at = -math.inf
    _failure = ""

    def _request_timeout(self) -> float:
        is_outage = time.monotonic() < self._failed_at + _OUTAGE_SECONDS
        return min(self._timeout, _OUTAGE_TIMEOUT) if is_outage else self._timeout

    def _retry(self, attempt: Callable[[grpc.Channel, float], _Response], request_id: str = "") -> _Response:
        if time.monotonic() < self._failed_at + _PAUSE_SECONDS:
            raise NoAnswer(f"not tried, because just now {self._failure}")
        try:
            return super()._retry(attempt, request_id)
        except NoAnswer as error:
            self._failure, self._failed_at = str(error), time.monotonic()
            raise
