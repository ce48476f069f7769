version: "2"

run:
  build-tags: [integration, vmclients]

linters:
  default: none
  enable: [errorlint, gocognit, govet, ineffassign, misspell, revive, staticcheck, unused]
  settings:
    errorlint:
      # Formatting an error with %v is a deliberate way to keep it out of the error chain.
      errorf: false
    gocognit:
      # test/arch/style_test.go limits line length, conditions and assignments.
      min-complexity: 41
    misspell:
      # Tests use this word as a mistyped key.
      ignore-rules: [adress]
    revive:
      rules:
        - name: error-naming
        - name: errorf
        - name: increment-decrement
        - name: indent-error-flow
        - name: package-comments
        - name: range
        - name: unreachable-code
    staticcheck:
      # SA5011 does not know that testing.TB.Fatal never returns.
      checks: [all, -QF*, -SA5011, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -ST1023]
  exclusions:
    rules:
      # A scenario test is easier to read as one sequence of steps.
      - {path: _test\.go, linters: [gocognit]}

formatters:
  enable: [gofumpt]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
