"""The Debian packages: what lintian and systemd say of them, and their life on a minimal system.

That system is not booted, so the programs get the users and capabilities of their units from setpriv.
"""

from dataclasses import dataclass
from pathlib import Path

from ..netns import Lab, run
from ..report import Report
from ..system_root import SystemRoot
from .host import INTERFACES, Host, Installation

_PACKAGES = ("sluice", "sluice-cli", "sluice-witness")
_SERVICES = ("sluiced", "sluice-witness")
_UNITS = Path(__file__).parents[3] / "packaging"
_EXAMPLES = "/usr/share/doc/sluice/examples"
# systemd-analyze counts in tenths.
_HIGHEST_EXPOSURE = 30


@dataclass(frozen=True)
class Packages:
    """What one run of ./scripts/package has made."""

    folder: Path

    def files(self, *names: str) -> list[Path]:
        return [next(self.folder.glob(f"{name}_*.deb")) for name in names or _PACKAGES]

    def version(self) -> str:
        return self.files("sluice")[0].name.split("_")[1]


def test(report: Report, lab: Lab, first: Packages, second: Packages) -> None:
    report.title("The packages")
    linted = run("lintian", "--fail-on", "error", *first.files(), check=False, timeout=1200)
    report.check("lintian finds no error", linted.returncode == 0)
    report.block(linted.stdout + linted.stderr)

    root = SystemRoot(Path(lab.path("root")))
    root.create()
    _install(report, root, first)
    _units(report, root)
    _manuals(report, root)
    _notices(report, root)
    host = Host(lab, Installation(root.enter, _as_service(root, "sluiced"), _as_service(root, "sluice-witness")))
    _first_use(report, root, host)
    _upgrade_and_removal(report, root, host, second)


def _install(report: Report, root: SystemRoot, packages: Packages) -> None:
    root.install(*packages.files("sluice-cli", "sluice-witness"))
    dpdk = [name for name in root.versions() if name.startswith("librte")]
    report.check("the CLI and the witness bring no DPDK", not dpdk, dpdk)
    shipped = root.run("ls", "/usr/share/sluice/monitoring", check=False).stdout.split()
    report.check("they bring the alert rules and the dashboard", {"alerts.yml", "dashboard.json"} <= set(shipped), shipped)
    root.install(*packages.files("sluice"))
    report.check("installing enables no service", _enabled(root) == ["disabled", "disabled"], _enabled(root))
    made = root.run("stat", "--format=%U:%G %a", "/etc/sluice", "/run/sluice-vm").stdout.splitlines()
    report.check("the folders for the node file and for VMs are there", made == ["root:root 755", "root:sluice-vm 1775"], made)


def _enabled(root: SystemRoot) -> list[str]:
    return root.run("systemctl", "is-enabled", *_SERVICES, check=False).stdout.split()


def _units(report: Report, root: SystemRoot) -> None:
    for service in _SERVICES:
        unit = f"/lib/systemd/system/{service}.service"
        verified = root.run("systemd-analyze", "verify", "--man=no", unit, check=False)
        report.check(f"systemd accepts {service}.service", verified.returncode == 0 and not verified.stderr, verified.stderr)
        rated = root.run("systemd-analyze", "security", "--offline=true", f"--threshold={_HIGHEST_EXPOSURE}", unit, check=False)
        report.check(f"its exposure is at most {_HIGHEST_EXPOSURE / 10}", rated.returncode == 0, rated.stdout + rated.stderr)
        report.block(rated.stdout.strip().rpartition("\n")[2])


def _manuals(report: Report, root: SystemRoot) -> None:
    for program, section, option in (("sluice", 1, "endpoints"), ("sluiced", 8, "config"), ("sluice-witness", 8, "listen")):
        page = root.run("zcat", f"/usr/share/man/man{section}/{program}.{section}.gz").stdout
        script = f"source /usr/share/bash-completion/completions/{program}; COMP_WORDS=({program} --{option[:4]}) COMP_CWORD=1"
        script += f'; $(complete -p {program} | grep -o "_sluice[a-z_]*") "${{COMP_WORDS[@]}}" {program}; echo "$COMPREPLY"'
        completed = root.run("bash", "-c", script).stdout.strip()
        is_known = option in page and completed == f"--{option}"
        report.check(f"the manual page and bash know {program} --{option}", is_known, completed)


def _notices(report: Report, root: SystemRoot) -> None:
    for package in _PACKAGES:
        crates = root.run("zcat", f"/usr/share/doc/{package}/licences-crates.txt.gz").stdout
        rust = root.run("zcat", f"/usr/share/doc/{package}/licences-rust.html.gz").stdout
        is_credited = "Copyright (c) Tokio Contributors" in crates and "The Rust Project Developers" in rust
        report.check(f"{package} has the notices of its crates and of the standard library", is_credited)


def _as_service(root: SystemRoot, service: str) -> list[str]:
    """Makes the folders that systemd would, and returns what runs a program with the rights that the unit gives."""
    settings = [line.partition("=") for line in (_UNITS / f"{service}.service").read_text().splitlines()]

    def words(key: str) -> list[str]:
        return [word for name, _, value in settings if name == key for word in value.split()]

    [user], [runtime], [state] = words("User"), words("RuntimeDirectory"), words("StateDirectory")
    root.run("install", "--directory", f"--owner={user}", f"--group={user}", f"/run/{runtime}", f"/var/lib/{state}")
    capabilities = ",".join(["-all", *("+" + name.removeprefix("CAP_").lower() for name in words("AmbientCapabilities"))])
    options = [f"--{option}={capabilities}" for option in ("inh-caps", "ambient-caps", "bounding-set")]
    options += [f"--securebits=+{bit.replace('-', '_')}" for bit in words("SecureBits")]
    return [*root.enter, "setpriv", f"--reuid={user}", f"--regid={user}", "--init-groups", "--no-new-privs", *options]


def _first_use(report: Report, root: SystemRoot, host: Host) -> None:
    # This host lacks the example's NIC, which is a finding (12). A mistake in the file would be 5.
    checked = root.run("sluice", "check", "--host", "--config", f"{_EXAMPLES}/sluice.toml", check=False)
    report.check("the example of a node file is valid", checked.returncode in (0, 12), checked.stdout + checked.stderr)

    root.path("/etc/sluice/sluice.toml").write_text(f'name = "gw-a"\n{INTERFACES}')
    with host.gateway():
        host.sluice("apply", "-f", f"{_EXAMPLES}/site.yaml")
        report.check("with the example site, the gateway forwards a frame from VLAN 10 to the VM", host.forwards())
        for group, is_admitted in (("sluice", True), ("sluice-vm", False)):
            asked = root.run("setpriv", "--reuid=nobody", f"--regid={group}", "--clear-groups", "sluice", "export", check=False)
            claim = f"a user of the group {group} {'may' if is_admitted else 'may not'} use the gateway"
            report.check(claim, asked.returncode == (0 if is_admitted else 8), asked.stderr)
    said = host.witness_says("cluster", "status")
    report.check("the witness answers", "w1" in said, said)


def _state(root: SystemRoot) -> dict[Path, tuple[int, int, bytes]]:
    """Owner, mode and content of every file that the operator or the programs have made."""
    folders = map(root.path, ("/etc/sluice", "/var/lib/sluice", "/var/lib/sluice-witness"))
    files = [file for folder in folders for file in folder.rglob("*") if file.is_file()]
    return {file: (file.stat().st_uid, file.stat().st_mode, file.read_bytes()) for file in files}


def _upgrade_and_removal(report: Report, root: SystemRoot, host: Host, newer: Packages) -> None:
    options = root.path("/etc/default/sluice-witness")
    options.write_text(edited := 'OPTIONS="--name w1 --listen 127.0.0.1:7400"\n')
    root.run("systemctl", "enable", "sluiced")
    state = _state(root)
    names = sorted(file.name for file in state)
    report.check("there are a site file and two stores", "site.yaml" in names and names.count("cluster.redb") == 2, names)

    root.install(*newer.files())
    versions = {root.versions()[name] for name in _PACKAGES}
    report.check(f"an upgrade to {newer.version()} keeps them", versions == {newer.version()} and _state(root) == state, versions)
    is_kept = options.read_text() == edited and _enabled(root) == ["enabled", "disabled"]
    report.check("and the witness's options, and what is enabled", is_kept, _enabled(root))

    for removal in ("remove", "purge"):
        root.apt(removal, *_PACKAGES)
        report.check(f"apt-get {removal} keeps them", not root.path("/usr/sbin/sluiced").exists() and _state(root) == state)
    left = list(root.path("/etc/systemd/system").rglob("sluice*"))
    report.check("the purge leaves no service enabled", not left, left)

    root.install(*newer.files())
    with host.gateway():
        report.check("installed again, the gateway forwards without a command", host.forwards())
