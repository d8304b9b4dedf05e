name: REVISION_MISMATCH
sort: error
meaning: "The site is not at the expected revision: somebody changed it meanwhile."
remedy: >-
  Look at `sluice diff -f FILE` again, then repeat `sluice apply`. For `undo`,
  use one of the commands that the error names.
exitCode: 4
