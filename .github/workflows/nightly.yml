name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    runs-on: ubuntu-latest
    # The tests install Debian's packages and create network namespaces.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        target:
          - vulncheck
          - race
          - raft-long
          - sim sim-mutations
          - fuzz
          - release release-check
          - image-test
          - integration
          - integration RUN=alerts
          - integration RUN=api
          - integration RUN=pairs
          - integration RUN=recovery
          - integration RUN=patronistack
          - integration RUN=virtual
          - integration RUN=storage
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: git config --global --add safe.directory '*'
      - if: startsWith(matrix.target, 'release')
        run: apt-get update && apt-get install -y dosfstools mtools e2fsprogs zstd qemu-utils jq
      - run: make ${{ matrix.target }}
