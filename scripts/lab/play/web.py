"""Serves the gateways' web page over plain HTTP on loopback, so that a browser needs no CA and no token.

The proxy passes only GET, under a viewer's token. Its address has a random path, which keeps out other users of the
machine and web sites that make the browser connect to loopback.
"""

import contextlib
import http.client
import secrets
import socket
import ssl
import threading
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler

from ..management import API
from ..netns import inside
from .site import GATEWAYS, Site

# Longer than a gateway waits for another member, and shorter than the page waits.
_TIMEOUT_SECONDS = 7
_IDLE_SECONDS = 60
# Headers that describe the connection to the gateway, and those that the proxy sets itself.
_OWN_HEADERS = {"connection", "transfer-encoding", "content-length", "date", "server"}


class WebProxy:
    """Asks one gateway, and turns to the other when that one does not answer."""

    def __init__(self, site: Site) -> None:
        first = site.hosts[GATEWAYS[0]]
        self._hosts = site.hosts
        self._tls = ssl.create_default_context(cadata=first.cli("cluster", "ca").stdout)
        self.token: str = first.cli("cluster", "token", "--api", "viewer", "--name", "playground").stdout.strip()
        self.prefix = f"/{secrets.token_hex(12)}"
        self.preferred = GATEWAYS[0]

    def serve(self, listener: socket.socket) -> str:
        """Serves in the background, and returns the page's address."""
        def handle(connection: socket.socket) -> None:
            with contextlib.suppress(OSError), connection:  # a browser closes its connections at any point
                _Handler(connection, self)

        def accept() -> None:
            while True:
                threading.Thread(target=handle, args=(listener.accept()[0],), daemon=True).start()
        threading.Thread(target=accept, daemon=True).start()
        address, port = listener.getsockname()
        return f"http://{address}:{port}{self.prefix}/"

    def connect(self, gateway: str) -> http.client.HTTPSConnection:
        """Connects from the gateway's own namespace, which no pulled cable cuts off."""
        host = self._hosts[gateway]
        connection = http.client.HTTPSConnection(host.address, API, timeout=_TIMEOUT_SECONDS, context=self._tls)
        connection.auto_open = False
        with inside(host.namespace):
            connection.connect()
        return connection


class _Handler(BaseHTTPRequestHandler):
    """One connection of a browser. It keeps its connections to the gateways, to spare them TLS handshakes."""

    protocol_version = "HTTP/1.1"
    timeout = _IDLE_SECONDS
    disable_nagle_algorithm = True

    def __init__(self, connection: socket.socket, proxy: WebProxy) -> None:
        self._proxy = proxy
        self._upstreams: dict[str, http.client.HTTPSConnection] = {}
        try:
            super().__init__(connection, connection.getpeername(), None)  # type: ignore[arg-type]  # `server` is unused
        finally:
            for upstream in self._upstreams.values():
                upstream.close()

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing, because stderr is the user's terminal."""

    def do_GET(self) -> None:
        prefix, path = self.path[:len(self._proxy.prefix)], self.path[len(self._proxy.prefix):]
        if not (secrets.compare_digest(prefix.encode(), self._proxy.prefix.encode()) and path.startswith("/")):
            self.send_error(HTTPStatus.NOT_FOUND, explain="Open the whole address that `tips` prints in the playground")
            return
        # The preferred gateway gets a second try, because it may have closed an idle connection.
        preferred = self._proxy.preferred
        retry = [preferred] if preferred in self._upstreams else []
        for gateway in (*retry, *sorted(GATEWAYS, key=lambda name: name != preferred)):
            if answer := self._fetch(gateway, path):
                self._proxy.preferred = gateway
                self._relay(*answer)
                return
        self.send_error(HTTPStatus.BAD_GATEWAY, explain="No gateway answers. Run `start gw-a` in the playground")

    def _fetch(self, gateway: str, path: str) -> tuple[http.client.HTTPResponse, bytes] | None:
        try:
            if gateway not in self._upstreams:
                self._upstreams[gateway] = self._proxy.connect(gateway)
            self._upstreams[gateway].request("GET", path, headers={"Authorization": f"Bearer {self._proxy.token}"})
            response = self._upstreams[gateway].getresponse()
            return response, response.read()
        except (OSError, UnicodeError, http.client.HTTPException):
            if upstream := self._upstreams.pop(gateway, None):
                upstream.close()
            return None

    def _relay(self, response: http.client.HTTPResponse, body: bytes) -> None:
        self.send_response(response.status)
        for name, value in response.getheaders():
            if name.lower() not in _OWN_HEADERS:
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
