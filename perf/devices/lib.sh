# Shared by the devices under test of this folder, and of use to one built by hand; sourced, never run.
# shellcheck shell=bash
#
# `DEVICE describe` prints TOML:
#   name          as reports call it
#   works         which it can do of "access", "trunks", "encap", "decap", "vhost"
#   missing       what has to be installed first, if anything
#   more_queues   queue pairs that it brings to each socket beside the first (0)
#   warm_up_us    how much longer it has to warm up for each station (0)
#   keeps_tags    it neither takes tags off nor puts them on (false)
#   link          "memif", or "veth" as in linux-bridge
#
# `DEVICE run` forwards until its standard input ends. It is told in the environment:
#   FOLDER             has the generator's memif sockets, near.sock and far.sock, and room for files; for the
#                      work "vhost" the device makes these two, as a vhost-user server
#   CPU, HELPER_CPU    where its one worker polls, and where its other threads may run
#   PASSES             how often a frame passes it: see `ports`
#   MACS               entries that its MAC tables get, all passes together
#   FIRST_VID, VLANS   the VLANs of a trunk; a VNI is the same number as its VID
#   WORK               one of its works

set -euo pipefail

# The ends of the tunnel, on one link.
VTEP=192.0.2.1 GENERATOR_VTEP=192.0.2.2

# A line for each port: NUMBER KIND ROLE SOCKET. The device bridges port 0 with 1, 2 with 3, and so on, each pair apart
# from the others; memif cables join 1 with 2, and 3 with 4. KIND is trunk, access or underlay.
ports() {
    local port last=$((2 * PASSES - 1)) kind role link
    for ((port = 0; port <= last; port++)); do
        kind=trunk role=client link=cable$(((port + 1) / 2))
        case $WORK/$((port % 4)) in
        access/[12] | vhost/1) kind=access ;;
        encap/1 | decap/1) kind=underlay ;;
        esac
        if ((port == 0)); then
            link=near
        elif ((port == last)); then
            link=far
        elif ((port % 2)); then
            role=server
        fi
        echo "$port $kind $role $FOLDER/$link.sock"
    done
}

vids() { seq "$FIRST_VID" $((FIRST_VID + VLANS - 1)); }

has_hugepages() { awk '/^HugePages_Free:/ { exit $2 == 0 }' /proc/meminfo; }

# DPDK's arguments for memory and buses: hugepages if there are any, as the gateway has it.
eal() {
    local memory="--legacy-mem --no-huge -m 1024"
    if has_hugepages; then
        memory=--in-memory
    fi
    echo "$memory --no-pci --no-telemetry"
}

# DPDK's arguments for the port NUMBER ROLE SOCKET, with the rings that the gateway asks for at an MTU of 1500.
memif() { echo "net_memif$1,id=0,role=$2,bsize=1600,rsize=9,socket=$3,socket-abstract=no"; }

# Starts a program that is killed when the script ends.
started=()
start() {
    RUNTIME_DIRECTORY=$FOLDER "$@" <&0 &
    started+=($!)
    trap 'kill -KILL "${started[@]}" 2>/dev/null || true; wait 2>/dev/null' EXIT
}

until_the_end() { cat >/dev/null; }

# Says in a description that PACKAGE is missing unless there is PROGRAM.
needs() { command -v "$1" >/dev/null || echo "missing = \"$2\""; }
