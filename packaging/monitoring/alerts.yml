# Alert rules for Sluice. They expect the scrape job to be called "sluice", and an interval of a minute or less.
# The annotation `commands` has the commands that find the cause, one a line. Any member can run those with --host.
# After a change, run: promtool test rules alerts.test.yml
groups:
  - name: sluice-cluster
    rules:
      - alert: SluiceDown
        expr: up{job="sluice"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          description: The member is down or cut off, or it cannot listen at its metrics address. Ask another member.
          commands: |
            sluice cluster status
            sluice status --all-hosts

      - alert: SluiceNoQuorum
        expr: (sluice_cluster_has_quorum * sluice_cluster_has_leader == 0) and sluice_cluster_store_usable == 1 unless sluice_disk_failing == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.host }} reaches no majority of the voters, or knows no leader"
          description: "It refuses changes, and may have lost its leases. Run the command on {{ $labels.host }}."
          commands: |
            sluice cluster status

      - alert: SluiceStoreUnusable
        expr: sluice_cluster_store_usable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.host }} cannot use its copy of the cluster's store"
          description: "It refuses changes and does not vote. Run the command on {{ $labels.host }}."
          commands: |
            sluice cluster status

      - alert: SluiceDiskLow
        expr: sluice_disk_low == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.host }} has little space left for its state folder"
          description: When the disk is full, the member stops voting.
          commands: |
            sluice cluster status

      - alert: SluiceDiskFailing
        expr: sluice_disk_failing == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Writes to the state folder of {{ $labels.host }} hang or fail"
          description: The member cannot vote, so changes stop if another voter fails.
          commands: |
            sluice cluster status

      # A member that is cut off misses everybody, so only those with a quorum are asked.
      - alert: SluiceMemberUnreachable
        expr: |
          max without (instance, host) (
            sluice_cluster_member_reachable == 0 and ignoring (member) sluice_cluster_has_quorum == 1
          )
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The cluster does not reach its member {{ $labels.member }}"
          description: If the member is a voter, the cluster tolerates one failure fewer.
          commands: |
            sluice cluster status

      - alert: SluiceRevisionBehind
        expr: sluice_cluster_revision - sluice_programmed_revision > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.host }} does not run the newest revision of the site"
          description: Recent changes have not reached its ports.
          commands: |
            sluice status --host {{ $labels.host }}
            sluice history

      - alert: SluiceClockSkew
        expr: max without (instance, host) (sluice_cluster_member_clock_skew_seconds) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.member }} differs from the cluster time"
          description: "Synchronise it with NTP. No restart is needed."
          commands: |
            sluice cluster status

      - alert: SluiceCertificateExpiring
        expr: sluice_certificate_expiring == 1 and sluice_certificate_expiry_timestamp_seconds > time()
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.usage }} certificate of {{ $labels.host }} expires soon"
          description: "Its renewal is overdue. Run the command on {{ $labels.host }}."
          commands: |
            sluice cluster credentials

      - alert: SluiceCertificateExpired
        expr: sluice_certificate_expiry_timestamp_seconds <= time()
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.usage }} certificate of {{ $labels.host }} has expired"
          description: "New connections that depend on it fail. Run the command on {{ $labels.host }}."
          commands: |
            sluice cluster credentials

      - alert: SluiceTokenExpiring
        expr: sluice_token_expiring == 1 and sluice_token_expiry_timestamp_seconds > time()
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The API token {{ $labels.token }} expires soon"
          description: "Give its clients a new token, and revoke this one."
          commands: |
            sluice cluster tokens

      - alert: SluiceTokenExpired
        expr: sluice_token_expiry_timestamp_seconds <= time() and sluice_token_expiring == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A client of {{ $labels.host }} uses the expired API token {{ $labels.token }}"
          description: "Its requests fail. Give it a new token."
          commands: |
            sluice cluster tokens

  - name: sluice-redundancy
    rules:
      - alert: SluiceVlansDown
        expr: max without (instance, host) (sluice_vlans_down) > 0
        labels: {severity: critical}
        annotations:
          summary: "VLANs of {{ $labels.gateway_bridge }} are down"
          description: No frame passes between them and their bridges.
          commands: |
            sluice cluster status
            sluice status --all-hosts

      - alert: SluiceVlansDuplicated
        expr: max without (instance, host) (sluice_vlans_duplicated) > 0
        labels: {severity: critical}
        annotations:
          summary: "VLANs of {{ $labels.gateway_bridge }} have more than one forwarder"
          description: Flooded frames arrive twice or loop.
          commands: |
            sluice cluster status
            sluice explain VLANS_DUPLICATED

      # A member that is cut off knows nothing, so all members must agree.
      - alert: SluiceVlansUnknown
        expr: min without (instance, host) (sluice_vlans_unknown) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "VLANs of {{ $labels.gateway_bridge }} may be down"
          description: Their probes are lost, or their forwarder reaches no peer or does not report.
          commands: |
            sluice status --all-hosts

      - alert: SluiceFailover
        expr: increase(sluice_takeovers_total{cause="failure"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.host }} has taken over VLANs after a failure"
          description: Another gateway, or its trunk, failed in the last ten minutes. A drill counts too.
          commands: |
            sluice status --host {{ $labels.host }}
            sluice cluster status

      - alert: SluiceNotRedundant
        expr: max without (instance, host, code) (sluice_condition{code=~"NO_FAILOVER|SINGLE_FAILURE"})
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "One failure would stop VLANs of {{ $labels.object }}"
          description: A gateway, trunk or arbiter is missing or drained, or the VLANs have only one trunk.
          commands: |
            sluice status --all-hosts

      - alert: SluiceHeartbeatPathLost
        expr: sluice_heartbeat_path_up == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.host }} does not hear {{ $labels.member }} on the path {{ $labels.path }}"
          description: Heartbeats have one path fewer to lose.
          commands: |
            sluice status --host {{ $labels.host }}

      - alert: SluiceDrainForgotten
        expr: max without (instance, host) (sluice_cluster_member_drained) == 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} has been drained for four hours"
          description: It forwards no VLANs and takes none over until it is undrained.
          commands: |
            sluice cluster status

      - alert: SluiceLagMiswired
        expr: sluice_lag_member_state{state=~"other_partner|looped_back"}
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "LAG {{ $labels.lag }} on {{ $labels.host }} is miswired, so {{ $labels.interface }} is left out"
          description: >-
            The link leads to another switch or port channel than the members in use, or back to this LAG.
            Compare the partners: the wrong cable may be one that is in use.
          commands: |
            sluice status --host {{ $labels.host }}
            sluice lags --host {{ $labels.host }}
            sluice lldp --host {{ $labels.host }}

      - alert: SluiceLagMemberOut
        expr: max without (state) (sluice_lag_member_state{state!~"active|standby|drained|other_partner|looped_back"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.interface }} of LAG {{ $labels.lag }} on {{ $labels.host }} carries no traffic"
          description: The LAG has less bandwidth and one link fewer to lose.
          commands: |
            sluice lags --host {{ $labels.host }}

  - name: sluice-traffic
    rules:
      - alert: SluiceVlanNotLinked
        expr: increase(sluice_drops_total{reason="vlan_unknown"}[5m]) > 10
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.port }} on {{ $labels.host }} drops frames of a VLAN that it does not carry"
          description: The VLAN has no VLAN link or is not allowed on the trunk. If it is not meant to be, prune it on the switch.
          commands: |
            sluice drops {{ $labels.reason }} --port {{ $labels.port }} --host {{ $labels.host }}
            sluice get vlans

      - alert: SluiceMacFlapping
        expr: sluice_condition{code="STATION_FLAPPING"}
        labels: {severity: warning}
        annotations:
          summary: "A MAC is flapping in {{ $labels.object }} on {{ $labels.host }}"
          description: Two end hosts share the MAC, or one is connected twice without a LAG. The first command names the MAC.
          commands: |
            sluice status --host {{ $labels.host }}
            sluice fdb history MAC --host {{ $labels.host }}

      - alert: SluiceMtuTooSmall
        expr: increase(sluice_drops_total{reason=~"mtu_exceeded|rx_too_long"}[5m]) > 10
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.port }} on {{ $labels.host }} drops frames that exceed its MTU"
          description: Small packets pass and large ones are lost, so transfers hang.
          commands: |
            sluice drops {{ $labels.reason }} --port {{ $labels.port }} --host {{ $labels.host }}
            sluice ports --interfaces --host {{ $labels.host }}

      - alert: SluiceUnderlayMtuTooSmall
        expr: sluice_condition{code="PATH_MTU"}
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "Ports of {{ $labels.host }} accept larger packets than its tunnels carry"
          description: Full-sized packets to other hosts are fragmented or dropped.
          commands: |
            sluice status --host {{ $labels.host }}
            sluice tunnels -o wide --host {{ $labels.host }}

      - alert: SluiceTunnelFlapping
        expr: increase(sluice_tunnel_bfd_ups_total[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "The tunnel from {{ $labels.host }} to {{ $labels.peer }} is flapping"
          description: The underlay loses packets, or BFD is too fast for one of the two hosts.
          commands: |
            sluice tunnels {{ $labels.peer }} -o wide --host {{ $labels.host }}
            sluice underlay -o wide --host {{ $labels.host }}

  - name: sluice-host
    rules:
      - alert: SluiceWorkerStalled
        expr: sluice_worker_up == 0
        labels: {severity: critical}
        annotations:
          summary: "Worker {{ $labels.worker }} of {{ $labels.host }} is stalled"
          description: Frames on its interfaces are not forwarded.
          commands: |
            sluice status --host {{ $labels.host }}
            sluice explain WORKER_STALLED

      - alert: SluiceWorkerSaturated
        expr: rate(sluice_worker_busy_seconds_total[5m]) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Worker {{ $labels.worker }} of {{ $labels.host }} is more than 90% busy"
          description: Bursts will be lost. Give the workers more CPUs, or move VLANs to another gateway.
          commands: |
            sluice status --host {{ $labels.host }}
            sluice ports --host {{ $labels.host }}

      # The loss of the last session is CONTROLLER_DOWN.
      - alert: SluiceBgpSessionDown
        expr: sluice_fabric_bgp_sessions{state="down"} > 0 and ignoring (state) sluice_fabric_bgp_sessions{state="established"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An EVPN session of {{ $labels.host }} is down"
          description: "Its other sessions carry the routes. `show bgp summary failed` in its vtysh has the reason."
          commands: |
            sluice fabric --host {{ $labels.host }}

      # These two cover every condition that has no alert of its own, also those of later releases. A consequence
      # does not alert beside its cause, unless it is an error and the cause only a warning.
      - alert: SluiceError
        expr: |
          sluice_condition{severity="error", code!~"WORKER_STALLED|NO_LEADER|STORE_UNAVAILABLE|LOG_DIVERGED|CERTIFICATE_EXPIRED|TOKEN_EXPIRED|VLANS_DOWN|VLANS_DUPLICATED"}
            unless on (job, instance, cause)
          label_replace(sluice_condition{severity="error", cause=""}, "cause", "$1", "code", "(.+)")
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.code }} on {{ $labels.host }}: {{ $labels.object }}"
          description: Frames are lost, or the host does not run what is configured.
          commands: |
            sluice status --host {{ $labels.host }}
            sluice explain {{ $labels.code }}

      - alert: SluiceWarning
        expr: |
          sluice_condition{severity="warning", cause="",
            code!~"MEMBER_SILENT|HEARTBEAT_PATH_LOST|CERTIFICATE_EXPIRING|TOKEN_EXPIRING|LAG_MEMBER_OUT|STATION_FLAPPING|PATH_MTU",
            code!~"DISK_LOW|DISK_FAILING|MEMBER_STORE_UNAVAILABLE|WORKER_STALLED|VLANS_DOWN|VLANS_DUPLICATED|VLANS_WAITING"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.code }} on {{ $labels.host }}: {{ $labels.object }}"
          description: Something does not work as configured, or soon will not.
          commands: |
            sluice status --host {{ $labels.host }}
            sluice explain {{ $labels.code }}
