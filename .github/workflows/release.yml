name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write
  id-token: write # cosign signs with the identity of this workflow.

jobs:
  release:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26"
          check-latest: true
      - uses: sigstore/cosign-installer@v3
      - run: make release
      - run: cosign sign-blob --yes --bundle out/release/SHA256SUMS.bundle out/release/SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." out/release/*
        env:
          GH_TOKEN: ${{ github.token }}
