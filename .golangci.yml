version: "2"

run:
  allow-parallel-runners: true
  # Lint test files too.
  tests: true
  # With the tags of the tests, the linters reuse their compiled packages.
  build-tags: [browser, ceph, dockerfile, systemd, simulation, invariants]

linters:
  default: none
  enable:
    - bodyclose
    - contextcheck
    - errcheck
    - errorlint
    - exhaustive
    - forbidigo
    - gocritic
    - godot
    - gosec
    - govet
    - ineffassign
    - misspell
    - modernize
    - nilerr
    - noctx
    - nolintlint
    - revive
    - spancheck
    - staticcheck
    - testifylint
    - thelper
    - unconvert
    - unparam
    - unused
    - usestdlibvars
    - usetesting

  settings:
    errcheck:
      exclude-functions:
        # The caller could not recover anything after these errors.
        - (*os.File).Close
        - (io.Closer).Close
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    exhaustive:
      default-signifies-exhaustive: true
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.(Now|Sleep|Since|Until|After|AfterFunc|Tick|NewTimer|NewTicker)$
          pkg: ^time$
          msg: a pure core has no clock; time comes in as an argument
    gocritic:
      disabled-checks:
        # An if-else chain often reads better than a switch, and main functions call os.Exit despite
        # deferred calls.
        - ifElseChain
        - exitAfterDefer
    gosec:
      excludes:
        # Duplicates errcheck, which has finer exclusions.
        - G104
        # Integer conversions: revisions and IDs are int64 in etcd's API and unsigned elsewhere.
        - G115
        # Randomness that is not security-sensitive: jitter and test seeds.
        - G404
        # Files and programs named by the operator's flags.
        - G204
        - G304
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: dot-imports
        - name: error-naming
        - name: error-return
        - name: error-strings
        - name: exported
        - name: increment-decrement
        - name: indent-error-flow
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: superfluous-else
        - name: time-naming
        - name: unexported-return
        - name: unreachable-code
        - name: var-declaration
    thelper:
      # Table cases and conformance tests take a *testing.T but are not helpers.
      test: {begin: false}
      benchmark: {begin: false}
      tb: {begin: false}
    usetesting:
      # t.TempDir includes the test's name, which can make the path too long for a Unix socket.
      os-mkdir-temp: false
    staticcheck:
      checks: ["all", "-ST1000", "-ST1003", "-ST1016", "-QF1008"]

  exclusions:
    generated: lax
    rules:
      # Clocks are forbidden only in the pure cores.
      - linters: [forbidigo]
        path-except: (consensus-node/internal/(state|raft/outlier|raft/successor|api/liveness)|watch-hub/internal/(window|match|hub|egress)|lease-service/internal/(assignment|expiry|decider|sequencer)|proxy/internal/wire|services/cluster/routing)/.*\.go$|proxy/internal/watch/[^/]*\.go$
      # Tests of a core may measure their own duration.
      - linters: [forbidigo]
        path: _test\.go$
      # S2 is part of the stored data and of the messages between members, so its successor cannot replace it.
      - linters: [staticcheck]
        text: "SA1019: .*S2 is superseded"
      # Tests may run programs, write world-readable files and ignore cleanup errors.
      - linters: [gosec, errcheck, noctx, unparam, spancheck]
        path: (_test\.go$|^tests/)

formatters:
  enable:
    - gci
    - gofumpt
  settings:
    gci:
      sections:
        - standard
        - default
        - prefix(github.com/holdfastdb/holdfast)
    gofumpt:
      module-path: github.com/holdfastdb/holdfast
      extra-rules: false
  exclusions:
    generated: lax

issues:
  uniq-by-line: false
  max-issues-per-linter: 0
  max-same-issues: 0
