# Runs the parts of .ci/nightly as parallel jobs.
name: Nightly
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read

jobs:
  nightly:
    strategy:
      fail-fast: false
      matrix:
        part:
          - seeded
          - crashes
          - chaos
          - clusters
          - simulator
          - planted-bugs
          - fuzz
          - soak
          - toolchains
          - containers
          - proxied
          - standalone
          - site
          - node-range
          - node-20
          - node-22
          - node-24
    runs-on: ubuntu-24.04
    container: node:24-bookworm
    timeout-minutes: 90
    env:
      # The checkout is not owned by the container's user.
      GIT_CONFIG_COUNT: 1
      GIT_CONFIG_KEY_0: safe.directory
      GIT_CONFIG_VALUE_0: "*"
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          # Tests build earlier releases from the git history.
          fetch-depth: 0
          persist-credentials: false
      - run: npm run nightly -- ${{ matrix.part }}
