"""Reads a member's state by REST on its control socket. Starting the CLI for each look would cost ten times the CPU."""

import http.client
import json
import socket
import urllib.parse
from typing import Any

from .netns import LabError

# Bounds the wait for a member that hangs.
_TIMEOUT_SECONDS = 40.0


class NoRoute(LabError):
    """The member has no such route or object."""


class _Connection(http.client.HTTPConnection):
    def __init__(self, path: str) -> None:
        super().__init__("localhost")
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(_TIMEOUT_SECONDS)
        self.sock.connect(self._path)


class Control:
    """Connections to one control socket, which stay open between reads. Threads may share it."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._idle: list[_Connection] = []

    def get(self, route: str, **query: object) -> dict[str, Any]:
        """The answer to `GET /v1/ROUTE`, with the lists of all its pages joined."""
        whole = page = self._page(route, query)
        while page.get("nextPageToken") and "pageSize" not in query:
            page = self._page(route, {**query, "pageToken": page["nextPageToken"]})
            whole = {key: whole[key] + value if isinstance(value, list) else value for key, value in page.items()}
        return whole

    def close(self) -> None:
        while self._idle:
            self._idle.pop().close()

    def _page(self, route: str, query: dict[str, object]) -> dict[str, Any]:
        target = f"/v1/{route}?{urllib.parse.urlencode(query)}"
        try:
            status, body = self._request(target)
        except (OSError, http.client.HTTPException) as error:
            raise LabError(f"{self._path} does not answer GET {target}: {error!r}") from error
        if status != http.HTTPStatus.OK:
            kind = NoRoute if status == http.HTTPStatus.NOT_FOUND else LabError
            raise kind(f"{self._path} answers GET {target} with {status}: {body.decode(errors='replace')}")
        answer: dict[str, Any] = json.loads(body)
        return answer

    def _request(self, target: str) -> tuple[int, bytes]:
        try:
            return self._exchange(self._idle.pop(), target)
        except (IndexError, ConnectionError):  # none is open, or its daemon has ended since
            return self._exchange(_Connection(self._path), target)

    def _exchange(self, connection: _Connection, target: str) -> tuple[int, bytes]:
        try:
            connection.request("GET", target)
            response = connection.getresponse()
            body = response.read()
        except BaseException:
            connection.close()
            raise
        self._idle.append(connection)
        return response.status, body
