# shellcheck shell=sh
# `site` prints what the host should have, and `planner` the awk program that compares it with what the host has.

say() { echo "sluice: $*" >&2; }

refuse() {
    say "$*"
    exit 1
}

# batch TOOL FILE [OPTION]
batch() { [ ! -s "$2" ] || "$1" ${3:+"$3"} -batch "$2"; }

# raise SETTING MINIMUM. A setting that this kernel or namespace lacks is left out.
raise() {
    [ -e "/proc/sys/net/$1" ] || return 0
    [ "$(cat "/proc/sys/net/$1")" -ge "$2" ] || echo "$2" >"/proc/sys/net/$1" ||
        refuse "the flood groups need $2 in /proc/sys/net/$1; no device was changed"
}

# setting FAMILY DEVICE NAME VALUE. A host may lack IPv6, and in a container the filters have to do alone.
setting() {
    file=/proc/sys/net/$1/conf/$2/$3
    [ -w "$file" ] || return 0
    read -r now <"$file" || :
    [ "$now" = "$4" ] || echo "$4" >"$file"
}

no_room() { refuse "cannot write to $folder: make room there, or set TMPDIR; nothing was changed"; }

# save FILE COMMAND... Unlike ip and some awks, cat notices a full disk.
save() {
    file=$1
    shift
    text=$("$@")
    printf %s "$text" | cat >"$file" || no_room
}

qdiscs() { tc qdisc show 2>/dev/null | awk '$2 ~ /^(clsact|ingress)$/ && $5 ~ /^(br|vx)[0-9]+$/ { print $5 }'; }
queries() { awk '{ print "filter show dev " $1 " ingress pref 1" }' qdiscs; }
filters() { batch tc queries || :; }

read_host() {
    save links ip -details -oneline link show
    save addresses ip -oneline address show
    save entries bridge fdb show
    save qdiscs qdiscs
    save queries queries
    save filters filters
}

# The lock is on the network namespace, whose devices two runs would share.
lock() {
    if ! command -v flock >/dev/null; then
        say "flock is not installed, so nothing keeps two runs apart"
    elif ! flock -n 9; then
        say "waiting for another run"
        flock 9
    fi
}

# Leaves the commands in the current directory, a file for each step.
plan() {
    { site >wanted && planner >plan.awk && mkdir steps && touch steps/sealed; } || no_room
    read_host
    has_ipv6=0
    [ ! -d /proc/sys/net/ipv6/conf ] || has_ipv6=1
    size=$(awk -v has_ipv6=$has_ipv6 -f plan.awk wanted links addresses qdiscs filters entries) || refuse "nothing was changed"
    cd steps
    [ "$(cat ./* | wc -c)" -eq "$size" ] || no_room
}

# Deletes the devices in the group TRIAL of the planner.
end_trial() { ip link delete group 74004791 2>/dev/null || :; }

# Only the kernel knows the VNIs of devices that were moved to another namespace.
try_devices() {
    batch ip trial || refuse "cannot open a VXLAN device: run this as root, with the UDP port free; no device was changed"
    errors=$(batch ip claim 2>&1) && return
    vni=$(awk -v line="${errors##*claim:}" 'NR == line + 0 { sub(/.* vxlan id /, ""); print $1 }' claim)
    say "$(echo "$errors" | head -n 1)"
    refuse "cannot make the device of VNI $vni: look for one that has it in a container or another namespace; no device was changed"
}

seal() {
    batch ip seal
    while read -r device; do
        setting ipv6 "$device" disable_ipv6 1
        setting ipv4 "$device" arp_ignore 8
        setting ipv4 "$device" rp_filter 1
    done <sealed
    batch tc filter -force 2>errors ||
        say "tc cannot filter ($(head -n 1 errors)), so some broadcasts reach this host: install tc, sch_ingress and cls_bpf"
}

# The switch of br_netfilter is one for all bridges, and others may rely on it.
check_firewall() {
    grep -qs 1 /proc/sys/net/bridge/bridge-nf-call-iptables || return 0
    case $(iptables -S FORWARD 2>/dev/null) in
    *physdev-is-bridged*) ;;
    '-P FORWARD DROP'*) say "br_netfilter passes the guests' packets to the chain FORWARD, whose policy is DROP: accept them there" ;;
    esac
}

main() (
    set -eu
    export LC_ALL=C PATH="$PATH:/usr/sbin:/sbin"
    for tool in ip bridge awk; do
        command -v "$tool" >/dev/null || refuse "$tool is not installed; nothing was changed"
    done
    exec 9</proc/self/ns/net
    lock
    folder=$(mktemp -d)
    trap 'end_trial; rm -rf "$folder"' EXIT
    trap 'exit 1' HUP INT TERM
    cd "$folder"
    end_trial
    plan

    if [ -s groups ]; then
        # All VXLAN devices join their groups on one socket.
        read -r count <groups
        raise ipv4/igmp_max_memberships $((count + 1))
        raise core/optmem_max $((count * 128 + 4096))
    fi
    try_devices

    batch ip add
    end_trial
    batch ip replace
    batch ip again
    seal
    batch bridge flood
    # An entry may have aged meanwhile.
    batch bridge forget -force 2>/dev/null || :
    batch ip up
    [ ! -s notes ] || cat notes >&2
    check_firewall
)
