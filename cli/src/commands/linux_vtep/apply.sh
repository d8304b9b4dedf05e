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

read_host() {
    ip -details -oneline link show >links
    ip -oneline address show >addresses
    bridge fdb show >entries
    tc qdisc show 2>/dev/null | awk '$2 ~ /^(clsact|ingress)$/ && $5 ~ /^(br|vx)[0-9]+$/' >qdiscs
    awk '{ print "filter show dev " $5 " ingress pref 1" }' qdiscs >queries
    batch tc queries | cat qdiscs - >filters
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
    folder=$(mktemp -d)
    trap 'rm -rf "$folder"' EXIT
    trap 'exit 1' HUP INT TERM
    cd "$folder"
    site >wanted
    planner >plan.awk
    : >sealed
    read_host
    has_ipv6=0
    [ ! -d /proc/sys/net/ipv6/conf ] || has_ipv6=1
    awk -v has_ipv6=$has_ipv6 -f plan.awk wanted links addresses filters entries || refuse "nothing was changed"

    if [ -s groups ]; then
        # All VXLAN devices join their groups on one socket.
        read -r count <groups
        raise ipv4/igmp_max_memberships $((count + 1))
        raise core/optmem_max $((count * 128 + 4096))
    fi
    if ! batch ip trial; then
        ip link delete dev sluice-trial 2>/dev/null || :
        refuse "cannot open a VXLAN device: run this as root, with the UDP port free; no device was changed"
    fi

    batch ip add
    batch ip replace
    batch ip again
    seal
    batch bridge flood
    # An entry may have aged meanwhile.
    batch bridge forget -force 2>/dev/null || :
    batch ip up
    check_firewall
)
