"""A private Neutron with ML2/OVN and MariaDB, in one namespace. It has no Keystone and no message broker."""

import contextlib
import fcntl
import http.client
import json
import os
import shutil
import signal
import subprocess
from pathlib import Path
from typing import Any

from . import pypi
from .netns import PATIENCE, Lab, LabError, inside, wait_listening, wait_until
from .ovn import OVN_PACKAGES, Central, Programs

NEUTRON_PACKAGES = (*OVN_PACKAGES, "mariadb-server-core", "mariadb-client-core", "python3-venv")
_PORT = 9696
# Each process imports Python for many seconds.
START_SECONDS = 10 * PATIENCE

_CONFIGURATION = """
[DEFAULT]
core_plugin = ml2
auth_strategy = noauth
transport_url = fake:/
rpc_workers = 0
notify_nova_on_port_status_changes = false
notify_nova_on_port_data_changes = false
api_paste_config = {environment}/etc/neutron/api-paste.ini
state_path = {folder}
[oslo_concurrency]
lock_path = {folder}
[oslo_policy]
policy_file = {folder}/policy.yaml
[database]
connection = mysql+pymysql://root@/neutron?unix_socket={folder}/mariadb.sock
[quotas]
quota_driver = neutron.db.quota.driver_null.DbQuotaDriverNull
[ml2]
type_drivers = geneve,vlan,flat
project_network_types = geneve
extension_drivers = port_security
[ml2_type_geneve]
vni_ranges = 1001:1100
max_header_size = 38
[ovn]
ovn_nb_connection = {north}
ovn_sb_connection = {south}
"""


class Neutron(Programs):
    """The database runs at once, and each server in a process group of its own once it is started."""

    def __init__(self, lab: Lab, namespace: str, central: Central, configuration: str) -> None:
        super().__init__(lab, namespace, "neutron")
        self._virtual = Path(pypi.python("openstack")).parents[1]
        self.configuration = self.folder / "neutron.conf"
        self.configuration.write_text(_CONFIGURATION.format(
            environment=self._virtual, folder=self.folder, north=central.environment["OVN_NB_DB"],
            south=central.environment["OVN_SB_DB"]) + configuration)
        (self.folder / "policy.yaml").write_text("{}\n")
        self.environment = central.environment | {
            "PATH": f"{self._virtual}/bin:{os.environ['PATH']}:/usr/sbin", "PYTHONPATH": pypi.install_client(lab.path("client")),
            "TMPDIR": str(self.folder), "XDG_CACHE_HOME": str(self.folder), "no_proxy": "*",
            "OS_NEUTRON_CONFIG_DIR": str(self.folder), "OS_NEUTRON_CONFIG_FILES": self.configuration.name,
            "OS_AUTH_TYPE": "none", "OS_ENDPOINT": f"http://127.0.0.1:{_PORT}"}
        self._servers: list[subprocess.Popen[bytes]] = []
        with (self._virtual / "installed").open() as lock:
            # Parts start side by side, and one of them runs the migrations.
            fcntl.flock(lock, fcntl.LOCK_EX)
            self._start_database()

    def _start_database(self) -> None:
        """The migrations take long, so the empty database is kept with the virtual environment."""
        data, kept = self.folder / "data", self._virtual / "database"
        options = ("--no-defaults", f"--datadir={data}", "--user=root", "--innodb-log-file-size=16M",
                   "--innodb-flush-log-at-trx-commit=0", "--innodb-flush-method=nosync")

        def serve() -> "subprocess.Popen[bytes]":
            server = self.start_program("mariadbd", *options, f"--socket={self.folder}/mariadb.sock", "--skip-networking")
            if not wait_listening(self.folder / "mariadb.sock"):
                raise LabError(f"MariaDB did not start: {self.log('mariadbd')}")
            return server
        if not kept.exists():
            self.run("mariadb-install-db", *options, "--skip-name-resolve", seconds=START_SECONDS)
            server = serve()
            self.sql("create database neutron character set utf8", database="mysql")
            self.run("neutron-db-manage", "--config-file", str(self.configuration), "upgrade", "heads", seconds=START_SECONDS)
            server.terminate()
            server.wait(START_SECONDS)
            shutil.copytree(data, kept.with_suffix(".new"), dirs_exist_ok=True).rename(kept)
            shutil.rmtree(data)
        shutil.copytree(kept, data)
        serve()

    def sql(self, statements: str, database: str = "neutron") -> str:
        return self.run("mariadb", "--no-defaults", f"--socket={self.folder}/mariadb.sock", "--user=root", "--skip-column-names",
                        f"--execute={statements}", database)

    def start_api(self, workers: int) -> None:
        self._servers.append(self.start_program(
            "pyuwsgi", "--http-socket", f"127.0.0.1:{_PORT}", "--module", "neutron.wsgi.api:application", "--master",
            "--processes", str(workers), "--lazy-apps", "--enable-threads", "--need-app", "--die-on-term",
            "--add-header", "Connection: close", "--pyargv", f"--config-file={self.configuration}", start_new_session=True))

    def start_maintenance(self) -> None:
        self._servers.append(self.start_program("neutron-ovn-maintenance-worker", f"--config-file={self.configuration}",
                                                start_new_session=True))

    def wait_api(self) -> None:
        def answers() -> bool:
            if any(server.poll() is not None for server in self._servers):
                raise LabError(f"Neutron has ended:\n{self.log('pyuwsgi')}")
            with contextlib.suppress(OSError):
                return self.request("GET", "networks?limit=1")[0] == 200
            return False
        if not wait_until(answers, START_SECONDS, 0.5):
            raise LabError(f"Neutron does not answer: {self.log('pyuwsgi')}")

    def kill(self) -> None:
        """SIGKILL for all its processes."""
        for server in self._servers:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGKILL)
            server.wait(PATIENCE)
        self._servers = []

    def request(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """The status and the JSON of an answer. Raises `OSError` if there is none."""
        with inside(self._namespace), contextlib.closing(
                http.client.HTTPConnection("127.0.0.1", _PORT, timeout=START_SECONDS)) as connection:
            try:
                connection.request(method, f"/v2.0/{path}", None if body is None else json.dumps(body),
                                   {"Content-Type": "application/json"})
                answer = connection.getresponse()
                return answer.status, json.loads(answer.read() or "null")
            except http.client.HTTPException as error:
                raise ConnectionError(error) from error

    def call(self, method: str, path: str, body: object = None) -> Any:
        """The object or list in the answer to a request that must succeed."""
        status, answer = self.request(method, path, body)
        if status >= 300:
            raise LabError(f"{method} {path}: {status} {answer}\n{self.log('pyuwsgi')}")
        return answer and next(iter(answer.values()))

    def create(self, kind: str, **fields: object) -> dict[str, Any]:
        return dict(self.call("POST", f"{kind.replace('_', '-')}s", {kind: fields}))

    def find(self, kind: str, name: str) -> dict[str, Any]:
        (found,) = self.call("GET", f"{kind}s?name={name}")
        return dict(found)

    def connect(self, gateway: str, network: str, vid: int) -> tuple[int, Any]:
        """Requests an L2 gateway connection."""
        return self.request("POST", "l2-gateway-connections", {"l2_gateway_connection": {
            "l2_gateway_id": gateway, "network_id": network, "segmentation_id": str(vid)}})
