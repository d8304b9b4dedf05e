host: gw-a
good: true
takeovers:
- to: gw-b
  vlans:
    gatewayBridge: gw
    vids:
    - first: 100
      last: 102
  from: gw-a
  cause: CAUSE_FAILURE
  gap: 0.031s
  time: "2023-11-14T22:13:20+00:00"
  outcome:
    announced: 12
    reached: 9
    duplicates: "0"
    doubledVids: []
