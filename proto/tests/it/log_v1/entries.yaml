# A log of version 1. `is` gives the answer of release 0.1.0: its kind, or the rules that the site
# would break. Frozen: the hashes in main.rs cover every entry.
#
# Objects are in the JSON form of the API. `as` names an entry's index, which is also the revision or
# the member number that it creates. Each entry comes one second after the last, plus `wait` ms.

# Members and tokens.
- {found: gw-a, as: gw-a, is: Done}
- {found: gw-z, is: Founded}
- {expel: gw-a, is: LastVoter}
- {admit: {name: gw-b, role: 1, token: 1}, is: Token}
- {mint: {name: dead, secret: 1, join: 1, lasts: 0}, is: Token}
- {mint: {name: first, secret: 1, join: 1, lasts: 60000}, is: Done}
- {mint: {name: first, secret: 1, join: 1, lasts: 59000}, is: Done}
- {mint: {name: first, secret: 2, join: 1, lasts: 60000}, is: TokenExists}
- {mint: {name: other, secret: 1, join: 1, lasts: 60000}, is: TokenExists}
- {admit: {name: gw-b, role: 2, token: 1}, is: Token}
- {admit: {name: gw-a, role: 1, token: 1}, is: MemberExists}
- {admit: {name: gw-b, role: 1, token: 1}, as: gw-b, is: Numbered}
- {admit: {name: gw-c, role: 1, token: 1}, is: Token}
- {mint: {name: short, secret: 3, join: 2, lasts: 1000}, is: Done}
- {admit: {name: w, role: 2, token: 3}, is: Token}
- {mint: {name: short, secret: 4, join: 2, lasts: 1001}, is: Done}
- {admit: {name: w, role: 2, token: 4}, as: w, is: Numbered}
- {mint: {name: host, secret: 5, join: 3, lasts: 60000}, is: Done}
- {admit: {name: cn, role: 3, token: 5}, as: cn, is: Numbered}
- {mint: {name: "any text \e[0m", secret: 6, api: 3, lasts: 999999999999}, is: Done}
- {admit: {name: gw-c, role: 3, token: 6}, is: Token}
- {mint: {name: viewer, secret: 7, api: 1, lasts: 60000}, is: Done}
- {revoke: viewer, is: Done}
- {revoke: viewer, is: NoSuchToken}
- {amend: {member: cn, name: gw-a, role: 3}, is: MemberExists}
- {amend: {member: nobody, name: x, role: 3}, is: NoSuchMember}
- {amend: {member: cn, name: cn-1, role: 1}, is: Done}
- {begin: gw-b, is: Done}
- {begin: nobody, is: NoSuchMember}

# Terms: only the next epoch, with guards that may vote, takes effect. The rest is ignored.
- {grant: {epoch: 2, guards: [gw-a, gw-b, w]}, is: Done}
- {grant: {epoch: 1, guards: [gw-a, gw-b, cn]}, is: Done}
- {grant: {epoch: 1, guards: []}, is: Done}
- {grant: {epoch: 2, guards: [gw-a, gw-b, w]}, is: Done}
- {grant: {epoch: 2, guards: []}, is: Done}
- {drain: {member: gw-b, forced: true}, is: Done}
- {drain: {member: gw-b}, is: Done}
- {drain: {member: gw-a}, is: Done}
- {drain: {member: cn}, is: Done}
- {drain: {member: nobody}, is: NoSuchMember}
- {undrain: gw-a, is: Done}
- {undrain: gw-a, is: Done}
- {undrain: nobody, is: NoSuchMember}
- {drill: {member: gw-a, gateway: absent}, is: Done}
- {drill: {member: nobody}, is: NoSuchMember}
- {expel: cn, is: Done}
- {expel: cn, is: NoSuchMember}

# A site with every kind and every field.
- as: base
  is: Changed
  replace:
    hosts/a:
      vtep: [192.0.2.1, "2001:db8::1"]
      underlay:
        - {interface: up, addresses: [192.0.2.1/24, "2001:db8::1/64"], kernel: tap}
        - {interface: t, vlan: 40, addresses: [198.51.100.0/31]}
      routes: [{to: 0.0.0.0/0, via: [192.0.2.254, 198.51.100.1]}, {to: "::/0", via: ["2001:db8::fe"]}]
    hosts/b: {vtep: [192.0.2.2], underlay: [{interface: up, addresses: [192.0.2.20/24]}]}
    hosts/c: {}
    hosts/v6: {vtep: ["2001:db8::6"]}
    bridges/web: {vni: 1, ageing: 10s, neighborSuppression: true, mssClamp: true, macLimit: {entries: 1, policy: POLICY_DROP}}
    bridges/db: {vni: 16777215, ageing: 86400s, admin: ADMIN_STATE_DOWN, macLimit: {entries: 4294967295}}
    bridges/local: {}
    bridges/clear: {transparent: true}
    gatewayBridges/gw: {reserved: [{address: "01:80:c2:00:00:03", action: drop}]}
    gatewayBridges/stp: {mode: MODE_STP_TRANSPARENT, transit: true, reserved: [{address: "01:80:c2:00:00:21", action: pass}]}
    gatewayBridges/mc: {mode: MODE_MLAG, admin: ADMIN_STATE_DOWN}
    lags/shared: {members: [{host: a, interface: l}, {host: b, interface: l}], minLinks: 2, key: 65535, systemPriority: 0, systemId: "02:00:00:00:00:aa", passive: true, slow: true}
    lags/own: {members: [{host: a, interface: m}]}
    trunks/t: {gatewayBridge: gw, host: a, interface: t, bpduGuard: true, rootGuard: true, macLimit: {entries: 9}}
    trunks/n:
      gatewayBridge: gw
      host: c
      interface: "n"
      allowed: [{first: 1, last: 10}, {first: 4094, last: 4094}]
      nativeVid: 1
      stormControl: {broadcast: {unlimited: true}, multicast: {framesPerSecond: 1}, perVlan: {unknownUnicast: {framesPerSecond: 4294967295, burst: 1}}}
    trunks/s: {gatewayBridge: stp, host: c, interface: s, tpid: 34984, admin: ADMIN_STATE_DOWN}
    trunks/mc: {gatewayBridge: mc, lag: shared, allowed: [{first: 1, last: 100}]}
    vlanLinks/gw/10: {gatewayBridge: gw, vid: 10, bridge: web}
    vlanLinks/gw/20.30: {gatewayBridge: gw, vid: 20, innerVid: 30, bridge: db}
    accessPorts/p: {bridge: web, host: c, interface: p, bpduGuard: true, macLimit: {entries: 2}, stormControl: {broadcast: {framesPerSecond: 5, burst: 7}}}
    accessPorts/q: {bridge: clear, host: c, interface: q, admin: ADMIN_STATE_DOWN}
    tunnelZones/dc: {kind: KIND_VXLAN, hosts: [a, b], udpPort: 65535, udpChecksum: UDP_CHECKSUM_ZERO, dscp: "63", bfd: {interval: 0.010s, multiplier: 1}}
    tunnelZones/six: {kind: KIND_GRE, hosts: [v6], ipVersion: IP_VERSION_IPV6, dscp: copy}
    tunnels/far: {zone: dc, remote: 203.0.113.1, bridges: [web], bfd: {interval: 60s, multiplier: 255}}

# Each rule of the site.
- {put: {accessPorts/x: {bridge: absent}}, is: Missing}
- {put: {accessPorts/x: {bridge: web, host: absent, interface: x}}, is: Missing}
- {put: {trunks/x: {gatewayBridge: absent, lag: absent}}, is: Missing Missing}
- {put: {trunks/x: {gatewayBridge: gw, host: absent, interface: x}}, is: Missing}
- {put: {lags/x: {members: [{host: absent, interface: x}]}}, is: Missing}
- {put: {vlanLinks/absent/1: {gatewayBridge: absent, vid: 1, bridge: absent}}, is: Missing Missing}
- {put: {tunnelZones/x: {kind: KIND_GRE, hosts: [absent]}}, is: Missing}
- {put: {tunnels/x: {zone: absent, remote: 203.0.113.2, bridges: [absent]}}, is: Missing Missing}
- {put: {"staticMacs/absent/02:00:00:00:00:01": {bridge: absent, mac: "02:00:00:00:00:01", port: "@b"}}, is: Missing Missing}
- {remove: [bridges/db], is: InUse}
- {remove: [hosts/v6], is: InUse}
- {put: {accessPorts/t: {bridge: web}}, is: PortNameTaken}
- {put: {tunnels/a: {zone: dc, remote: 203.0.113.2}}, is: PortNameTaken}
- {put: {tunnels/p: {zone: dc, remote: 203.0.113.2}}, is: PortNameTaken}
- {put: {tunnels/t: {zone: dc, remote: 203.0.113.2}}, is: PortNameTaken}
- {put: {bridges/x: {vni: 1}}, is: VniTaken}
- {put: {hosts/x: {vtep: [192.0.2.2]}}, is: VtepTaken}
- {put: {tunnels/x: {zone: dc, remote: 192.0.2.2}}, is: VtepTaken}
- {put: {vlanLinks/gw/10.1: {gatewayBridge: gw, vid: 10, innerVid: 1, bridge: local}}, is: VlanTaken}
- {put: {vlanLinks/gw/20: {gatewayBridge: gw, vid: 20, bridge: local}}, is: VlanTaken}
- {put: {vlanLinks/gw/11: {gatewayBridge: gw, vid: 11, bridge: web}}, is: JoinNeeded}
- {put: {vlanLinks/gw/11: {gatewayBridge: gw, vid: 11, bridge: web, join: true}}, is: Changed}
- {put: {vlanLinks/gw/12: {gatewayBridge: gw, vid: 12, bridge: clear}}, is: TransparentLink}
- {put: {accessPorts/x: {bridge: web, host: c, interface: p}}, is: InterfaceTaken}
- {put: {accessPorts/x: {bridge: web, host: a, interface: m}}, is: InterfaceTaken}
- {put: {trunks/x: {gatewayBridge: gw, host: c, interface: s}}, is: InterfaceTaken}
- {put: {lags/x: {members: [{host: a, interface: m}]}}, is: InterfaceTaken}
- {put: {accessPorts/beside: {bridge: web, host: c, interface: s}}, is: Changed}
- {put: {accessPorts/x: {bridge: web, host: c, interface: "n"}}, is: UntaggedTaken}
- {put: {trunks/x: {gatewayBridge: gw, lag: own}, trunks/y: {gatewayBridge: gw, lag: own}}, is: LagTaken}
- {put: {trunks/x: {gatewayBridge: gw, nativeVid: 2, allowed: [{first: 1, last: 1}]}}, is: NativeNotAllowed}
- {put: {trunks/x: {gatewayBridge: mc, host: c, interface: x, allowedNone: true}}, is: MlagNeedsLag}
- {put: {trunks/mc: {gatewayBridge: gw, lag: shared}}, is: LagNeedsMlag}
- {put: {trunks/x: {gatewayBridge: mc, lag: own, allowed: [{first: 100, last: 101}]}}, is: MlagVidTwice}
- {put: {trunks/mc2: {gatewayBridge: mc, lag: own, allowed: [{first: 101, last: 101}]}}, is: Changed}
- {put: {hosts/d: {}, hosts/e: {}, hosts/f: {}, hosts/g: {}, hosts/h: {}}, is: Changed}
- is: Changed
  put:
    lags/wide: {members: [{host: a, interface: w}, {host: b, interface: w}, {host: c, interface: w}, {host: d, interface: w}, {host: e, interface: w}, {host: f, interface: w}, {host: g, interface: w}, {host: h, interface: w}]}
- is: LagTooWide
  put:
    lags/wide: {members: [{host: a, interface: w}, {host: b, interface: w}, {host: c, interface: w}, {host: d, interface: w}, {host: e, interface: w}, {host: f, interface: w}, {host: g, interface: w}, {host: h, interface: w}, {host: v6, interface: w}]}
- {put: {lags/x: {members: [{host: d, interface: x}], minLinks: 2}}, is: LagTooNarrow}
- {put: {gatewayBridges/x: {transit: true}}, is: TransitNeedsMode}
- {put: {gatewayBridges/x: {reserved: [{address: "01:80:c2:00:00:03", action: pass}]}}, is: PassNeedsMode}
- {put: {gatewayBridges/x: {reserved: [{address: "01:80:c2:00:00:0e", action: drop}, {address: "01:00:0c:cc:cc:cd", action: drop}]}}, is: NoPolicyAddress NoPolicyAddress}
- {put: {"staticMacs/db/02:00:00:00:00:01": {bridge: db, mac: "02:00:00:00:00:01", port: p}}, is: StaticElsewhere}
- {put: {"staticMacs/db/02:00:00:00:00:01": {bridge: db, mac: "02:00:00:00:00:01", port: far}}, is: StaticElsewhere}
- {put: {"staticMacs/db/02:00:00:00:00:01": {bridge: db, mac: "02:00:00:00:00:01", port: s, vid: 1}}, is: StaticElsewhere}
- {put: {"staticMacs/web/02:00:00:00:00:01": {bridge: web, mac: "02:00:00:00:00:01", port: t}}, is: StaticNeedsVid}
- {put: {"staticMacs/web/02:00:00:00:00:01": {bridge: web, mac: "02:00:00:00:00:01", port: t, vid: 20}}, is: StaticWrongVid}
- {put: {"staticMacs/web/02:00:00:00:00:01": {bridge: web, mac: "02:00:00:00:00:01", port: "n", vid: 11}}, is: StaticWrongVid}
- {put: {"staticMacs/web/02:00:00:00:00:01": {bridge: web, mac: "02:00:00:00:00:01", port: p, vid: 10}}, is: StaticWrongVid}
- {put: {"staticMacs/web/02:00:00:00:00:01": {bridge: web, mac: "02:00:00:00:00:01", port: far, vid: 10}}, is: StaticWrongVid}
- {put: {"staticMacs/web/02:00:00:00:00:01/5": {bridge: web, mac: "02:00:00:00:00:01", payloadVid: 5, port: p}}, is: NoPayloadVid}
- is: Changed
  put:
    "staticMacs/web/02:00:00:00:00:ab": {bridge: web, mac: "02:00:00:00:00:ab", port: p}
    "staticMacs/web/02:00:00:00:00:02": {bridge: web, mac: "02:00:00:00:00:02", port: far}
    "staticMacs/db/02:00:00:00:00:03": {bridge: db, mac: "02:00:00:00:00:03", port: t, vid: 20, innerVid: 30}
    "staticMacs/clear/02:00:00:00:00:04/5": {bridge: clear, mac: "02:00:00:00:00:04", payloadVid: 5, port: q}
- {remove: [accessPorts/p], is: InUse}
- {remove: [vlanLinks/gw/20.30], is: StaticElsewhere}
- {put: {tunnelZones/x: {kind: KIND_GRE, hosts: [c]}}, is: HostWithoutVtep}
- {put: {tunnels/x: {zone: dc, remote: 203.0.113.2, bridges: [local]}}, is: BridgeWithoutVni}

# Each rule of the overlay.
- {put: {hosts/x: {vtep: [224.0.0.1, "fe80::1"]}}, is: Overlay.NotAHostAddress Overlay.NotAHostAddress}
- {put: {hosts/x: {vtep: [127.0.0.1, "::ffff:10.0.0.1"]}}, is: Overlay.NotAHostAddress Overlay.NotAHostAddress}
- {put: {hosts/x: {underlay: [{interface: u, addresses: [10.0.0.0/24, 10.0.0.255/24]}]}}, is: Overlay.NotAHostAddress Overlay.NotAHostAddress}
- {put: {tunnels/x: {zone: dc, remote: 0.0.0.0}}, is: Overlay.NotAHostAddress}
- {put: {hosts/x: {underlay: [{interface: u, addresses: [192.0.2.2/24, 192.0.2.20/24]}]}}, is: Overlay.AddressTaken Overlay.AddressTaken}
- {put: {tunnels/x: {zone: dc, remote: 192.0.2.20}}, is: Overlay.AddressTaken}
- {put: {tunnelZones/x: {kind: KIND_GRE, hosts: [a, a]}}, is: Overlay.ListedTwice}
- {put: {tunnels/x: {zone: dc, remote: 203.0.113.2, bridges: [web, web]}}, is: Overlay.ListedTwice}
- {put: {hosts/x: {underlay: [{interface: u, addresses: [10.0.0.1/24]}, {interface: u, addresses: [10.0.1.1/24]}]}}, is: Overlay.UnderlayTwice}
- {put: {hosts/x: {underlay: [{interface: u}]}}, is: Overlay.UnderlayWithoutAddress}
- {put: {accessPorts/x: {bridge: web, host: b, interface: up}}, is: Overlay.UntaggedTaken}
- {put: {trunks/x: {gatewayBridge: gw, host: b, interface: up, nativeVid: 1}}, is: Overlay.UntaggedTaken}
- {put: {lags/x: {members: [{host: b, interface: up}]}}, is: Overlay.UntaggedTaken}
- {put: {vlanLinks/gw/40: {gatewayBridge: gw, vid: 40, bridge: local}}, is: Overlay.VlanTaken}
- {put: {accessPorts/x: {bridge: clear, host: a, interface: t}}, is: Overlay.VlanTaken}
- {put: {trunks/t: {gatewayBridge: gw, host: a, interface: t, tpid: 34984}}, is: Overlay.UnderlayTpid}
- {put: {accessPorts/x: {bridge: web, host: a, interface: tap}}, is: Overlay.KernelTaken}
- {put: {hosts/x: {underlay: [{interface: u, addresses: [10.0.0.1/24], kernel: u}]}}, is: Overlay.KernelTaken}
- is: Overlay.RouteTwice Overlay.NextHopCount Overlay.NextHopFamily Overlay.NextHopOffLink Overlay.NextHopOwn Overlay.ListedTwice Overlay.NextHopCount
  put:
    hosts/x:
      underlay: [{interface: u, addresses: [10.0.0.1/24]}]
      routes:
        - {to: 10.1.0.0/16, via: [10.0.0.2]}
        - {to: 10.1.0.0/16, via: []}
        - {to: 10.2.0.0/16, via: ["2001:db8::2", 10.9.0.1, 10.0.0.1, 10.0.0.2, 10.0.0.2]}
        - {to: 10.3.0.0/16, via: [10.0.0.2, 10.0.0.3, 10.0.0.4, 10.0.0.5, 10.0.0.6, 10.0.0.7, 10.0.0.8, 10.0.0.9, 10.0.0.10]}
- is: Changed
  put:
    hosts/d:
      underlay: [{interface: u, addresses: [10.0.0.1/24]}]
      routes: [{to: 10.3.0.0/16, via: [10.0.0.2, 10.0.0.3, 10.0.0.4, 10.0.0.5, 10.0.0.6, 10.0.0.7, 10.0.0.8, 10.0.0.9]}]
- {put: {tunnelZones/x: {kind: KIND_GRE, hosts: [b, a]}}, is: Overlay.ZonesOverlap}
- {put: {tunnelZones/x: {kind: KIND_GRE, hosts: [b], ipVersion: IP_VERSION_IPV6}}, is: Overlay.HostWithoutFamily}
- {put: {tunnelZones/x: {kind: KIND_GRE, hosts: [b, v6]}}, is: Overlay.NoCommonFamily}
- {put: {tunnelZones/x: {kind: KIND_GRE, udpPort: 1, udpChecksum: UDP_CHECKSUM_COMPUTED}}, is: Overlay.UdpNeedsVxlan Overlay.UdpNeedsVxlan}
- {put: {tunnels/x: {zone: dc, remote: 203.0.113.1}}, is: Overlay.RemoteTaken}
- {put: {tunnels/x: {zone: six, remote: 203.0.113.2}}, is: Overlay.RemoteUnreachable}

# Questionable, but accepted. A check before the proposal may refuse these; the state machine may not.
- is: Changed
  put:
    trunks/unbound: {gatewayBridge: gw}
    trunks/nothing: {gatewayBridge: gw, host: e, interface: t, allowedNone: true}
    accessPorts/loose: {bridge: web}
    accessPorts/a: {bridge: web}
    lags/empty: {}
    tunnelZones/empty: {kind: KIND_VXLAN}
    tunnels/idle: {zone: empty, remote: 203.0.113.9}
    vlanLinks/mc/4094: {gatewayBridge: mc, vid: 4094, bridge: local}
    bridges/WEB: {}
    bridges/0._-: {}
    bridges/a23456789012345678901234567890123456789012345678901234567890123: {}

# An identity has one spelling, however many the parsers of values take.
- {remove: ["staticMacs/web/02:00:00:00:00:AB"], is: NotFound}
- {remove: [staticMacs/web/02-00-00-00-00-ab], is: NotFound}
- {remove: [staticMacs/web/0200.0000.00ab], is: NotFound}
- {remove: [vlanLinks/gw/011], is: NotFound}
- {remove: [vlanLinks/gw/+11], is: NotFound}
- {remove: [bridges/Local], is: NotFound}
- {remove: ["staticMacs/web/02:00:00:00:00:ab", vlanLinks/gw/11], is: Changed}

# Edits and their conditions.
- {create: {bridges/web: {}}, is: Exists}
- {update: {bridges/new: {}}, is: NotFound}
- {create: {bridges/new: {}}, as: new, is: Changed}
- {put: {bridges/new: {}}, is: Unchanged}
- {update: {bridges/new: {vni: 9}}, ifRevision: base, is: RevisionMismatch}
- {update: {bridges/new: {vni: 9}}, ifEtag: {bridges/new: base}, is: EtagMismatch}
- {update: {bridges/new: {vni: 9}}, ifEtag: {bridges/absent: base}, is: NotFound}
- {update: {bridges/new: {vni: 9}}, ifRevision: new, ifEtag: {bridges/new: new, bridges/web: base}, is: Changed}
- {discard: [bridges/absent], is: Unchanged}

# Request ids are remembered for a day.
- {create: {bridges/once: {}}, request: [made, 1], is: Changed}
- {create: {bridges/once: {}}, request: [made, 1], is: Changed}
- {create: {bridges/twice: {}}, request: [made, 2], is: RequestIdReused}
- {put: {bridges/once: {}}, request: [idle, 1], is: Unchanged}
- {remove: [bridges/late], request: [refused, 1], is: NotFound}
- {create: {bridges/late: {}}, is: Changed}
- {remove: [bridges/late], request: [refused, 1], wait: 86397999, is: RequestRefused}
- {remove: [bridges/late], request: [refused, 1], wait: -999, is: Changed}

# Trials, going back, and a clock that does.
- {create: {bridges/kept: {}}, trial: 60000, as: kept, is: Changed}
- {create: {bridges/x: {}}, is: TrialPending}
- {restore: {}, is: TrialPending}
- {confirm: base, is: NothingOnTrial}
- {expire: kept, is: TrialNotOver}
- {confirm: kept, is: Done}
- {confirm: kept, is: Done}
- {revert: kept, is: NothingOnTrial}
- {create: {bridges/undone: {}}, trial: 60000, as: undone, wait: -5000, is: Changed}
- {revert: undone, wait: 5000, is: Changed}
- {create: {bridges/expired: {}}, trial: 1000, as: expired, is: Changed}
- {expire: expired, is: Changed}
- {create: {bridges/passed: {}}, trial: 60000, as: full, is: Changed}
- {rollback: base, ifRevision: base, is: RevisionMismatch}
- {rollback: nobody, is: RevisionUnknown}
- {rollback: base, ifRevision: full, is: Changed}
- {restore: {accessPorts/x: {bridge: absent}}, is: Missing}
- {restore: {bridges/only: {}}, is: Changed}
- {replace: {}, is: Changed}
- {rollback: full, is: Changed}
