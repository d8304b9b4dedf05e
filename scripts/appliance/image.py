"""What the VMs boot: a minimal Debian with systemd and Debian's kernel, and a disk with Sluice's packages."""

import lzma
import os
import re
import shutil
import struct
import subprocess
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from lab.netns import LabError, run

from .cache import cached
from .debian import DOWNLOAD_SECONDS, MIRROR, Kernel, Tools, apt_options

# An init for VMs that only lend their kernel. It boots in half the time of systemd.
BARE_INIT = "/sbin/lab-init"

# Each Debian release has a DPDK of its own, so the library that the gateway depends on tells what it was built for.
_SUITES = {"librte-eal23": "bookworm", "librte-eal25": "trixie"}
_PACKAGES = ("systemd-sysv", "udev", "kmod", "iproute2", "ethtool", "busybox-static", "qemu-guest-agent")
_BOOT_MODULES = ("virtio_pci", "virtio_blk", "virtio_console", "crc32c_generic", "ext4")
# Only these, because udev would load dozens of others for the emulated chipset.
_MODULES = ("vfio-pci", "vfio_iommu_type1", "uio_pci_generic", "virtio_net", "e1000", "e1000e", "igb", "vmxnet3",
            "bonding", "bridge", "8021q", "veth", "tun", "vrf", "vxlan", "autofs4")
_MASKED_UNITS = ("getty.target", "serial-getty@ttyS0.service", "timers.target", "systemd-logind.service",
                 "systemd-random-seed.service", "systemd-journal-catalog-update.service", "ldconfig.service",
                 "sys-kernel-debug.mount", "sys-kernel-tracing.mount", "dev-mqueue.mount",
                 *(f"modprobe@{module}.service" for module in ("configfs", "dm_mod", "drm", "efi_pstore", "fuse", "loop")))
_BARE_INIT = """\
#!/bin/sh
export PATH=/usr/sbin:/usr/bin
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
mount -t tmpfs tmpfs /run
exec qemu-ga --path /dev/vport*p1
"""
_INITRD_INIT = """\
#!/busybox sh
/busybox mount -t devtmpfs devtmpfs /dev
for module in /modules/*; do /busybox insmod "$module"; done
until [ -e /dev/vda ] && [ -e /dev/vport*p1 ]; do /busybox sleep 0.1; done
/busybox mount -t ext4 /dev/vda /disk
exec /busybox switch_root /disk "${lab_init:-/sbin/init}"
"""
_FILES = {
    "etc/hostname": "gw-a\n",
    "etc/machine-id": "5111ce005111ce005111ce005111ce00\n",
    # Nothing but Sluice may send on the lab's wires.
    "etc/sysctl.d/lab.conf": "net.ipv6.conf.default.disable_ipv6 = 1\n",
    # The agent logs every request.
    "etc/systemd/system/qemu-guest-agent.service.d/lab.conf": "[Service]\nLogLevelMax=warning\n",
}


@dataclass(frozen=True)
class Image:
    """A kernel, its initrd and a root disk."""

    tools: Tools
    suite: str
    folder: Path

    @classmethod
    def build(cls, packages: Sequence[Path]) -> "Image":
        """Has what the packages depend on and nothing that they only recommend, so a missing dependency shows."""
        wanted = sorted({*_PACKAGES, *_dependencies(packages)})
        suite = _suite(wanted)
        return cls._cached(f"image-{suite}", suite, wanted)

    @classmethod
    def with_frr(cls) -> "Image":
        """For a hypervisor: Debian 13, whose FRR supports one VXLAN device for all VNIs."""
        return cls._cached("image-frr", "trixie", sorted({*_PACKAGES, "frr", "passwd"}))

    @classmethod
    def _cached(cls, name: str, suite: str, wanted: Sequence[str]) -> "Image":
        tools, kernel = Tools.fetch(), Kernel.fetch(suite)
        recipe = (wanted, kernel.release, _BOOT_MODULES, _MODULES, _MASKED_UNITS, _BARE_INIT, _INITRD_INIT, _FILES)
        return cls(tools, suite, cached(name, recipe, lambda folder: _build(cls(tools, suite, folder), kernel, wanted)))

    @property
    def kernel(self) -> Path:
        return self.folder / "vmlinux"

    @property
    def initrd(self) -> Path:
        return self.folder / "initrd"

    @property
    def disk(self) -> Path:
        return self.folder / "root.img"


def _dependencies(packages: Sequence[Path]) -> set[str]:
    """Names without versions; of alternatives the first."""
    def field(package: Path, name: str) -> str:
        return str(run("dpkg-deb", "--field", package, name).stdout).strip()

    relations = ",".join(field(package, name) for package in packages for name in ("Pre-Depends", "Depends"))
    return set(re.findall(r"(?:^|,)\s*([a-z0-9][a-z0-9+.-]+)", relations)) - {field(package, "Package") for package in packages}


def _suite(dependencies: Sequence[str]) -> str:
    suites = [suite for library, suite in _SUITES.items() if library in dependencies]
    if len(suites) != 1:
        raise LabError(f"the packages have to depend on exactly one of {', '.join(_SUITES)}: build them on Debian 12 or 13")
    return suites[0]


def _build(image: Image, kernel: Kernel, packages: Sequence[str]) -> None:
    tools = image.tools
    with tempfile.TemporaryDirectory(dir=image.folder) as scratch:
        root = Path(scratch) / "root"
        # Its mounts vanish with the namespace, even if it is killed.
        run("unshare", "--mount", tools.programs / "usr/bin/mmdebstrap", "--mode=root", "--variant=apt",
            f"--include={','.join(packages)}", *(f"--aptopt={option}" for option in apt_options()),
            image.suite, root, f"deb {MIRROR} {image.suite} main", timeout=DOWNLOAD_SECONDS,
            env={**os.environ, "PATH": os.environ["PATH"] + ":/usr/sbin:/sbin"})
        _configure(root)
        _make_initrd(root, _install_modules(kernel, root), image.initrd)
        tools.make_disk(root, image.disk, "3G")
    image.kernel.write_bytes(_unpack_kernel(tools, kernel.bzimage.read_bytes()))


def _configure(root: Path) -> None:
    for name, text in {**_FILES, BARE_INIT.lstrip("/"): _BARE_INIT}.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    (root / BARE_INIT.lstrip("/")).chmod(0o755)
    for unit in _MASKED_UNITS:
        (root / "etc/systemd/system" / unit).symlink_to("/dev/null")


def _install_modules(kernel: Kernel, root: Path) -> list[Path]:
    """Copies the modules that the lab needs. Returns those for the initrd, in the order of loading."""
    release = kernel.release
    modules = root / "lib/modules" / release
    shutil.copytree(kernel.modules, modules, symlinks=True, copy_function=os.link)
    run("chroot", root, "depmod", release, timeout=DOWNLOAD_SECONDS)

    def files(names: Sequence[str]) -> list[Path]:
        plan = run("chroot", root, "modprobe", "--set-version", release, "--show-depends", "--all", *names).stdout
        return [root / path for path in dict.fromkeys(re.findall(r"^insmod /(\S+)", plan, re.MULTILINE))]

    for unused in set(modules.rglob("*.ko*")) - set(files(_BOOT_MODULES + _MODULES)):
        unused.unlink()
    # Debian 13 compresses its modules, which would cost the emulated CPU seconds at every boot.
    for compressed in list(modules.rglob("*.ko.xz")):
        compressed.with_suffix("").write_bytes(lzma.decompress(compressed.read_bytes()))
        compressed.unlink()
    run("chroot", root, "depmod", release, timeout=DOWNLOAD_SECONDS)
    return files(_BOOT_MODULES)


def _make_initrd(root: Path, modules: Sequence[Path], initrd: Path) -> None:
    content, busybox = root.with_name("initrd"), root / "bin/busybox"
    for folder in ("dev", "disk", "modules"):
        (content / folder).mkdir(parents=True)
    shutil.copy(busybox, content)
    for position, module in enumerate(modules):
        shutil.copy(module, content / f"modules/{position:02}-{module.name}")
    (content / "init").write_text(_INITRD_INIT)
    (content / "init").chmod(0o755)
    names = "\n".join(str(path.relative_to(content)) for path in sorted(content.rglob("*")))
    run(busybox, "cpio", "-o", "-H", "newc", "-F", initrd, input=names, cwd=content)


def _unpack_kernel(tools: Tools, bzimage: bytes) -> bytes:
    """QEMU boots the plain ELF file, which spares the emulated CPU seconds of decompression at every boot."""
    # The x86 boot protocol's `setup_sects`, `payload_offset` and `payload_length`. The payload ends with its plain size.
    offset, length = struct.unpack_from("<II", bzimage, 0x248)
    payload = bzimage[(bzimage[0x1F1] + 1) * 512 + offset:][:length - 4]
    # zstd also reads xz, which Debian 12 uses.
    return subprocess.check_output([*tools.command("usr/bin/zstd"), "--decompress"], input=payload)
