mac:
  bridge: web
  mac: "52:54:00:00:00:01"
  port: trunk0
  vid: 10
  addresses: []
revision: "58"
notes: []
