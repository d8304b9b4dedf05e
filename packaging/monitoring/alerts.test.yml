# Which alerts fire, and when. Run: promtool test rules alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a member that is down is reported once by those with a quorum
    interval: 1m
    input_series:
      - series: 'up{job="sluice", instance="b"}'
        values: 1 1 0x5
      - series: 'sluice_cluster_has_quorum{job="sluice", instance="a", host="gw-a"}'
        values: 1x7
      - series: 'sluice_cluster_member_reachable{job="sluice", instance="a", host="gw-a", member="gw-b"}'
        values: 1 1 0x5
      - series: 'sluice_cluster_has_quorum{job="sluice", instance="a", host="w-1"}'
        values: 1x7
      - series: 'sluice_cluster_member_reachable{job="sluice", instance="a", host="w-1", member="gw-b"}'
        values: 1 1 0x5
    promql_expr_test:
      - expr: &firing count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="SluiceDown"}', value: 1}
          - {labels: '{alertname="SluiceMemberUnreachable"}', value: 1}

  - name: a BGP session that is down alerts only while another is established
    interval: 1m
    input_series:
      - series: 'sluice_fabric_bgp_sessions{job="sluice", instance="a", host="gw-a", state="established"}'
        values: 1x6 0x2
      - series: 'sluice_fabric_bgp_sessions{job="sluice", instance="a", host="gw-a", state="down"}'
        values: 1x6 2x2
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="SluiceBgpSessionDown"}', value: 1}
      - expr: *firing
        eval_time: 8m
        exp_samples: []

  - name: a lost heartbeat path is one alert
    interval: 1m
    input_series:
      - series: 'sluice_heartbeat_path_up{job="sluice", instance="a", host="gw-a", member="gw-b", path="underlay"}'
        values: 0x7
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-a", code="HEARTBEAT_PATH_LOST", severity="warning", object="members/gw-b"}'
        values: 1x7
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="SluiceHeartbeatPathLost"}', value: 1}

  - name: VLANs with no forwarder or two alert once, however many members know
    interval: 1m
    input_series:
      - series: 'sluice_vlans_down{job="sluice", instance="a", host="gw-a", gateway_bridge="gw"}'
        values: 0 3x3
      - series: 'sluice_vlans_down{job="sluice", instance="a", host="w-1", gateway_bridge="gw"}'
        values: 0 3x3
      - series: 'sluice_vlans_duplicated{job="sluice", instance="a", host="w-1", gateway_bridge="gw"}'
        values: 0 1x3
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-a", code="VLANS_DOWN", severity="error", object="gatewayBridges/gw"}'
        values: _ 1x3
    promql_expr_test:
      - expr: *firing
        eval_time: 0m
        exp_samples: []
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="SluiceVlansDown"}', value: 1}
          - {labels: '{alertname="SluiceVlansDuplicated"}', value: 1}

  - name: VLANs in doubt alert only if no member knows better
    interval: 1m
    input_series:
      - series: 'sluice_vlans_unknown{job="sluice", instance="a", host="gw-a", gateway_bridge="gw"}'
        values: 3x8
      - series: 'sluice_vlans_unknown{job="sluice", instance="b", host="gw-b", gateway_bridge="gw"}'
        values: 0x3 3x4
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples: []
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="SluiceVlansUnknown"}', value: 1}

  - name: a member that is cut off does not blame the others
    interval: 1m
    input_series:
      - series: 'sluice_cluster_has_quorum{job="sluice", instance="a", host="gw-a"}'
        values: 0x5
      - series: 'sluice_cluster_has_leader{job="sluice", instance="a", host="gw-a"}'
        values: 0x5
      - series: 'sluice_cluster_store_usable{job="sluice", instance="a", host="gw-a"}'
        values: 1x5
      - series: 'sluice_cluster_member_reachable{job="sluice", instance="a", host="gw-a", member="gw-b"}'
        values: 0x5
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-a", code="NO_LEADER", severity="error", object="host"}'
        values: 1x5
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="SluiceNoQuorum"}', value: 1}

  - name: an election is no alert, and a damaged store is one
    interval: 1m
    input_series:
      - series: 'sluice_cluster_has_quorum{job="sluice", instance="a", host="gw-a"}'
        values: 1x6
      - series: 'sluice_cluster_has_leader{job="sluice", instance="a", host="gw-a"}'
        values: 1 0 1 0x3
      - series: 'sluice_cluster_store_usable{job="sluice", instance="a", host="gw-a"}'
        values: 1 1 1 0x3
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples: []
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="SluiceStoreUnusable"}', value: 1}

  - name: a disk alerts once, however many hosts report it
    interval: 1m
    input_series:
      - series: 'sluice_disk_low{job="sluice", instance="a", host="gw-a"}'
        values: 1x6
      - series: 'sluice_disk_failing{job="sluice", instance="a", host="gw-a"}'
        values: 1x6
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-a", code="DISK_LOW", severity="warning", object="members/w-1"}'
        values: 1x6
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="SluiceDiskLow"}', value: 1}
          - {labels: '{alertname="SluiceDiskFailing"}', value: 1}

  - name: a host that stays behind
    interval: 1m
    input_series:
      - series: 'sluice_cluster_revision{job="sluice", instance="a", host="gw-a"}'
        values: 7x20
      - series: 'sluice_programmed_revision{job="sluice", instance="a", host="gw-a"}'
        values: 6x14 7x5
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SluiceRevisionBehind"}', value: 1}
      - expr: *firing
        eval_time: 15m
        exp_samples: []

  - name: a wrong clock is one alert, however many members see it
    interval: 1m
    input_series:
      - series: 'sluice_cluster_member_clock_skew_seconds{job="sluice", instance="a", host="gw-a", member="w1"}'
        values: 3600x9 5x5
      - series: 'sluice_cluster_member_clock_skew_seconds{job="sluice", instance="b", host="gw-b", member="w1"}'
        values: 3600x9 5x5
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="SluiceClockSkew"}', value: 1}
      - expr: *firing
        eval_time: 12m
        exp_samples: []

  - name: a certificate expires after two hours
    interval: 1m
    input_series:
      - series: 'sluice_certificate_expiring{job="sluice", instance="a", host="gw-a", usage="api"}'
        values: 1x130
      - series: 'sluice_certificate_expiry_timestamp_seconds{job="sluice", instance="a", host="gw-a", usage="api"}'
        values: 7200x130
    promql_expr_test:
      - expr: *firing
        eval_time: 119m
        exp_samples:
          - {labels: '{alertname="SluiceCertificateExpiring"}', value: 1}
      - expr: *firing
        eval_time: 120m
        exp_samples:
          - {labels: '{alertname="SluiceCertificateExpired"}', value: 1}

  - name: a token in use expires after two hours, and an unused one leaves the metrics then
    interval: 1m
    input_series:
      - series: 'sluice_token_expiring{job="sluice", instance="a", host="gw-a", token="neutron"}'
        values: 1x130
      - series: 'sluice_token_expiry_timestamp_seconds{job="sluice", instance="a", host="gw-a", token="neutron"}'
        values: 7200x130
      - series: 'sluice_token_expiring{job="sluice", instance="a", host="gw-a", token="old"}'
        values: 1x120 stale
      - series: 'sluice_token_expiry_timestamp_seconds{job="sluice", instance="a", host="gw-a", token="old"}'
        values: 7200x120 stale
    promql_expr_test:
      - expr: *firing
        eval_time: 119m
        exp_samples:
          - {labels: '{alertname="SluiceTokenExpiring"}', value: 2}
      - expr: *firing
        eval_time: 122m
        exp_samples:
          - {labels: '{alertname="SluiceTokenExpired"}', value: 1}

  - name: a drain is no fail-over, and a failure is one for ten minutes
    interval: 1m
    input_series:
      - series: 'sluice_takeovers_total{job="sluice", instance="a", host="gw-a", cause="planned"}'
        values: 0 1x20
      - series: 'sluice_takeovers_total{job="sluice", instance="a", host="gw-a", cause="failure"}'
        values: 0x4 1x15
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="SluiceFailover"}', value: 1}
      - expr: *firing
        eval_time: 16m
        exp_samples: []

  - name: a drain that lasts, as two gateways see it
    interval: 1m
    input_series:
      - series: 'sluice_cluster_member_drained{job="sluice", instance="a", host="gw-a", member="gw-b"}'
        values: 1x250
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-a", code="SINGLE_FAILURE", severity="info", object="gatewayBridges/gw"}'
        values: 1x250
      - series: 'sluice_cluster_member_drained{job="sluice", instance="a", host="gw-b", member="gw-b"}'
        values: 1x250
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-b", code="SINGLE_FAILURE", severity="info", object="gatewayBridges/gw"}'
        values: 1x250
    promql_expr_test:
      - expr: *firing
        eval_time: 29m
        exp_samples: []
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SluiceNotRedundant"}', value: 1}
      - expr: *firing
        eval_time: 4h
        exp_samples:
          - {labels: '{alertname="SluiceDrainForgotten"}', value: 1}
          - {labels: '{alertname="SluiceNotRedundant"}', value: 1}

  - name: a LAG member that is out for changing reasons, beside a spare one
    interval: 1m
    input_series:
      - series: 'sluice_lag_member_state{job="sluice", instance="a", host="gw-a", lag="bond0", interface="eth1", state="standby"}'
        values: 1x5
      - series: 'sluice_lag_member_state{job="sluice", instance="a", host="gw-a", lag="bond0", interface="eth2", state="negotiating"}'
        values: 1 stale
      - series: 'sluice_lag_member_state{job="sluice", instance="a", host="gw-a", lag="bond0", interface="eth2", state="no_partner"}'
        values: _ 1x4
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-a", code="LAG_MEMBER_OUT", severity="warning", object="lags/bond0"}'
        values: 1x5
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples: []
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="SluiceLagMemberOut"}', value: 1}
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="SluiceLagMemberOut"}', value: 1}

  - name: stray frames and expected drops are no alert
    interval: 1m
    input_series:
      - series: 'sluice_drops_total{job="sluice", instance="a", host="gw-a", port="trunks/t1", reason="vlan_unknown"}'
        values: 1+1x10
      - series: 'sluice_drops_total{job="sluice", instance="a", host="gw-a", port="trunks/t1", reason="mtu_exceeded"}'
        values: 5x10
      - series: 'sluice_drops_total{job="sluice", instance="a", host="gw-a", port="trunks/t1", reason="trunk_standby"}'
        values: 0+9000x10
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []

  - name: a VLAN that is not linked, a flapping MAC, MTUs that are too small and a miswired LAG
    interval: 1m
    input_series:
      - series: 'sluice_drops_total{job="sluice", instance="a", host="gw-a", port="trunks/t1", reason="vlan_unknown"}'
        values: 1+60x10
      - series: 'sluice_drops_total{job="sluice", instance="a", host="gw-a", port="trunks/t1", reason="mtu_exceeded"}'
        values: 1+60x10
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-a", code="STATION_FLAPPING", severity="warning", object="bridges/web"}'
        values: 1x10
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-a", code="PATH_MTU", severity="warning", object="host"}'
        values: 1x10
      - series: 'sluice_lag_member_state{job="sluice", instance="a", host="gw-a", lag="bond0", interface="eth2", state="other_partner"}'
        values: 1x10
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SluiceLagMiswired"}', value: 1}
          - {labels: '{alertname="SluiceMacFlapping"}', value: 1}
          - {labels: '{alertname="SluiceMtuTooSmall"}', value: 1}
          - {labels: '{alertname="SluiceUnderlayMtuTooSmall"}', value: 1}
          - {labels: '{alertname="SluiceVlanNotLinked"}', value: 1}

  - name: a tunnel that comes back once, and then every minute
    interval: 1m
    input_series:
      - series: 'sluice_tunnel_bfd_ups_total{job="sluice", instance="a", host="gw-a", peer="gw-b"}'
        values: 1 2x14 3+1x5
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SluiceTunnelFlapping"}', value: 1}

  - name: one worker is saturated, and another stalls
    interval: 1m
    input_series:
      - series: 'sluice_worker_busy_seconds_total{job="sluice", instance="a", host="gw-a", worker="0"}'
        values: 0+57x20
      - series: 'sluice_worker_busy_seconds_total{job="sluice", instance="a", host="gw-a", worker="1"}'
        values: 0+50x20
      - series: 'sluice_worker_up{job="sluice", instance="a", host="gw-a", worker="1"}'
        values: 1x19 0
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SluiceWorkerSaturated"}', value: 1}
          - {labels: '{alertname="SluiceWorkerStalled"}', value: 1}

  - name: other conditions alert by their severity
    interval: 1m
    input_series:
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-a", code="LINK_DOWN", severity="error", object="trunks/t1"}'
        values: 1x5
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-a", code="PORT_WAITING", severity="warning", object="accessPorts/p1"}'
        values: 1x5
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-a", code="STANDBY", severity="info", object="trunks/t2"}'
        values: 1x5
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="SluiceError"}', value: 1}
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="SluiceError"}', value: 1}
          - {labels: '{alertname="SluiceWarning"}', value: 1}

  - name: a pulled cable is one alert, and an error is not hidden behind a warning
    interval: 1m
    input_series:
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-a", code="LINK_DOWN", severity="error", object="%up0"}'
        values: 1x5
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-a", code="TUNNEL_DOWN", severity="error", object="hosts/gw-b", cause="LINK_DOWN"}'
        values: 1x5
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-a", code="DROPS_CAPACITY", severity="warning", object="%up0", cause="LINK_DOWN"}'
        values: 1x5
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-a", code="MEMBER_SILENT", severity="warning", object="members/gw-c"}'
        values: 1x5
      - series: 'sluice_condition{job="sluice", instance="a", host="gw-a", code="VLANS_WAITING", severity="error", object="gatewayBridges/gw", cause="MEMBER_SILENT"}'
        values: 1x5
    promql_expr_test:
      - expr: count by (alertname, code) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="SluiceError", code="LINK_DOWN"}', value: 1}
          - {labels: '{alertname="SluiceError", code="VLANS_WAITING"}', value: 1}
