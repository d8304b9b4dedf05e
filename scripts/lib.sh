# Shared by the scripts of this folder; sourced, never run.
# shellcheck shell=bash
#
# What the scripts promise: a bare Debian 12 or 13 with the Rust toolchain is enough; what is missing is
# installed once; a second run downloads nothing.

set -euo pipefail

SLUICE_ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
SLUICE_TARGET=${CARGO_TARGET_DIR:-$SLUICE_ROOT/target}
export PATH="$SLUICE_TARGET/tools/bin:$PATH"
export PYTHONDONTWRITEBYTECODE=1 PYTHONPATH="$SLUICE_ROOT/scripts"

# The system's Python has the system's packages; another one earlier in PATH need not.
PYTHON=/usr/bin/python3

NEXTEST_VERSION=0.9.155

# To build and to run: DPDK and its headers, a C compiler, libclang for the bindings.
BUILD_PACKAGES=(libdpdk-dev libpcap-dev pkg-config gcc libc6-dev clang libclang-dev)
# The lab: namespaces, ping, and the Python of its driver.
LAB_PACKAGES=(iproute2 iputils-ping python3)
# The judges of the end-to-end tests, and the library that gives a daemon a wrong clock.
JUDGE_PACKAGES=(tshark python3-scapy curl openssl python3-grpcio python3-protobuf python3-yaml libfaketime)
# Foreign peers. The lab starts their programs itself, in namespaces of its own.
PEER_PACKAGES=(openvswitch-switch frr iputils-arping dpdk-dev)
# What the gateway is measured beside. The DPDK variant of Open vSwitch does not replace the other one.
RIVAL_PACKAGES=(dpdk-dev openvswitch-switch-dpdk)
# Counts the instructions of the pipeline, and checks memory accesses.
COUNT_PACKAGES=(valgrind)

note() { printf '%s\n' "$*" >&2; }
die() {
    note "error: $*"
    exit 1
}

# Prints the packages of the list that are not installed, one a line.
missing_packages() {
    local package
    for package in "$@"; do
        if [[ $(dpkg-query -W -f='${db:Status-Status}' "$package" 2>/dev/null) != installed ]]; then
            printf '%s\n' "$package"
        fi
    done
}

# Says what to install on a distribution without dpkg. Only the build's and the demo's packages are translated.
name_foreign_packages() {
    local -A fedora=([libdpdk-dev]=dpdk-devel [libpcap-dev]=libpcap-devel [pkg-config]=pkgconf-pkg-config [gcc]=gcc
        [libc6-dev]=glibc-devel [clang]=clang [libclang-dev]=clang-devel [iproute2]=iproute [iputils-ping]=iputils
        [python3]=python3)
    local package names=
    for package in "$@"; do
        names+=${fedora[$package]:+ ${fedora[$package]}}
    done
    note "note: this is not Debian; assuming that the equivalents of these are installed: $*"
    [[ -z $names ]] || note "  On Fedora or RHEL, start with: dnf install$names"
    note "  The container image runs the demo without them: see docs/setup/image.md"
}

# Installs Debian packages, but only those that are missing; touches the network only for them.
need_packages() {
    if ! command -v dpkg-query >/dev/null; then
        name_foreign_packages "$@"
        return
    fi
    local missing
    mapfile -t missing < <(missing_packages "$@")
    if ((${#missing[@]} == 0)); then
        return
    fi
    if ((EUID != 0)); then
        die "missing packages. As root, run: apt-get install --no-install-recommends ${missing[*]}"
    fi
    note "installing, which may take some minutes: ${missing[*]}"
    apt_install "${missing[@]}"
}

apt_install() (
    # Two scripts at once take turns, since apt would fail the second.
    exec 9<"$SLUICE_ROOT/scripts/lib.sh"
    flock 9
    export DEBIAN_FRONTEND=noninteractive
    apt-get update -qq >&2
    # Some hundred lines, which matter only when it fails.
    local said
    said=$(without_services apt-get install -y -qq --no-install-recommends "$@" 2>&1) ||
        die "apt-get install has failed:"$'\n'"$(tail -n 30 <<<"$said")"
)

# Runs a command that installs packages; what they bring for the system to run is not started.
without_services() (
    policy=/usr/sbin/policy-rc.d
    if [[ ! -e $policy ]]; then
        trap 'rm -f "$policy"' EXIT
        printf '#!/bin/sh\nexit 101\n' >"$policy"
        chmod 755 "$policy"
    fi
    "$@"
)

need_cargo() {
    command -v cargo >/dev/null || [[ ! -x $HOME/.cargo/bin/cargo ]] || PATH="$HOME/.cargo/bin:$PATH"
    command -v cargo >/dev/null ||
        die "cargo is missing: install the Rust toolchain that rust-toolchain.toml names (https://rustup.rs)"
}

# nextest runs every test in a process of its own, which DPDK needs: one EAL per process.
need_nextest() {
    if cargo nextest --version >/dev/null 2>&1; then
        return
    fi
    note "building cargo-nextest $NEXTEST_VERSION once, into ${SLUICE_TARGET#"$SLUICE_ROOT"/}/tools"
    # Unoptimised and without its self-update: a runner that waits needs neither, and it builds in
    # a fraction of the time.
    CARGO_TARGET_DIR="$SLUICE_TARGET/tools/build" cargo install --locked --quiet --debug \
        --no-default-features --features default-no-update \
        --root "$SLUICE_TARGET/tools" "cargo-nextest@$NEXTEST_VERSION"
    rm -rf "$SLUICE_TARGET/tools/build"
}

# Installs what the lab's parts declare: those of a long run such as "soak fabric", or those of ./scripts/test.
need_lab_parts() {
    local listed
    listed=$("$PYTHON" -m lab.e2e.catalog packages "$@")
    need_declared "$listed"
}

need_declared() {
    local declared
    read -ra declared <<<"$1"
    need_packages "${declared[@]}"
    # Before the lab, which may have no network.
    [[ " ${declared[*]} " != *" python3-venv "* ]] || "$PYTHON" -m lab.pypi
}

# Where the lab finds the binaries.
export SLUICED=${SLUICED:-$SLUICE_TARGET/demo/sluiced} SLUICE=${SLUICE:-$SLUICE_TARGET/demo/sluice}
export SLUICE_WITNESS=${SLUICE_WITNESS:-$SLUICE_TARGET/demo/sluice-witness}

# Builds the targets that the options select. With --workspace and --examples, cargo chooses the same features of each
# dependency as for the tests, so that none is compiled twice.
build_targets() {
    cargo build --locked --profile demo --manifest-path "$SLUICE_ROOT/Cargo.toml" --workspace --examples "$@" 2>&1 | progress >&2
}

build_binaries() { build_targets --bin sluiced --bin sluice --bin sluice-witness "$@"; }

build_benchmarks() { build_binaries --bin sluice-perf --bin sluice-perf-worker --bin sluice-loadgen; }

# Builds a release from the git history, once, into $SLUICE_TARGET/release-RELEASE/target: build_old_release RELEASE COMMIT PROFILE.
build_old_release() {
    local release=$1 commit=$2 profile=$3 folder=$SLUICE_TARGET/release-$1
    local stamp=$folder/target/$profile/commit selection=(-p daemon -p cli -p cluster)
    [[ $(cat "$stamp" 2>/dev/null) != "$commit" ]] || return 0
    need_packages git
    git cat-file -e "$commit^{commit}" 2>/dev/null ||
        die "release $release (commit $commit) is not in this checkout: fetch the whole history, or set SLUICE_OLD_RELEASE"
    rm -rf "$folder/source"
    mkdir -p "$folder/source"
    git archive "$commit" | tar -x -C "$folder/source"
    # With this tree's toolchain, profiles and choice of packages, it shares the dependencies that have not changed since.
    # Its own crates have another version, and stay apart.
    cp "$SLUICE_ROOT/rust-toolchain.toml" "$folder/source"
    local sections='/^\[/ { is_profile = /^\[profile\./ }'
    {
        git show "$commit:Cargo.toml" | awk "$sections !is_profile"
        awk "$sections is_profile" "$SLUICE_ROOT/Cargo.toml"
    } >"$folder/source/Cargo.toml"
    # The release shipped without overflow checks.
    [[ $profile != demo ]] || selection=(--workspace --examples --config profile.demo.overflow-checks=false)
    note "building release $release in $folder"
    (cd "$folder/source" && CARGO_BUILD_BUILD_DIR=$SLUICE_TARGET CARGO_TARGET_DIR=$folder/target cargo build --locked \
        --profile "$profile" "${selection[@]}" --bin sluiced --bin sluice --bin sluice-witness 2>&1 | progress >&2) || return
    echo "$commit" >"$stamp"
}

# Runs cargo for the tests. It shares most crates with the demo's build; its programs go to target/tests.
cargo_for_tests() { CARGO_BUILD_BUILD_DIR=$SLUICE_TARGET CARGO_TARGET_DIR=$SLUICE_TARGET/tests cargo "$@"; }
TEST_SETTINGS=(--config "$SLUICE_ROOT/.cargo/tests.toml" --workspace --locked)
TEST_PROGRAMS=$SLUICE_TARGET/tests/programs.json

# The one build of the Rust tests and the lab. It leaves nextest a list of the test programs.
build_tests() {
    cargo_for_tests build --profile demo "${TEST_SETTINGS[@]}" --tests --bins 2>&1 | progress >&2
    cargo_for_tests nextest list --cargo-profile demo "${TEST_SETTINGS[@]}" --cargo-quiet \
        --list-type binaries-only --message-format json >"$TEST_PROGRAMS"
}

run_tests() { cargo_for_tests nextest run --binaries-metadata "$TEST_PROGRAMS" "$@"; }

# Points the lab at the programs of `build_tests`, unless the caller has named others.
use_test_binaries() {
    local variable
    for variable in SLUICED SLUICE SLUICE_WITNESS; do
        export "$variable=${!variable/#"$SLUICE_TARGET/demo/"/"$SLUICE_TARGET/tests/demo/"}"
    done
}

# Passes on what a build has to say. In place of the hundreds of crates that it compiles, it prints a line twice a minute.
progress() {
    local line='' piece crates=0 crate='' began=$SECONDS shown=$SECONDS
    while true; do
        if IFS= read -r -t 5 piece; then
            line+=$piece
            case $line in
            *" Compiling "*)
                crates=$((crates + 1))
                read -r _ crate _ <<<"$line"
                ;;
            *" Finished "* | *" Blocking "* | *" Download"* | *" Updating "* | *" Locking "*) ;;
            *) printf '%s\n' "$line" ;;
            esac
            line=
        elif (($? > 128)); then
            line+=$piece
        else
            return 0
        fi
        if ((crates > 0 && SECONDS - shown >= 30)); then
            shown=$SECONDS
            printf '  %d:%02d  %d crates, the last is %s\n' $(((shown - began) / 60)) $(((shown - began) % 60)) "$crates" "$crate"
        fi
    done
}

# Runs a module of the lab in a place where it may make network namespaces: as root right here,
# otherwise in a user namespace of its own, where nobody else sees it and nothing outlives it.
lab() {
    if ((EUID == 0)); then
        "$PYTHON" -m "lab.$1" "${@:2}"
        return
    fi
    unshare --user --map-root-user --mount --net true 2>/dev/null ||
        die "the lab needs network namespaces, and this user may not make any: run this as root, or allow unprivileged user namespaces (sysctl kernel.unprivileged_userns_clone, kernel.apparmor_restrict_unprivileged_userns)"
    # A private /run holds the namespaces' names and DPDK's run-time files.
    export PYTHON
    # shellcheck disable=SC2016
    unshare --user --map-root-user --mount --net --kill-child bash -c \
        'mount -t tmpfs run /run && mkdir -p /run/netns && exec "$PYTHON" -m "lab.$0" "$@"' "$@"
}
