"""Continuous writes to a cluster, with a record of those that it has acknowledged."""

import itertools
import json
import threading
from collections.abc import Collection, Sequence

from .gateway import Gateway
from .netns import run


class Writer:
    """Creates one bridge after another, through each host and with each CLI in turn. Holding `paused` suspends it."""

    def __init__(self, hosts: Collection[Gateway], clis: Sequence[str], interval: float, timeout: int) -> None:
        self.acknowledged: list[str] = []
        self.paused = threading.RLock()
        self._routes = itertools.cycle(itertools.product(clis, hosts))
        self._excluded: Collection[str] = ()
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._write, args=(interval, timeout), daemon=True)
        self._thread.start()

    def _write(self, interval: float, timeout: int) -> None:
        for number, (cli, host) in enumerate(self._routes):
            if self._stopping.wait(interval):
                return
            name = f"written-{number}"
            with self.paused:
                if host.name in self._excluded:
                    continue
                done = run(cli, "--endpoints", f"unix:{host.socket}", "--timeout", f"{timeout}s", "apply", "-f", "-",
                           input=json.dumps({"bridges": [{"name": name}]}), check=False, timeout=None)
                if done.returncode == 0:
                    self.acknowledged.append(name)

    def exclude(self, *names: str) -> None:
        """Sets the hosts that get no writes. A host outside the cluster would acknowledge them for itself."""
        with self.paused:
            self._excluded = names

    def stop(self) -> None:
        self._stopping.set()
        self._thread.join()


def missing(host: Gateway, bridges: Collection[str]) -> list[str]:
    """The bridges that the site of a host lacks."""
    listed = host.read("bridges", check=False).get("resources", [])
    return sorted(set(bridges) - {bridge["name"].removeprefix("bridges/") for bridge in listed})
