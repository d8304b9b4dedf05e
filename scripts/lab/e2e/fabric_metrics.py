"""Reads the metrics of a gateway's control plane."""

import pathlib
import re

from ..gateway import Gateway
from .operate_metrics import METRICS, fetch


def serve_metrics(gateway: Gateway) -> None:
    """Makes a gateway that has not started yet serve its metrics on loopback."""
    with pathlib.Path(gateway.node_file).open("a") as file:
        file.write(f'[metrics]\nlisten = "127.0.0.1:{METRICS}"\n')


def fabric_series(gateway: Gateway) -> dict[str, int]:
    """The values of `sluice_fabric_*`, by the rest of the name and the values of the labels other than `host`."""
    text = fetch(gateway.namespace, "127.0.0.1", METRICS, "/metrics")
    return {" ".join([name, *re.findall(r'"([^"]*)"', labels)[1:]]): int(value)
            for name, labels, value in re.findall(r"(?m)^sluice_fabric_(\w+)\{(.*)\} (\d+)$", text)}
