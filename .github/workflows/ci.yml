name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  fast:
    runs-on: ubuntu-latest
    # The tests install Debian's packages and create network namespaces.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: git config --global --add safe.directory '*'
      - run: .ci/run fast

  slow:
    needs: fast
    runs-on: ubuntu-latest
    # The tests install Debian's packages and create network namespaces.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        stage: [concurrency, integration]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: git config --global --add safe.directory '*'
      - run: .ci/run ${{ matrix.stage }}
