name: next_hop_off_link
sort: mistake
meaning: >-
  The next hop of a route is not in any subnet of the host's underlay links, so
  it cannot be reached.
remedy: "Follow the help below the message: `sluice check -f FILE` shows every mistake and where it is."
exitCode: 5
