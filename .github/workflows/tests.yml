# Runs the checks and suites of .ci/run as parallel jobs. The recorded transcripts are not in the repository.
name: Tests
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: tests-${{ github.ref }}
  cancel-in-progress: true

jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        machine: [ubuntu-24.04, ubuntu-24.04-arm]
        suite:
          - checks
          - quick
          - quick-on-etcd
          - server
          - cli-on-node
          - cli
          - interop
          - browser
          - sdk
          - sdk-on-grpc-js
          - proxy
          - docs
          - packaging
          - crashes
          - clusters
          - chaos
          - simulator
    runs-on: ${{ matrix.machine }}
    # The tests need programs from Debian packages.
    container: node:24-bookworm
    timeout-minutes: 30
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
      - run: .ci/run ${{ matrix.suite }}

  # The tests need Linux. Other systems run the demo, in which a three-member cluster survives the loss of its leader.
  demonstration:
    strategy:
      fail-fast: false
      matrix:
        machine: [macos-15, windows-2025]
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: actions/setup-node@48b55a011bda9f5d6aeb4c2d9c7362e8dae4041e # v6.4.0
        with:
          node-version: 24
      - run: npm ci
      - run: npm run demo
