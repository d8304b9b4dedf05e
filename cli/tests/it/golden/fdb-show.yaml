macs:
- bridge: web
  mac: "52:54:00:00:00:01"
  port: p1
  origin: ORIGIN_STATIC
  controller: ""
- bridge: web
  mac: 52:54:00:aa:bb:01
  vid: 10
  port: trunk0
  origin: ORIGIN_LEARNED
  idleMax: 50s
  controller: ""
- bridge: clear
  mac: 52:54:00:cc:dd:02
  port: p9
  origin: ORIGIN_LEARNED
  idleMax: 250s
  payloadVid: 7
  controller: ""
nextPageToken: ""
totalSize: "3"
revision: "57"
