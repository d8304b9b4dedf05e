"""The lab's reader keeps its connection, joins pages, and outlives a restart of the daemon."""

import http.server
import json
import os
import socket
import socketserver
import tempfile
import threading
import unittest

from lab.control import Control, NoRoute
from lab.netns import LabError

_ANSWERS = {"/v1/status?": {"host": "gw-a"},
            "/v1/macs?": {"macs": [1], "nextPageToken": "a"}, "/v1/macs?pageToken=a": {"macs": [2], "nextPageToken": ""}}


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def setup(self) -> None:
        self.server.accepted.append(self.request)
        super().setup()

    def do_GET(self) -> None:
        body = json.dumps(_ANSWERS.get(self.path)).encode()
        self.send_response_only(200 if self.path in _ANSWERS else 404)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class _Daemon(socketserver.ThreadingUnixStreamServer):
    def __init__(self, path: str) -> None:
        super().__init__(path, _Handler)
        self.accepted: list[socket.socket] = []
        threading.Thread(target=self.serve_forever, args=(0.01,)).start()

    def kill(self) -> None:
        self.shutdown()
        for connection in self.accepted:
            connection.shutdown(socket.SHUT_RDWR)
        self.server_close()
        os.unlink(self.server_address)


class ControlTest(unittest.TestCase):
    def setUp(self) -> None:
        self.path = os.path.join(self.enterContext(tempfile.TemporaryDirectory()), "control.sock")
        self.daemon, self.control = _Daemon(self.path), Control(self.path)
        self.addCleanup(self.control.close)
        self.addCleanup(lambda: self.daemon.kill())

    def test_pages_and_refusals_share_one_connection(self) -> None:
        self.assertEqual(self.control.get("macs")["macs"], [1, 2])
        self.assertRaises(NoRoute, self.control.get, "nothing")
        self.assertEqual(self.control.get("status"), {"host": "gw-a"})
        self.assertEqual(len(self.daemon.accepted), 1)

    def test_the_first_read_after_a_restart_is_answered(self) -> None:
        self.control.get("status")
        self.daemon.kill()
        self.daemon = _Daemon(self.path)
        self.assertEqual(self.control.get("status"), {"host": "gw-a"})

    def test_a_dead_daemon_is_an_error(self) -> None:
        self.control.get("status")
        self.daemon.kill()
        self.assertRaises(LabError, self.control.get, "status")
        self.daemon = _Daemon(self.path)
