"""A VM with four queues on vhost-user, started as the manual says. The daemon runs on this machine."""

import hashlib
import itertools
import os
import pwd
import re
import shlex
import socket
import threading
from pathlib import Path

from lab.fabric import Station
from lab.gateway import Gateway
from lab.netns import LabError, inside, wait_until
from lab.report import Report

from .cache import CHECKOUT
from .channel import PATIENCE
from .gateway import Bench
from .hardware import Hardware
from .image import BARE_INIT
from .vm import Launch, Vm

_MANUAL = CHECKOUT / "docs/setup/vms.md"
_QUEUES = 4
_ADDRESS = "10.0.10.2"
_PORT = 5001
_MIB = 1 << 20
_SITE = """\
hosts: [{name: gw-a}]
bridges: [{name: web}]
accessPorts:
  - {name: server, bridge: web, host: gw-a, interface: server}
  - {name: vm1, bridge: web, host: gw-a, interface: vm1}
"""


class _Echo:
    """One TCP connection that is kept full of random data, which the VM sends back."""

    def __init__(self, vm: Vm, server: Station) -> None:
        with inside(server.namespace), socket.create_server((server.v4, _PORT)) as listener:
            listener.settimeout(PATIENCE)
            vm.run(f"busybox nc {server.v4} {_PORT} -e cat >/dev/null 2>&1 &")
            self._connection, _ = listener.accept()
        self._connection.settimeout(PATIENCE)
        self._connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _MIB // 8)
        self._sent, self._returned = hashlib.sha256(), hashlib.sha256()
        self.returned_len = 0
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=work, daemon=True) for work in (self._send, self._receive)]
        for thread in self._threads:
            thread.start()

    def goes_on(self) -> bool:
        """Whether more comes back than any buffer of this machine could still hold."""
        goal = self.returned_len + 4 * _MIB
        wait_until(lambda: self.returned_len >= goal or not self._threads[1].is_alive(), PATIENCE)
        return self.returned_len >= goal

    def ends_intact(self) -> bool:
        self._stop.set()
        for thread in self._threads:
            thread.join()
        self._connection.close()
        return self._sent.digest() == self._returned.digest()

    def _send(self) -> None:
        while not self._stop.is_set():
            self._sent.update(data := os.urandom(1 << 16))
            self._connection.sendall(data)
        self._connection.shutdown(socket.SHUT_WR)

    def _receive(self) -> None:
        while data := self._connection.recv(1 << 16):
            self._returned.update(data)
            self.returned_len += len(data)


def _options_of_manual(vhost_socket: Path) -> list[str]:
    """The options of the manual's first QEMU command, with our socket in it."""
    command = re.search(r"^qemu-system-x86_64 (.*)", _MANUAL.read_text().replace("\\\n", " "), re.MULTILINE)
    if command is None:
        raise LabError(f"{_MANUAL} has no qemu-system-x86_64 command")
    words = shlex.split(re.sub(r"path=[^,\s]+", f"path={vhost_socket}", command[1]))
    # The others choose KVM and a disk.
    wanted = ("-m", "-smp", "-object", "-machine", "-chardev", "-netdev", "-device")
    options = [word for option, value in itertools.pairwise(words) if option in wanted for word in (option, value)]
    return [*options, "-global", "virtio-net-pci.romfile="]


def run(bench: Bench) -> None:
    lab, report, user = bench.lab, bench.report, pwd.getpwnam("nobody")
    sockets = Path(lab.path("sluice-vm"))
    sockets.mkdir()
    os.chown(sockets, 0, user.pw_gid)
    sockets.chmod(0o1775)
    sockets.parent.chmod(0o711)

    host, behind = lab.quiet_namespace("gw"), lab.quiet_namespace("server")
    lab.veth((host, "server"), (behind, "eth0"))
    server = Station(lab, "server", 1, behind, capture=False)
    gateway = Gateway(lab, host, {"server": {"kind": "af_packet"},
                                  "vm1": {"kind": "vhost-user", "role": "client", "socket": str(sockets / "vm1.sock")}})
    gateway.start(_SITE)
    report.check("a VM that is off is no failure of the host", (done := gateway.cli("status", check=False)).returncode == 0,
                 done.stdout)

    as_user = ("setpriv", f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--clear-groups", "--pdeathsig=keep")
    vm = Vm(lab, "vm1", bench.image, Hardware(), Launch(BARE_INIT, _options_of_manual(sockets / "vm1.sock"), as_user))
    vm.wait_booted()
    vm.run(f"modprobe virtio_net; ip address add {_ADDRESS}/24 dev eth0; ip link set eth0 up")
    queues = vm.run("ls /sys/class/net/eth0/queues").count("tx-")
    report.check(f"QEMU runs as {user.pw_name}, and the VM uses {_QUEUES} queues",
                 (sockets / "vm1.sock").stat().st_uid == user.pw_uid and queues == _QUEUES, f"{queues} queues")
    if not report.check("the server reaches the VM", server.reaches(_ADDRESS, "-w", int(PATIENCE)), gateway.log()):
        return
    _every_cpu(report, vm, server, gateway)
    _restarts(report, vm, server, gateway)
    _every_cpu(report, vm, server, gateway)
    total = gateway.accounting()
    report.check("every frame is accounted for", total["received"] > 0 and total["difference"] == 0, total)


def _every_cpu(report: Report, vm: Vm, server: Station, gateway: Gateway) -> None:
    """Each CPU of the VM sends on a queue of its own."""
    unanswered = [cpu for cpu in range(_QUEUES) if vm.attempt(f"taskset -c {cpu} busybox ping -c 1 -W 30 {server.v4}").code != 0]
    report.check("a ping from every CPU of the VM is answered", not unanswered, f"not from CPUs {unanswered}\n{gateway.log()}")


def _restarts(report: Report, vm: Vm, server: Station, gateway: Gateway) -> None:
    echo = _Echo(vm, server)
    report.check("a TCP transfer runs both ways", echo.goes_on(), gateway.log())
    code = gateway.stop()
    gateway.restart()
    report.check("it goes on after a clean stop and a start of sluiced", code == 0 and echo.goes_on(),
                 f"exit code {code}\n{gateway.log()}{vm.console()}")
    gateway.kill()
    gateway.restart()
    report.check("and after kill -9 and a start", echo.goes_on(), f"{gateway.log()}{vm.console()}")
    is_intact = echo.ends_intact()
    report.check(f"all {echo.returned_len // _MIB} MiB came back unchanged", is_intact)
