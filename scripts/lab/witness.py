"""A witness: a member of the cluster that votes, guards, and forwards nothing."""

import os
import subprocess

from .control import Control
from .management import PEERS
from .netns import LabError, run, run_ahead, wait_listening


class Witness:
    """One `sluice-witness` in a namespace of its own, on the management network."""

    def __init__(self, lab, management, name, number, options=()):
        self.lab = lab
        self.options = options
        self.name = name
        self.space = lab.quiet_namespace(name)
        self.address = management.attach(name, number, self.space)
        self.socket = lab.path(f"{name}.sock")
        control = Control(self.socket)
        lab.on_close(control.close)
        self.read = control.get
        self.process = None
        self.start()

    def start(self):
        """Starts it with the state that it has."""
        if os.path.exists(self.socket):
            os.unlink(self.socket)
        with open(self.lab.path(f"{self.name}.log"), "ab") as output:
            self.process = self.lab.spawn(
                self.space, os.environ["SLUICE_WITNESS"], "--name", self.name, "--state",
                self.lab.path(self.name), "--listen", f"{self.address}:{PEERS}", "--socket", self.socket,
                *self.options, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        run_ahead(self.process.pid)
        if not wait_listening(self.socket):
            raise LabError("the witness does not start")

    def kill(self):
        """SIGKILL."""
        self.process.kill()
        self.process.wait(30)

    def join(self, token):
        """Makes it join; the finished command."""
        return run(os.environ["SLUICE"], "--endpoints", f"unix:{self.socket}", "cluster", "join", "-",
                   "--timeout", "60s", input=token, check=False, timeout=90)
