# Configuration of golangci-lint v2. The import rules are in gat/imports_test.go.
version: "2"
linters:
  default: none
  enable:
    - errcheck
    - govet
    - ineffassign
    - staticcheck
    - unused
    - errorlint
    - bodyclose
    - forbidigo
    - misspell
    - unconvert
    - usetesting
    - nolintlint
  settings:
    errcheck:
      exclude-functions:
        # The file may already have been removed.
        - os.Remove
        - os.RemoveAll
        - (*os.Root).Remove
        # These print messages, and their failure cannot be reported anywhere.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    staticcheck:
      # The QF checks are refactorings that an editor offers, not defects.
      checks: [all, -QF*, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022]
    forbidigo:
      forbid:
        - pattern: ^time\.Sleep$
          msg: wait for a condition, with a timeout
    nolintlint:
      require-specific: true
      require-explanation: true
  exclusions:
    rules:
      # Code that writes a file checks Close, or syncs the file first, unless the file is a
      # log, a lock or a cache. Everywhere else Close only releases a resource. Setting a
      # deadline fails only on a closed connection, whose next read or write fails too.
      - linters: [errcheck]
        text: '\.(Close|Set(Read|Write)?Deadline)` is not checked'
      # Tests and their fake peers ignore errors that their assertions would reveal.
      - linters: [errcheck]
        path: _test\.go$
      # A reader signals a clean end with io.EOF itself. An error that wraps io.EOF is a failure.
      - linters: [errorlint]
        source: '[!=]= io\.EOF\b'
        text: comparing with
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
formatters:
  enable: [gofmt]
