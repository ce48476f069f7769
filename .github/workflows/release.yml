name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-latest
    environment: release # This environment holds the secret RELEASE_KEY.
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27"
          check-latest: true
      - run: |
          sudo apt-get update
          sudo apt-get install -y debian-archive-keyring dosfstools mtools e2fsprogs zstd qemu-utils jq
      # If the secret is missing, the key file is invalid and the build fails.
      - run: (umask 077 && printenv RELEASE_KEY >"$RUNNER_TEMP/release.key")
        env:
          RELEASE_KEY: ${{ secrets.RELEASE_KEY }}
      - run: make release KEY="$RUNNER_TEMP/release.key"
      - if: always()
        run: rm -f "$RUNNER_TEMP/release.key"
      - run: >-
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag
          --notes "See docs/reference/release-notes.md and CHANGELOG.md." out/release/*
        env:
          GH_TOKEN: ${{ github.token }}
