version: "2"

run:
  build-tags: [integration]

linters:
  default: none
  enable: [errorlint, govet, ineffassign, misspell, revive, staticcheck, unused]
  settings:
    errorlint:
      # Formatting an error with %v is a deliberate way to keep it out of the error chain.
      errorf: false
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

formatters:
  enable: [gofumpt]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
