# Seeds that no run has had. A failure prints the command that repeats it.
name: Fresh seeds

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  simulate:
    strategy:
      fail-fast: false
      matrix:
        options: ["--failover --weighted --seeds 200", "--seeds 2000"]
    runs-on: ubuntu-24.04
    container: rust:1.100.1-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: ./scripts/sim --fresh ${{ matrix.options }}
