"""A VM under QEMU's software emulation, driven through QEMU's monitor and the guest agent."""

import base64
import json
import os
import shlex
import subprocess
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from lab.netns import Lab, LabError

from .cache import CACHE
from .channel import PATIENCE, Channel
from .hardware import Hardware
from .image import Image

_KERNEL_LINE = ("console=ttyS0 quiet panic=0 mitigations=off no_timer_check cryptomgr.notests nosoftlockup "
                "init_on_alloc=0 lsm=yama")
# Without the fast string instructions, which QEMU emulates byte by byte.
_CPU = "max,la57=off,erms=off,fsrm=off,fsrs=off"
# A VM's clock counts its instructions, unless it is idle. So a busy host slows the VM down, but trips none of its time-outs.
_LOG2_NANOSECONDS_PER_INSTRUCTION = 3
_PATH = "/usr/sbin:/usr/bin"


@dataclass(frozen=True)
class Done:
    """A command that has ended in a VM."""

    code: int
    stdout: str
    stderr: str

    def __str__(self) -> str:
        return f"exit code {self.code}\n{self.stdout}{self.stderr}"


@dataclass(frozen=True)
class Launch:
    """How QEMU is started, besides the hardware."""

    init: str = "/sbin/init"
    options: Sequence[str] = ()
    # A command that runs QEMU, such as one that changes the user.
    wrapper: Sequence[str] = ()
    kernel_arguments: str = ""


class Vm:
    """Boots at once and ends with the lab. What it writes to its disk lasts over a reboot, and is then thrown away."""

    def __init__(self, lab: Lab, name: str, image: Image, hardware: Hardware, launch: Launch | None = None) -> None:
        self.name, self.hardware = name, hardware
        self._console = Path(lab.path(f"{name}.console"))
        self._monitor, self._agent = Channel(f"the monitor of {name}"), Channel(f"the agent of {name}")
        inherited = [nic.cable.descriptor for nic in hardware.nics if nic.cable.descriptor is not None]
        with self._console.open("wb") as console, self._monitor.far_end as monitor, self._agent.far_end as agent:
            self.process: subprocess.Popen[bytes] = lab.spawn(
                lab.quiet_namespace(f"qemu-{name}"), *self._command(image, launch or Launch()), cwd=CACHE,
                stdin=subprocess.DEVNULL, stdout=console, stderr=console,
                pass_fds=[monitor.fileno(), agent.fileno(), *inherited])
        lab.on_close(self._monitor.close)
        lab.on_close(self._agent.close)
        try:
            self._monitor.call("qmp_capabilities")
        except (LabError, OSError) as error:
            raise LabError(f"{error}\n{self.console()}") from None
        self._monitor.call("cont")

    def wait_booted(self) -> None:
        try:
            self._monitor.wait_event("VSERPORT_CHANGE", open=True)
        except LabError as error:
            raise LabError(f"{error}\n{self.console()}") from None

    def reboot(self) -> None:
        """Returns when the VM is reset; `wait_booted` waits for the rest."""
        self._start("systemctl reboot")
        self._monitor.wait_event("RESET")

    def attempt(self, script: str, stdin: str = "") -> Done:
        """Runs shell commands as root, up to the first that fails."""
        pid, deadline, pause = self._start(script, stdin), time.monotonic() + PATIENCE, 0.05
        while not (status := self._agent.call("guest-exec-status", {"pid": pid}))["exited"]:
            if time.monotonic() > deadline:
                raise LabError(f"`{script}` in {self.name} did not end in {PATIENCE:.0f} s\n{self.console()}")
            time.sleep(pause)
            pause = min(1.5 * pause, 1.0)
        stdout, stderr = (base64.b64decode(status.get(key, "")).decode(errors="replace") for key in ("out-data", "err-data"))
        return Done(status.get("exitcode", 128 + status.get("signal", 0)), stdout, stderr)

    def run(self, script: str, stdin: str = "") -> str:
        """The output of shell commands that have to succeed."""
        done = self.attempt(script, stdin)
        if done.code != 0:
            raise LabError(f"`{script}` in {self.name} ended with {done}")
        return done.stdout

    def write(self, path: str, text: str) -> None:
        self.run(f"cat >{shlex.quote(path)}", text)

    def kernel_name(self, nic: str) -> str:
        """A NIC's name in `ip link`."""
        return self.run(f"basename $(dirname $(grep -l {self.hardware.mac(nic)} /sys/class/net/*/address))").strip()

    def driver(self, nic: str) -> str:
        """The kernel driver that a NIC is bound to; empty if none."""
        link = self.attempt(f"readlink /sys/bus/pci/devices/{self.hardware.address(nic)}/driver").stdout
        return os.path.basename(link.strip())

    def set_link(self, nic: str, *, up: bool) -> None:
        self._monitor.call("set_link", {"name": nic, "up": up})

    def plug(self, nic: str) -> None:
        self._monitor.call("device_add", self.hardware.device(nic))

    def unplug(self, nic: str) -> None:
        """Asks the VM's kernel for the NIC, and waits until it has let go."""
        self._monitor.call("device_del", {"id": nic})
        self._monitor.wait_event("DEVICE_DELETED", device=nic)

    def register(self, address: int) -> int:
        """Reads 32 bits at a physical address, such as a NIC's register."""
        return int(self._monitor.call("human-monitor-command", {"command-line": f"xp /1wx {address:#x}"}).split()[-1], 16)

    def trace(self, event: str) -> None:
        """Has QEMU log one of its trace events from now on."""
        self._monitor.call("trace-event-set-state", {"name": event, "enable": True})

    def traced(self, event: str) -> list[str]:
        return [line for line in self._console.read_text(errors="replace").splitlines() if event in line]

    def console(self) -> str:
        """The last that QEMU and the VM's kernel have printed."""
        return "\n".join(self._console.read_text(errors="replace").splitlines()[-30:])

    def _start(self, script: str, stdin: str = "") -> int:
        return int(self._agent.call("guest-exec", {
            "path": "/bin/sh", "arg": ["-ec", script], "env": [f"PATH={_PATH}", "NO_COLOR=1", "COLUMNS=160"],
            "input-data": base64.b64encode(stdin.encode() or b"\n").decode(), "capture-output": True})["pid"])

    def _command(self, image: Image, launch: Launch) -> list[str]:
        hardware, share = self.hardware, image.tools.programs / "usr/share"
        kernel_line = f"{_KERNEL_LINE} lab_init={launch.init} {launch.kernel_arguments}"
        if hardware.has_iommu:
            kernel_line += " intel_iommu=on iommu=pt"
        options = [
            ("-L", share / "qemu"), ("-L", share / "seabios"), ("-display", "none"), ("-serial", "stdio"),
            ("-accel", "tcg"), ("-machine", "q35,sata=off,smbus=off,i8042=off"), ("-cpu", _CPU),
            ("-icount", f"shift={_LOG2_NANOSECONDS_PER_INSTRUCTION}"),
            ("-kernel", image.kernel), ("-initrd", image.initrd), ("-append", kernel_line),
            # Before every other device, as QEMU demands.
            *([("-device", "intel-iommu,intremap=on,caching-mode=on")] if hardware.has_iommu else []),
            *hardware.topology(),
            ("-chardev", f"socket,id=monitor,fd={self._monitor.far_end.fileno()}"), ("-mon", "monitor,mode=control"),
            ("-chardev", f"socket,id=agent,fd={self._agent.far_end.fileno()}"),
            ("-device", "virtio-serial-pci,bus=pcie.0,max_ports=2"),
            ("-device", "virtserialport,id=agent,chardev=agent,name=org.qemu.guest_agent.0")]
        for number, disk in enumerate(filter(None, (image.disk, hardware.second_disk))):
            options += [("-drive", f"if=none,id=disk{number},format=raw,snapshot=on,file={disk}"),
                        ("-device", f"virtio-blk-pci,bus=pcie.0,drive=disk{number}")]
        for nic in hardware.nics:
            options += [("-device", hardware.root_port(nic.name)), ("-netdev", f"{nic.cable.netdev},id=cable-{nic.name}")]
        # QEMU creates devices given as JSON after all others.
        options += [("-device", json.dumps(hardware.device(nic.name))) for nic in hardware.nics]
        words = [*image.tools.command("usr/bin/qemu-system-x86_64"), "-nodefaults", "-no-user-config", "-S",
                 *(str(word) for option in options for word in option)]
        # Relative to the cache, whose parent folders another user may not be allowed to enter.
        return [*launch.wrapper, *(word.replace(f"{CACHE}/", "") for word in words), *launch.options]
