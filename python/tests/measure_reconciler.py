"""Loads Neutron's plugins as a worker does, reconciles all networks from nothing and then again, and prints the cost as JSON.

usage: measure_reconciler.py --config-file FILE
"""

import json
import os
import re
import sys
import time
from pathlib import Path

from neutron import manager, service
from neutron.common import config
from neutron_lib.callbacks import events, registry, resources


def mebibytes(key):
    return int(re.search(rf"{key}:\s+(\d+) kB", Path("/proc/self/status").read_text())[1]) / 1024


def cpu_seconds(reconciler):
    began = time.process_time()
    if refusals := reconciler.reconcile():
        sys.exit(f"refused: {refusals}")
    return time.process_time() - began


def main():
    config.register_common_config_options()
    config.init(sys.argv[1:])
    manager.init()
    from sluice_client.neutron import reconciler

    # The memory includes the copy of OVN's databases, which loads next. This write resets the peak.
    Path("/proc/self/clear_refs").write_text("5")
    before = mebibytes("VmRSS")
    registry.publish(resources.PROCESS, events.AFTER_INIT, service.RpcWorker)
    # A pass without changes is short, so one garbage collection of Neutron's heap would decide a single figure.
    print(json.dumps({"CPU seconds to create all": cpu_seconds(reconciler.shared()),
                      "CPU seconds to find nothing to do": min(cpu_seconds(reconciler.shared()) for _ in range(5)),
                      "MiB of growth at the peak": mebibytes("VmHWM") - before}), flush=True)
    # Neutron's threads never end.
    os._exit(0)


if __name__ == "__main__":
    main()
