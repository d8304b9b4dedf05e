name: join_needed
sort: mistake
meaning: "A bridge has two links to one gateway bridge. That joins two VLANs into one network, so it has to be asked for with `join: true`."
remedy: "Follow the help below the message: `sluice check -f FILE` shows every mistake and where it is."
exitCode: 5
