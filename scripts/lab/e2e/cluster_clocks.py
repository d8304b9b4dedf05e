"""A gateway's wall clock is wrong while it founds a cluster, and again at a later boot."""

import glob
import json
import os
import pathlib
import time
from unittest import mock

from .. import timers
from ..expectations import contains
from ..netns import LabError
from .trio import NAMES, Trio

SKEW = ("CLOCK_SKEW", f"members/{NAMES[0]}")


class Clock:
    """The wall clock of one daemon, which libfaketime reads from a file."""

    def __init__(self, gateway):
        self.gateway = gateway
        self.file = pathlib.Path(gateway.path("faketime"))

    def set(self, offset):
        draft = self.file.with_suffix(".new")
        draft.write_text(offset + "\n")
        draft.replace(self.file)

    def boot(self, offset):
        libraries = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
        if not libraries:
            raise LabError("the package libfaketime is not installed")
        self.gateway.stop()
        self.set(offset)
        with mock.patch.dict(os.environ, LD_PRELOAD=libraries[0], FAKETIME_TIMESTAMP_FILE=str(self.file),
                             FAKETIME_CACHE_DURATION="1", FAKETIME_DONT_FAKE_MONOTONIC="1"):
            self.gateway.restart(ready=False)
        self.gateway.wait_ready(60)


def run(report):
    report.title("Wrong wall clocks")
    with Trio(report, formed=False) as trio:
        first = trio.gateways[NAMES[0]]
        clock = Clock(first)
        clock.boot("+400d")
        first.cli("cluster", "init")
        clock.set("+0")
        report.eventually("a founder's certificate from the future is renewed once its clock is corrected",
                          lambda: _has_current_certificate(first), explain=first.log)
        if timers.FAILOVER:
            first.apply(json.dumps({"failover": timers.FAILOVER}))
        trio.form()
        report.check("the others join without a restart, and all hold the same state", trio.hashes_equal(),
                     first.said("cluster", "hash"))

        clock.boot("+400d")
        report.eventually("after a boot 400 days ahead, every member names that clock and misses nobody",
                          lambda: all(_blames_only_the_clock(gateway) for gateway in trio),
                          explain=lambda: trio.each(lambda gateway: gateway.reasons()))
        report.eventually("cluster status says how wrong it is", lambda: first.said("cluster", "status"),
                          contains("the clock of gw-a is 400 d ahead"))

        clock.set("+0")
        report.eventually("the cluster is healthy once the clock is corrected",
                          lambda: all(_is_healthy(gateway) for gateway in trio), explain=first.cluster)
        done = trio.remote(NAMES[0], "get", "bridges", files=trio.certificate("robot", "viewer"))
        report.check("and a remote client accepts that gateway's certificate", done.returncode == 0, done.stderr)


def _has_current_certificate(gateway):
    latest = time.strftime("%Y-%m-%d", time.gmtime(time.time() + 367 * 86400))
    return any(one["usage"] == "member" and one["expireTime"] < latest
               for one in gateway.json("cluster", "credentials")["certificates"])


def _blames_only_the_clock(gateway):
    suspects = ("CLOCK_SKEW", "MEMBER_SILENT", "NO_LEADER", "CERTIFICATE_EXPIRED")
    return {found for found in gateway.reasons() if found[0] in suspects} == {SKEW}


def _is_healthy(gateway):
    return gateway.cluster().get("health") == "HEALTH_OK" and SKEW not in gateway.reasons()
