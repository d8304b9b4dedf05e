"""BGP speakers that are not ours: FRR with a configuration file, and GoBGP."""

import json
import pathlib
import shutil
import subprocess
import time

from .fabric import Leg
from .netns import PATIENCE, Lab, LabError, run, run_ahead, wait_listening

ASN = 65000
_DAEMONS = pathlib.Path("/usr/lib/frr")


class Router:
    """FRR in a namespace, started and configured as its service does it."""

    def __init__(self, lab: Lab, namespace: str, name: str, daemons: tuple[str, ...] = ("zebra", "bfdd", "bgpd")) -> None:
        self._lab, self.namespace = lab, namespace
        # In FRR 10, zebra and staticd get their configuration from mgmtd.
        self._has_mgmtd = (_DAEMONS / "mgmtd").exists()
        self._names = ("mgmtd", *daemons) if self._has_mgmtd else daemons
        # FRR's user may not enter the run's folder.
        self.folder = pathlib.Path(f"{lab.folder}-frr-{name}")
        self.folder.mkdir()
        shutil.chown(self.folder, "frr", "frr")
        lab.on_close(lambda: shutil.rmtree(self.folder, ignore_errors=True))
        (self.folder / "vtysh.conf").touch()
        self.daemons: dict[str, subprocess.Popen[bytes]] = {}

    def configure(self, configuration: str) -> None:
        (self.folder / "frr.conf").write_text(configuration)
        self.start()

    def start(self) -> None:
        """Starts the daemons that do not run, and loads the configuration. A line that FRR refuses is an error."""
        for name in self._names:
            if name not in self.daemons:
                self.spawn(name)
        self._vtysh("-f", str(self.folder / "frr.conf"))

    def spawn(self, name: str) -> None:
        """Starts one daemon without a configuration."""
        vty, log = self.folder / f"{name}.vty", self.folder / f"{name}.log"
        vty.unlink(missing_ok=True)
        # zebra's buffer is that of Debian's /etc/frr/daemons.
        own = ["-s", "90000000"] if name == "zebra" else []
        command = [str(_DAEMONS / name), *own]
        if self._has_mgmtd:
            # mgmtd's sockets and the state files have fixed paths. `ip netns exec` keeps these mounts to the one process.
            mounts = "".join(f'mount -o bind,X-mount.mkdir "$0" {path}; ' for path in ("/run/frr", "/var/lib/frr"))
            command = ["sh", "-ec", f'{mounts}exec "$@"', str(self.folder), *command]
        else:
            command += ["-f", "/dev/null", *(["--bfdctl", f"{self.folder}/bfdd.sock"] if name == "bfdd" else [])]
        with log.open("ab") as output:
            self.daemons[name] = self._lab.spawn(
                self.namespace, *command, "-P", 0, "--vty_socket", self.folder,
                "-z", self.folder / "zserv.api", "-i", self.folder / f"{name}.pid", "--log", "stdout",
                stdout=output, stderr=output)
        run_ahead(self.daemons[name].pid)
        if not wait_listening(vty):
            raise LabError(f"{name} did not start: {log.read_text()[-2000:]}")

    def kill(self, name: str) -> None:
        daemon = self.daemons.pop(name)
        daemon.kill()
        daemon.wait(PATIENCE)

    def stop(self) -> None:
        while self.daemons:
            _, daemon = self.daemons.popitem()
            daemon.terminate()
            daemon.wait(PATIENCE)

    def tell(self, *commands: str) -> str:
        return self._vtysh(*(word for command in commands for word in ("-c", command)))

    def _vtysh(self, *arguments: str) -> str:
        options = ("--vty_socket", self.folder, "--config_dir", self.folder)
        return str(run("vtysh", *options, *arguments, timeout=300).stdout)


class GoBgp:
    """An EVPN neighbour of its leg's router. It shows routes as a second implementation reads them, and makes up any route."""

    def __init__(self, lab: Lab, leg: Leg) -> None:
        self._lab, self._namespace = lab, leg.namespace
        file = pathlib.Path(lab.path("gobgpd.json"))
        file.write_text(json.dumps({
            "global": {"config": {"as": ASN, "router-id": leg.v4}},
            "neighbors": [{"config": {"neighbor-address": leg.router4, "peer-as": ASN},
                           "timers": {"config": {"connect-retry": 1}},
                           "afi-safis": [{"config": {"afi-safi-name": "l2vpn-evpn"}}]}]}))
        daemon = lab.spawn(leg.namespace, "gobgpd", "-t", "json", "-f", file, "--api-hosts", "127.0.0.1:50051",
                           "--pprof-disable", stdout=subprocess.DEVNULL)
        run_ahead(daemon.pid)  # the leaf's hold time is 9 s

    def rib(self, command: str) -> str:
        deadline = time.monotonic() + PATIENCE
        while True:
            try:
                return str(self._lab.execute(self._namespace, "gobgp", "global", "rib", "-a", "evpn", *command.split()).stdout)
            except LabError as error:
                # The client gives the daemon one second to accept it.
                if "deadline exceeded" not in str(error) or time.monotonic() > deadline:
                    raise

    def routes(self, next_hop: str) -> list[str]:
        """The lines of its table that have this next hop."""
        return [line for line in self.rib("").splitlines() if next_hop in line.split()]
