# Compares the site with the host. Writes the commands that remove the differences into files, or refuses.
# Prints the size of those files, because not every awk notices a full disk.

function say(text) { print "sluice: " text | "cat >&2" }
function refuse(text) { if (++refusals <= 10) say(text) }
function put(file, command) { print command > ("steps/" file); written += length(command) + 1 }
# Said once the plan has run.
function note(text) { put("notes", "sluice: " text) }
# The word after `key`.
function value(text, key) {
    if (!match(text, " " key " +[^ ]+")) return ""
    text = substr(text, RSTART + length(key) + 1, RLENGTH - length(key) - 1)
    sub(/^ +/, "", text)
    return text
}
function is_marked(device) { return mark[device] == MARK || mark[device] == DOOMED }
function has_zero_checksum(text) { return text ~ / (udp6zerocsumrx|udp_zero_csum6_rx)/ }
function shares_socket(device) {
    return value(details[device], "dstport") == port && (details[device] ~ / (local|group|remote) [^ ]*:/) == is_ipv6
}
function suits_socket(device) {
    return has_zero_checksum(details[device]) == has_zero_checksum(options) && details[device] !~ / (external|gbp) /
}

BEGIN {
    # The device groups of the script's devices, of those that it is about to delete in one call, and of those on trial.
    MARK = 74004789
    DOOMED = MARK + 1
    TRIAL = MARK + 2
    FLOOD = "00:00:00:00:00:00"
    # Classic BPF for tc. What a bridge passes up to its host is dropped.
    FILTER["br"] = "1,6 0 0 2"
    # Frames to 01:80:c2:00:00:0X reach the host through the port instead. Of those, IP, ARP and further tags are dropped.
    FILTER["vx"] = "10,32 0 0 0,21 0 7 25215488,40 0 0 4,37 5 0 15,40 0 0 12,21 2 0 34984,37 2 0 34525,53 0 1 2048,6 0 0 2,6 0 0 4294967295"
    underlay = ENVIRON["UNDERLAY"]
    adopt = " " ENVIRON["ADOPT"] " "
    gsub(/,/, " ", adopt)
}

FILENAME == "wanted" {
    if ($1 == "owner") { owner = substr($0, 7); tunnel = $3; cluster = $5 }
    if ($1 == "gateways") for (i = 2; i <= NF; i++) { is_gateway[$i]; in_site[$i] }
    if ($1 == "mtu") site_mtu = $2
    if ($1 == "options") {
        options = substr($0, 9)
        local = value($0, "local"); port = value($0, "dstport"); ttl = value($0, "ttl")
        is_ipv6 = local ~ /:/
    }
    if ($1 == "peers") for (i = 3; i <= NF; i++) { peer[$2, ++peer_count[$2]] = $i; is_peer[$2, $i]; in_site[$i] }
    if ($1 == "vni") {
        vnis[++vni_count] = $2; list[$2] = $4; device_vni["vx" $2] = $2
        group[$2] = value($0, "group"); in_site[group[$2]]
    }
}

FILENAME == "links" && /^[0-9]+: / {
    split($0, part, /\\/)
    split(substr($2, 1, length($2) - 1), names, "@")
    device = names[1]
    split(part[3], words, " ")
    kind[device] = words[1]; details[device] = part[3] " "
    is_up[device] = $3 ~ /[<,]UP[,>]/
    mtu[device] = value(part[1], "mtu") + 0; mark[device] = value(part[1], "group")
    makes_address[device] = value($0, "addrgenmode") !~ /^(none)?$/
    if (match($0, /\\ +alias .*/)) { alias[device] = substr($0, RSTART); sub(/^\\ +alias /, "", alias[device]) }
    if (names[2] != "") use[names[2]] = "the device " device
    bridge = master[device] = value(part[1], "master")
    if (bridge != "" && device != "vx" substr(bridge, 3)) {
        guest[bridge] = device
        if (kind[device] !~ /^(tun|veth)$/) uplink[bridge] = device
    }
    if (kind[device] == "vxlan") {
        vxlans[++vxlan_count] = device
        id[device] = value(part[3], "id"); is_taken[id[device]]
        if (shares_socket(device) && suits_socket(device)) is_claimed[id[device]]
        if (value(part[3], "group") != "") groups[value(part[3], "group")]
    }
}

FILENAME == "addresses" {
    split($4, words, "/")
    if (words[1] == local) has_local = 1
    # An address without a lifetime was configured, and so was any on a bridge that has a NIC.
    if ($3 == "inet6" && / scope link /) has_acquired[$2]
    else if (/ dynamic / && !($2 in uplink)) {
        has_acquired[$2]; acquired[$2] = acquired[$2] " " $4
        if ($3 == "inet") lease[$2] = $4
    } else use[$2] = "the address " $4
}

FILENAME == "qdiscs" { has_qdisc[$1] }
FILENAME == "filters" { has_filter[value($0, "handle")] }

FILENAME == "entries" && $4 == "dst" && $1 == FLOOD {
    floods[$3]
    if ($5 in in_site) floods_to_site[$3]
}

FILENAME == "entries" && $4 == "dst" && $3 in device_vni {
    vni = device_vni[$3]
    if ($1 != FLOOD) {
        if (!/ (permanent|static|extern_learn)/) learned[vni, $5] = learned[vni, $5] " " $1
    } else if ($6 == "self" && (list[vni], $5) in is_peer) {
        flooded[vni] = flooded[vni] " " $5 " "; flooded_count[vni]++
    } else if ($5 != group[vni]) {
        sub(/ self.*/, "")
        surplus[++surplus_count] = $0
    }
}

# Release 0.5.0 marked nothing. Its VXLAN devices have this address, a TTL and no further option, and flood to this site.
function is_earlier(vni,    vx, text) {
    vx = "vx" vni; text = details[vx]
    if (id[vx] != vni || master[vx] != "br" vni && master[vx] != "" || mark[vx] !~ /^(default|0)$/ || alias[vx] != "") return 0
    if (value(text, "local") != local || value(text, "ttl") !~ /^[1-9]/ || value(text, "ageing") != "300") return 0
    if (text ~ / (remote|tos|df|flowlabel|maxaddr|nolearning|proxy|rsc|l[23]miss|external|gbp|gpe|remcsum[rt]x|srcport [1-9][0-9]*) /) return 0
    if ((value(text, "dev") == "") != (value(text, "group") == "")) return 0
    return vx in floods ? (vx in floods_to_site) : value(text, "dstport") == port && value(text, "ttl") == ttl
}

# The alias is `sluice TUNNEL GATEWAY CLUSTER`. A site is known by its cluster or a gateway, and its tunnel by name or
# address, so that either may change.
function is_ours(device,    words) {
    split(alias[device], words, " ")
    return is_marked(device) && (words[4] == cluster && cluster != "" || words[3] in is_gateway) &&
        (words[2] == tunnel || value(details["vx" substr(device, 3)], "local") == local)
}

function check_owner(device, wanted, vni, is_known,    is_adopted) {
    if (!(device in kind)) return
    is_adopted = index(adopt, " " vni " ")
    if (kind[device] != wanted) refuse(device " is not a " wanted " device: rename it")
    else if (is_marked(device)) {
        # A run that was interrupted leaves devices without an alias.
        if (alias[device] ~ /^sluice / && !is_ours(device) && !is_adopted)
            refuse(device " belongs to another site or tunnel (" alias[device] "): use another VNI, or hand it over with ADOPT=" vni)
        else if (device in use) say(device " has " use[device] ", which receives nothing")
    } else if (!is_known && !is_adopted)
        refuse(device " was not made by this script: rename or delete it, or hand it over with ADOPT=" vni)
    else if (device in use)
        refuse("the host uses " device ", which has " use[device] ": move that to a veth whose peer is in br" vni)
    else if (device in lease && !is_adopted)
        refuse(device " has the lease " lease[device] ": move that to a veth whose peer is in br" vni ", or give it up with ADOPT=" vni)
}

function fits(vni,    text) {
    text = details["vx" vni]
    return id["vx" vni] == vni && value(text, "local") == local && value(text, "dstport") == port &&
        value(text, "group") == group[vni] && value(text, "dev") == (group[vni] == "" ? "" : underlay) &&
        has_zero_checksum(text) == has_zero_checksum(options) && text !~ / (remote|nolearning|external|gbp|proxy) /
}

# The MTU of a VXLAN device. The kernel limits that of a device with a flood group to what its underlay carries.
function mtu_of(vni,    size, room) {
    size = mtu["vx" vni] > site_mtu ? mtu["vx" vni] : site_mtu
    room = mtu[underlay] - (is_ipv6 ? 70 : 50)
    return group[vni] != "" && room < size ? room : size
}

function doom(device) { is_doomed[device]; put("replace", "link set dev " device " group " DOOMED); deletions++ }

# Marks a device, and takes the host out of it.
function seal(device, vni, is_new,    type, handle) {
    type = substr(device, 1, 2)
    handle = sprintf("0x%x", 2 * vni + (type == "vx"))
    put("sealed", device)
    if (!is_new && mark[device] != MARK) put("add", "link set dev " device " group " MARK)
    if (!is_new && value(details[device], "mcast_snooping") + 0) put("add", "link set dev " device " type bridge mcast_snooping 0")
    if (is_new ? has_ipv6 && mtu_of(vni) >= 1280 : makes_address[device]) put("seal", "link set dev " device " addrgenmode none")
    if (!is_new && device in has_acquired && !(device in use)) {
        put("seal", "address flush dev " device)
        if (device in acquired) note("removed from " device ", with the routes through it:" acquired[device])
    }
    if (is_new || !(device in has_qdisc)) put("filter", "qdisc add dev " device " clsact")
    if (is_new || !(handle in has_filter))
        put("filter", "filter add dev " device " ingress pref 1 handle " handle " bpf da bytecode \"" FILTER[type] "\"")
}

function finish(device, vni, is_new) {
    seal(device, vni, is_new)
    if (is_new || alias[device] != owner) put("seal", "link set dev " device " alias \"" owner "\"")
    if (is_new || !is_up[device]) put("up", "link set dev " device " up")
}

function plan_bridge(vni,    br) {
    br = "br" vni
    if (!(br in kind)) put("add", "link add " br " group " MARK " type bridge mcast_snooping 0")
    finish(br, vni, !(br in kind))
}

function plan_vxlan(vni,    vx, exists, is_new, size, settings, rest, i) {
    vx = "vx" vni; exists = vx in kind; is_new = !exists || !fits(vni)
    size = mtu_of(vni)
    settings = options (group[vni] == "" ? "" : " group " group[vni] " dev " underlay)
    if (is_new) {
        if (exists) doom(vx)
        rest = " mtu " size " type vxlan id " vni " " settings
        # The VNI is claimed before anything is deleted, unless a device that will be deleted has it.
        if (!(vni in is_claimed)) put("claim", "link add " (exists ? "sluice" vni : vx) " group " TRIAL rest)
        if (exists || vni in is_claimed) put("again", "link add " vx " group " MARK " master br" vni rest)
        else put("add", "link set dev " vx " group " MARK " master br" vni)
        if (trial == "" || group[vni] != "") trial = settings
        is_made[vni]; flooded[vni] = ""; flooded_count[vni] = 0
    } else {
        if (master[vx] != "br" vni) put("add", "link set dev " vx " master br" vni)
        if (mtu[vx] < size) put("add", "link set dev " vx " mtu " size)
        if (value(details[vx], "ttl") != ttl) put("add", "link set dev " vx " type vxlan ttl " ttl)
    }
    finish(vx, vni, is_new)
    if (flooded_count[vni] < peer_count[list[vni]])
        for (i = 1; i <= peer_count[list[vni]]; i++)
            if (!index(flooded[vni], " " peer[list[vni], i] " "))
                put("flood", "fdb append " FLOOD " dev " vx " dst " peer[list[vni], i])
}

# A VXLAN device that the site does not ask for: that of a former VNI, or someone else's.
function plan_other(device,    vni, br) {
    vni = id[device]; br = "br" vni
    if (vni in list) {
        if (shares_socket(device)) refuse(device " already has VNI " vni ": delete it, or take the VNI from the tunnel")
    } else if (device != "vx" vni) return
    else if (is_ours(device)) {
        if (br in guest || br in use) say("VNI " vni " has left the site, and stays while " br " has " (br in guest ? guest[br] : use[br]))
        else { doom(device); if (is_marked(br)) doom(br) }
    } else if (is_marked(device)) {
        if (!is_named[alias[device]]++) say("VNI " vni " is not in this site, and stays with all others of its owner (" alias[device] ")")
    } else if (is_earlier(vni) && master[device] == br)
        say("VNI " vni " is not in this site, and may expose the host: delete " device " and " br " if nothing needs them")
}

# What was learned behind a former peer would be lost until it ages.
function plan_surplus(entry,    words, macs, vni, i) {
    split(entry, words, " "); vni = device_vni[words[3]]
    if (vni in is_made) return
    put("flood", "fdb del " entry)
    for (i = split(learned[vni, words[5]], macs, " "); i > 0; i--) put("forget", "fdb del " macs[i] " dev " words[3] " self")
}

# A device of a spare VNI shows whether the kernel accepts the settings and can open the port.
function plan_trial(    i, device, is_held, spare) {
    for (i = 1; i <= vxlan_count; i++) {
        device = vxlans[i]
        if (!is_up[device] || !shares_socket(device) || suits_socket(device)) continue
        if (device in is_doomed) is_held = 1
        else refuse(device " uses UDP port " port " with other settings: delete it, or give the zone another udpPort")
    }
    for (spare = 16777215; spare in is_taken; spare--) continue
    put("trial", "link add sluice-trial group " TRIAL " type vxlan id " spare " " trial)
    if (has_ipv6) put("trial", "link set dev sluice-trial addrgenmode none")
    if (!is_held) put("trial", "link set dev sluice-trial up")
    put("trial", "link delete dev sluice-trial")
}

END {
    for (n = 1; n <= vni_count; n++) {
        vni = vnis[n]
        if (group[vni] != "") { groups[group[vni]]; grouped = vni }
        check_owner("br" vni, "bridge", vni, is_earlier(vni) && master["vx" vni] != "")
        check_owner("vx" vni, "vxlan", vni, is_earlier(vni))
        plan_bridge(vni)
        plan_vxlan(vni)
    }
    for (n = 1; n <= vxlan_count; n++) if (!(vxlans[n] in device_vni)) plan_other(vxlans[n])
    for (n = 1; n <= surplus_count; n++) plan_surplus(surplus[n])
    if (trial != "") plan_trial()
    if (deletions) put("replace", "link delete group " DOOMED)
    if (grouped != "") {
        if (underlay == "") refuse("VNI " grouped " has a flood group: name the underlay device, as in UNDERLAY=eth0")
        else if (!(underlay in kind)) refuse("UNDERLAY=" underlay ": there is no such device")
        for (address in groups) group_count++
        put("groups", group_count)
    }
    if (!has_local) {
        text = "this host lacks the address " local ": add it, or run the script of this host's tunnel"
        say(text)
        if (deletions) is_misplaced = 1
    }
    if (refusals > 10) say("and " refusals - 10 " more")
    close("cat >&2")
    print written + 0
    exit (refusals > 0 || is_misplaced)
}
