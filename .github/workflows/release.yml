# Builds the release artifacts. A maintainer reviews and publishes them, as described in CONTRIBUTING.md.
name: Release
on: workflow_dispatch
permissions:
  contents: read

jobs:
  files:
    runs-on: ubuntu-24.04
    container: node:24-bookworm
    timeout-minutes: 60
    env:
      # The checkout is not owned by the container's user.
      GIT_CONFIG_COUNT: 1
      GIT_CONFIG_KEY_0: safe.directory
      GIT_CONFIG_VALUE_0: "*"
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          # Fetch the tags, to check that this version is not already released.
          fetch-depth: 0
          persist-credentials: false
      - run: .ci/programs release
      - run: npm ci
      - run: npm run release
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: release
          path: release
          if-no-files-found: error
