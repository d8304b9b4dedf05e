"""The gateway under test: the real daemon in a namespace, changed by the real CLI and read over its control socket."""

import json
import os
import pathlib
import socket
import subprocess
import time

from .control import Control, NoRoute
from .management import API, PEERS
from .netns import LabError, inside, run, run_ahead, stop_process, wait_until


PATIENCE = "40s"
UNAVAILABLE = 6
TIMED_OUT = 7  # exit code: the site is saved, and some worker does not run it yet
# Release 0.1.0, with which an upgrade begins, serves these routes by gRPC only.
_COMMANDS = {"status": ("status",), "ports": ("ports",), "peers": ("tunnels",), "macs": ("fdb", "show"),
             "drops": ("drops",), "accounting": ("drops", "--accounting")}


class Gateway:
    """One `sluiced` with its node file, site file and control socket in the run's folder."""

    def __init__(self, lab, namespace, interfaces, name="gw-a", cpu=None, address=None):
        """`interfaces` maps names of the node file to their settings: {"eth1": {"kind": ...}}.

        Several daemons on one machine get a CPU each, as far as there are: `cpu` counts from 0.
        With `address`, it listens there for other members and for clients of the API.
        """
        self.lab = lab
        self.namespace = namespace
        self.name = name
        self.folder = lab.path(f"node-{name}")
        os.makedirs(self.folder, mode=0o700, exist_ok=True)
        self.node_file = self.path("sluice.toml")
        self.site_file = self.path("site.yaml")
        self.socket = self.path("sluiced.sock")
        self._control = Control(self.socket)
        lab.on_close(self._control.close)
        self.log_file = self.path("sluiced.log")
        self.daemon = None
        self.cpu = cpu
        self.address = address
        self.further_addresses = []
        self.serves_api = True
        self.write_node_file(interfaces)

    def path(self, name):
        """A file of this node."""
        return os.path.join(self.folder, name)

    def rewrite_node_file(self, extra=""):
        """The node file again, after a path was changed."""
        self.write_node_file(self._interfaces, extra)

    def write_node_file(self, interfaces, extra=""):
        """The node file a user would write: names, kinds, and where things are."""
        self._interfaces = interfaces
        lines = [f'name = "{self.name}"', f'site = "{self.site_file}"',
                 f'state = "{self.path("state")}"', extra]
        if idle_sleep := os.environ.get("SLUICE_LAB_IDLE_SLEEP"):
            lines += [f'idle_sleep = "{idle_sleep}"']
        if self.cpu is not None:
            available = sorted(os.sched_getaffinity(0))
            lines += [f'cores = "{available[self.cpu % len(available)]}"']
        lines += ["[control]", f'socket = "{self.socket}"']
        if self.address is not None:
            listen = [f"{address}:{PEERS}" for address in (self.address, *self.further_addresses)]
            lines += ["[cluster]", f"listen = {json.dumps(listen if self.further_addresses else listen[0])}"]
        if self.address is not None and self.serves_api:
            lines += ["[api]", f'listen = "{self.address}:{API}"']
        for interface, settings in interfaces.items():
            lines += [f"[interfaces.{interface}]"]
            lines += [f"{key} = {json.dumps(value)}" for key, value in settings.items()]
        with open(self.node_file, "w", encoding="utf-8") as file:
            file.write("\n".join(lines) + "\n")

    def start(self, site="", ready=True):
        """Starts the daemon on a site document (None: no file), and waits until it answers."""
        if site is not None:
            with open(self.site_file, "w", encoding="utf-8") as file:
                file.write(site)
        self.restart(ready)

    def restart(self, ready=True, seconds=30.0):
        """Starts the daemon on the files as they are."""
        with open(self.log_file, "ab") as log:
            self.daemon = self.lab.spawn(
                self.namespace, os.environ["SLUICED"], "--config", self.node_file,
                stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                env={**os.environ, "NO_COLOR": "1"},
            )
        run_ahead(self.daemon.pid)
        if ready:
            self.wait_ready(seconds)

    def worker(self):
        """The id of the first worker's thread."""
        threads = pathlib.Path(f"/proc/{self.daemon.pid}/task").iterdir()
        return next(int(thread.name) for thread in threads if (thread / "comm").read_text() == "sluice-work-0\n")

    def wait_api(self, seconds=30.0):
        """Waits until remote clients can connect, as they can soon after the host is a member."""
        def accepts():
            try:
                with inside(self.namespace), socket.create_connection((self.address, API), 1):
                    return True
            except OSError:
                return False
        return wait_until(accepts, seconds, 0.05)

    def wait_ready(self, seconds=30.0):
        """Waits until the daemon tells its status; an error shows the end of the log."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            if self.daemon.poll() is not None:
                raise LabError(f"sluiced ended with {self.daemon.returncode} before it was ready:\n"
                               f"{self.log()}")
            if self.read("status", check=False):
                return
            time.sleep(0.05)
        raise LabError(f"sluiced was not ready after {seconds:.0f} s:\n{self.log()}")

    def wait_link_up(self, count, seconds=30.0):
        """Waits until this many ports forward."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            ports = self.read("ports").get("ports", [])
            if sum(port.get("state") == "STATE_FORWARDING" for port in ports) >= count:
                return True
            time.sleep(0.05)
        return False

    def log(self, lines=30):
        """The end of the daemon's log."""
        with open(self.log_file, encoding="utf-8", errors="replace") as file:
            return "".join(file.readlines()[-lines:])

    def stop(self, seconds=30.0):
        """SIGTERM; returns the exit code, or None when it had to be killed."""
        clean = stop_process(self.daemon.pid, seconds)
        code = self.daemon.wait(30)
        return code if clean else None

    def kill(self):
        """SIGKILL, as the kernel's OOM killer would."""
        self.daemon.kill()
        self.daemon.wait(30)  # it may be in the middle of forcing its store to disk

    def reset_cluster(self, *options: str) -> None:
        """Makes the stopped daemon forget its cluster."""
        run(os.environ["SLUICED"], "--config", self.node_file, "--reset-cluster", *options)

    def cli(self, *arguments, check=True, text=None, timeout=60):
        """Runs `sluice` against this node; on a machine that is busy elsewhere it has more patience."""
        command = [os.environ["SLUICE"], "--endpoints", f"unix:{self.socket}", *arguments]
        if "--timeout" not in arguments:
            command += ["--timeout", PATIENCE]
        return run(*command, check=check, input=text, timeout=timeout,
                   env={**os.environ, "NO_COLOR": "1", "COLUMNS": "120"})

    def json(self, *arguments, check=True):
        """The JSON that a command prints."""
        return json.loads(self.cli(*arguments, "-o", "json", check=check).stdout or "{}")

    def read(self, route, check=True, **query):
        """The answer to `GET /v1/ROUTE`. Without `check`, {} if there is none."""
        try:
            return self._control.get(route, **query)
        except LabError as error:
            if isinstance(error, NoRoute) and route in _COMMANDS:
                options = [word for key, value in query.items() for word in (f"--{key}", str(value))]
                return self.json(*_COMMANDS[route], *options, check=False)
            if check:
                raise
            return {}

    def token(self, role="gateway"):
        """A token for one host to join. When the answer does not come in time, because the machine is
        busy elsewhere, another one is made."""
        for _ in range(5):
            done = self.cli("cluster", "token", "--join", role, "-o", "json", check=False,
                            timeout=90)
            if done.returncode == 0:
                return json.loads(done.stdout)["token"]
            if done.returncode not in (UNAVAILABLE, TIMED_OUT):
                break
        raise LabError(f"no token from {self.name}: {done.stderr.strip()}")

    def apply(self, document, *options, check=True):
        """`sluice apply -f -`. On a machine that is busy elsewhere, waits for the workers longer."""
        done = self.cli("apply", "-f", "-", *options, text=document, check=False)
        if done.returncode == TIMED_OUT:
            return self.cli("wait", "--for=programmed", "--timeout", "30s", check=check)
        if check and done.returncode != 0:
            raise LabError(f"`sluice apply` ended with {done.returncode}: {done.stderr.strip()}")
        return done

    def wait_programmed(self, seconds=30):
        """Waits until every worker of every host runs what this host's site says."""
        return self.cli("wait", "--for=programmed", "--timeout", f"{seconds}s", check=False,
                        timeout=seconds + 30)

    def cluster(self):
        """The cluster as this host sees it."""
        return self.read("cluster", check=False)

    def wait_cluster(self, condition, seconds=30.0):
        """Waits until `condition(cluster)` holds; False when it does not in time."""
        return wait_until(lambda: condition(self.cluster()), seconds, every=0.1)

    def wait_voters(self, *names, seconds=30.0):
        """Waits until these members and no others vote, and one of them leads."""
        def settled(cluster):
            voters = {member["name"] for member in cluster.get("members", [])
                      if member.get("voter")}
            return voters == set(names) and cluster.get("leader") in names
        return self.wait_cluster(settled, seconds)

    def said(self, *command):
        """What a command prints, whatever it ends with, as one line."""
        return " ".join(self.cli(*command, check=False).stdout.split())

    def reasons(self):
        """{(reason, object)} of the conditions that `sluice status` shows."""
        return {(condition["reason"], condition.get("object", "")) for condition
                in self.read("status", check=False).get("conditions", [])}

    def conditions(self):
        """[(reason, object, message)]. Unlike `reasons`, it fails if the daemon does not answer."""
        return [(condition["reason"], condition.get("object", ""), condition["message"])
                for condition in self.read("status").get("conditions", [])]

    def wait_reason(self, reason, there=True, seconds=20.0):
        """Waits until `sluice status` shows a reason, or no longer does."""
        return wait_until(lambda: any(found == reason for found, _ in self.reasons()) == there,
                          seconds, every=0.1)

    def macs(self, **filters):
        """The MAC table: a list of entries."""
        return self.read("macs", **filters).get("macs", [])

    def wait_mac(self, mac, port, vid=None, seconds=20.0):
        """The entry of a station once it is known behind a port, or None in time."""
        deadline = time.monotonic() + seconds
        while True:
            for entry in self.macs(mac=mac):
                if (entry["mac"], entry["port"], entry.get("vid")) == (mac, port, vid):
                    return entry
            if time.monotonic() >= deadline:
                return None
            time.sleep(0.02)

    def peers(self):
        """{name: what `sluice tunnels` says} of the far ends of this host's tunnels."""
        return {object_name(peer["name"]): peer for peer in self.read("peers").get("peers", [])}

    def ready_peers(self):
        """The peers to which frames are sent."""
        return {name for name, peer in self.peers().items() if peer.get("state") == "STATE_UP"}

    def wait_peers(self, *names, state="STATE_UP", seconds=30.0):
        """Waits until these peers are in a state."""
        def there():
            peers = self.peers()
            return all(peers.get(name, {}).get("state") == state for name in names)
        return wait_until(there, seconds, every=0.05)

    def drops(self):
        """{(reason, port): frames}."""
        return {(drop["reason"], object_name(drop.get("port", ""))): int(drop.get("frames", 0))
                for drop in self.read("drops").get("drops", [])}

    def accounting(self):
        """The accounting line of the node, as integers."""
        total = self.read("accounting", check=False).get("total", {})
        fields = ("received", "originated", "copied", "sent", "consumed", "dropped", "difference")
        return {field: int(total.get(field, 0)) for field in fields}


def object_name(resource):
    """`trunk0` of `trunks/trunk0`."""
    return resource.rpartition("/")[2]


def describe_mac(entry):
    """An entry in words, for the report."""
    if entry is None:
        return "no entry"
    vid = f", VLAN {entry['vid']}" if entry.get("vid") else ""
    return f"{entry['mac']} behind {entry['port']}{vid}, in bridge {entry['bridge']}"
