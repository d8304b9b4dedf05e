# Shared by the devices under test of this folder, and of use to one built by hand; sourced, never run.
# shellcheck shell=bash
#
# `DEVICE describe` prints TOML:
#   name          as reports call it
#   works         which it can do of "access", "trunks", "encap", "decap", "vhost", "mlag", "gateway", "flood"
#   ethdev_works  which of them it can do if ETHDEV is set (none)
#   ethdev_copies it then needs ZERO_COPY=no (false)
#   routed_peers  it knows UNDERLAY, PEERS and PEERS_PER_VNI (false)
#   missing       what has to be installed first, if anything
#   warm_up_us    how much longer it has to warm up for each station (0)
#   mtu_max       the largest UNDERLAY_MTU that it can do (any)
#   keeps_tags    it neither takes tags off nor puts them on (false)
#   link          "memif", or "veth" as in linux-bridge
#
# `DEVICE run` forwards until its standard input ends. Its process group is stopped while other devices have their turn.
# It is told in the environment:
#   FOLDER             has the generator's memif sockets, near.sock and far.sock, and room for files; for the
#                      work "vhost" the device makes these two, as a vhost-user server
#   CPU, HELPER_CPU    where its one worker polls, and where its other threads may run
#   PASSES             how often a frame passes it: see `ports`
#   MACS               entries that its MAC tables get, all passes together
#   FIRST_VID, VLANS   the VLANs of a trunk; a VNI is the same number as its VID
#   WORK               one of its works; "mlag" is "access" with the trunk on an MLAG, whose LACP partner is the generator
#   UNDERLAY_MTU       what the tunnel's packets need
#   UNDERLAY           set if the peers are behind a router: "ipv4", "ipv6", or "two-uplinks" with the socket far2.sock
#   PEERS, PEERS_PER_VNI   the number of VXLAN peers, in all and in each VNI: see `tunnels`
#   ETHDEV             "net_memif" if it has to use that driver of DPDK in place of its own: see `memif`
#   REDUNDANT          "yes" if a device that can should have its trunk on an MLAG, as for the work "mlag"
#
# The user may set ZERO_COPY=no, to have every device copy frames as it must when it is the memif server.

set -euo pipefail

# The ends of the tunnel, on one link.
VTEP=192.0.2.1 GENERATOR_VTEP=192.0.2.2

# By port number: the device's address on each uplink, and the generator's, which is the router to PEER_PREFIX.
UPLINK=([1]=$VTEP/24 [2]=198.51.100.1/24) ROUTER=([1]=$GENERATOR_VTEP) PEER_PREFIX=198.18.0.0/16
UNDERLAY=${UNDERLAY-} ETHDEV=${ETHDEV-}
# shellcheck disable=SC2034
case $UNDERLAY in
two-uplinks) ROUTER[2]=198.51.100.2 ;;
ipv6) VTEP=2001:db8::1 UPLINK[1]=2001:db8::1/64 ROUTER[1]=2001:db8::2 PEER_PREFIX=2001:db8:1::/64 ;;
esac

ZERO_COPY=${ZERO_COPY:-yes}

# A line for each port: NUMBER KIND ROLE SOCKET. The device bridges port 0 with 1, 2 with 3, and so on, each pair apart
# from the others; memif cables join 1 with 2, and 3 with 4. KIND is trunk, access or underlay.
ports() {
    local port last=$((2 * PASSES - 1)) kind role link
    for ((port = 0; port <= last; port++)); do
        kind=trunk role=client link=cable$(((port + 1) / 2))
        case $WORK/$((port % 4)) in
        access/[12] | vhost/1 | mlag/1) kind=access ;;
        encap/1 | decap/1 | gateway/1 | flood/1) kind=underlay ;;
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
    [[ $UNDERLAY != two-uplinks ]] || echo "2 underlay client $FOLDER/far2.sock"
}

vids() { seq "$FIRST_VID" $((FIRST_VID + VLANS - 1)); }

# A line for each VXLAN peer: ADDRESS VNI... The first VNI has the first peers, the next one the following peers, and so
# on around, as in the generator.
tunnels() {
    awk -v peers="$PEERS" -v each="$PEERS_PER_VNI" -v first="$FIRST_VID" -v vlans="$VLANS" \
        -v underlay="$UNDERLAY" -v neighbor="$GENERATOR_VTEP" 'BEGIN {
        for (slot = 0; slot < vlans * each; slot++) vnis[slot % peers + 1] = vnis[slot % peers + 1] " " first + int(slot / each)
        for (peer = 1; peer <= peers; peer++) {
            address = underlay == "ipv6" ? sprintf("2001:db8:1::%x", peer) : sprintf("198.18.%d.%d", peer / 256, peer % 256)
            print (underlay == "" ? neighbor : address) vnis[peer]
        }
    }'
}

has_hugepages() { awk '/^HugePages_Free:/ { exit $2 == 0 }' /proc/meminfo; }

# DPDK's zero copy needs hugepages. Without them every device copies, so that they stay comparable.
has_hugepages || ZERO_COPY=no

# DPDK's arguments for memory and buses: hugepages if there are any, as the gateway has it.
eal() {
    local memory="--legacy-mem --no-huge -m 1024"
    if has_hugepages; then
        # Zero copy shares only the memory that is there when a link comes up.
        memory="--in-memory --single-file-segments -m 256"
    fi
    echo "$memory --no-pci --no-telemetry"
}

# DPDK's arguments for the port NUMBER ROLE SOCKET. Its zero copy needs links that come up together.
memif() {
    local rings=bsize=1600,rsize=9
    if [[ $ZERO_COPY/$PASSES == yes/1 ]]; then
        rings=zero-copy=yes,rsize=10
    fi
    echo "net_memif$1,id=0,role=$2,$rings,socket=$3,socket-abstract=no"
}

# Starts a program that is killed when the script ends.
started=()
start() {
    RUNTIME_DIRECTORY=$FOLDER "$@" <&0 &
    started+=($!)
    trap 'kill -KILL "${started[@]}" 2>/dev/null || true; wait 2>/dev/null' EXIT
}

# Fails if a program that was started has ended.
all_run() {
    local process
    for process in "${started[@]}"; do
        kill -0 "$process"
    done
}

until_the_end() {
    while read -r -t 1 _ || (($? > 128)); do
        all_run
    done
}

# Says in a description that PACKAGE is missing unless there is PROGRAM.
needs() { command -v "$1" >/dev/null || echo "missing = \"$2\""; }
