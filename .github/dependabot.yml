version: 2
updates:
  - package-ecosystem: gomod
    directory: /
    schedule:
      interval: weekly
    # docs/dev/dependencies.md explains why these modules are held back.
    ignore:
      - dependency-name: github.com/hashicorp/go-metrics
        update-types: ["version-update:semver-minor"]
      - dependency-name: github.com/hashicorp/memberlist
        update-types: ["version-update:semver-minor"]
      - dependency-name: github.com/hashicorp/raft
        update-types: ["version-update:semver-minor"]
      - dependency-name: github.com/stmcginnis/gofish
        update-types: ["version-update:semver-minor"]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
