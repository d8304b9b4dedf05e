# The work is in the scripts, so that any other CI system can call them too.
name: CI

on: push

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100.1-bookworm
      # The lab makes namespaces and mounts, and needs a process 1 that reaps orphans.
      options: --privileged --init --shm-size 4g
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The checkout belongs to the runner's user, and the scripts run as root.
      - run: git config --system safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run

  packages:
    if: startsWith(github.ref, 'refs/tags/v')
    strategy:
      matrix:
        suite: [bookworm, trixie]
    runs-on: ubuntu-24.04
    container: rust:1.100.1-${{ matrix.suite }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --system safe.directory "$GITHUB_WORKSPACE"
      - run: ./scripts/downloads packages
      - uses: actions/upload-artifact@v5
        with:
          name: ${{ matrix.suite }}
          path: target/downloads
          if-no-files-found: error

  release:
    needs: [check, packages]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          path: target/downloads
          merge-multiple: true
      - run: ./scripts/downloads wheel
      - run: ./scripts/downloads publish "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
