client:
  version: RELEASE
  api: sluice.v1
daemon:
  version: "0.1.0"
  host: gw-a
  endpoints: unix:DIRECTORY/sluiced.sock
  error: null
