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
    - depguard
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
    depguard:
      # Import rules between the modules. A file pattern that begins with "!" is excluded.
      rules:
        proto:
          list-mode: lax
          files: ["${config-path}/proto/**"]
          deny:
            - pkg: github.com/holdfastdb/holdfast/services
              desc: contracts carry no logic and know no code of ours
            - pkg: github.com/holdfastdb/holdfast/internal
              desc: the private module imports proto, never the reverse
            - pkg: github.com/holdfastdb/holdfast/proxy
              desc: contracts know no service
            - pkg: github.com/holdfastdb/holdfast/consensus-node
              desc: contracts know no service
            - pkg: github.com/holdfastdb/holdfast/watch-hub
              desc: contracts know no service
            - pkg: github.com/holdfastdb/holdfast/lease-service
              desc: contracts know no service
            - pkg: github.com/holdfastdb/holdfast/deploy
              desc: contracts know no way to run them
            - pkg: github.com/holdfastdb/holdfast/tests
              desc: no package imports the test suites
        services:
          list-mode: lax
          files: ["${config-path}/services/**"]
          deny:
            - pkg: github.com/holdfastdb/holdfast/internal
              desc: the private module imports services, never the reverse
            - pkg: github.com/holdfastdb/holdfast/proxy
              desc: what every service is made of knows no service
            - pkg: github.com/holdfastdb/holdfast/consensus-node
              desc: what every service is made of knows no service
            - pkg: github.com/holdfastdb/holdfast/watch-hub
              desc: what every service is made of knows no service
            - pkg: github.com/holdfastdb/holdfast/lease-service
              desc: what every service is made of knows no service
            - pkg: github.com/holdfastdb/holdfast/deploy
              desc: what every service is made of knows no way to run it
            - pkg: github.com/holdfastdb/holdfast/tests
              desc: no package imports the test suites
        internal:
          list-mode: lax
          files: ["${config-path}/internal/**"]
          deny:
            - pkg: github.com/holdfastdb/holdfast/proxy
              desc: the services share the private module, so it depends on none of them
            - pkg: github.com/holdfastdb/holdfast/consensus-node
              desc: the services share the private module, so it depends on none of them
            - pkg: github.com/holdfastdb/holdfast/watch-hub
              desc: the services share the private module, so it depends on none of them
            - pkg: github.com/holdfastdb/holdfast/lease-service
              desc: the services share the private module, so it depends on none of them
            - pkg: github.com/holdfastdb/holdfast/deploy
              desc: deploy imports the private module, never the reverse
            - pkg: github.com/holdfastdb/holdfast/tests
              desc: no package imports the test suites
        proxy:
          list-mode: lax
          files: ["${config-path}/proxy/**"]
          deny:
            - pkg: github.com/holdfastdb/holdfast/consensus-node
              desc: services meet in proto, not in each other's code
            - pkg: github.com/holdfastdb/holdfast/watch-hub
              desc: services meet in proto, not in each other's code
            - pkg: github.com/holdfastdb/holdfast/lease-service
              desc: services meet in proto, not in each other's code
            - pkg: github.com/holdfastdb/holdfast/deploy
              desc: a service knows no way to run it
            - pkg: github.com/holdfastdb/holdfast/tests
              desc: no package imports the test suites
        consensus-node:
          list-mode: lax
          files: ["${config-path}/consensus-node/**"]
          deny:
            - pkg: github.com/holdfastdb/holdfast/proxy
              desc: services meet in proto, not in each other's code
            - pkg: github.com/holdfastdb/holdfast/watch-hub
              desc: services meet in proto, not in each other's code
            - pkg: github.com/holdfastdb/holdfast/lease-service
              desc: services meet in proto, not in each other's code
            - pkg: github.com/holdfastdb/holdfast/deploy
              desc: a service knows no way to run it
            - pkg: github.com/holdfastdb/holdfast/tests
              desc: no package imports the test suites
        watch-hub:
          list-mode: lax
          files: ["${config-path}/watch-hub/**"]
          deny:
            - pkg: github.com/holdfastdb/holdfast/proxy
              desc: services meet in proto, not in each other's code
            - pkg: github.com/holdfastdb/holdfast/consensus-node
              desc: services meet in proto, not in each other's code
            - pkg: github.com/holdfastdb/holdfast/lease-service
              desc: services meet in proto, not in each other's code
            - pkg: github.com/holdfastdb/holdfast/deploy
              desc: a service knows no way to run it
            - pkg: github.com/holdfastdb/holdfast/tests
              desc: no package imports the test suites
        lease-service:
          list-mode: lax
          files: ["${config-path}/lease-service/**"]
          deny:
            - pkg: github.com/holdfastdb/holdfast/proxy
              desc: services meet in proto, not in each other's code
            - pkg: github.com/holdfastdb/holdfast/consensus-node
              desc: services meet in proto, not in each other's code
            - pkg: github.com/holdfastdb/holdfast/watch-hub
              desc: services meet in proto, not in each other's code
            - pkg: github.com/holdfastdb/holdfast/deploy
              desc: a service knows no way to run it
            - pkg: github.com/holdfastdb/holdfast/tests
              desc: no package imports the test suites
        cli:
          list-mode: lax
          files: ["${config-path}/cli/**"]
          deny:
            - pkg: github.com/holdfastdb/holdfast/consensus-node
              desc: the commands work on a cluster through its API
            - pkg: github.com/holdfastdb/holdfast/proxy
              desc: the commands work on a cluster through its API
            - pkg: github.com/holdfastdb/holdfast/deploy
              desc: deploy imports the commands, never the reverse
            - pkg: github.com/holdfastdb/holdfast/tests
              desc: no package imports the test suites
        bus:
          list-mode: lax
          files: ["**/*.go", "!${config-path}/services/bus/**", "!${config-path}/deploy/embed/example_*", "!${config-path}/tests/**"]
          deny:
            - pkg: github.com/nats-io/nats.go
              desc: the bus is services/bus, so that its settings that lie are off in one place
        bus-server:
          list-mode: lax
          files: ["**/*.go", "!${config-path}/deploy/**", "!${config-path}/tests/**"]
          deny:
            - pkg: github.com/nats-io/nats-server
              desc: only deploy embeds a server
        telemetry:
          list-mode: lax
          files: ["**/*.go", "!${config-path}/services/observe/telemetry/**", "!${config-path}/tests/**"]
          deny:
            - pkg: go.opentelemetry.io/otel/sdk
              desc: the SDK is set up in services/observe/telemetry; others use the API
            - pkg: go.opentelemetry.io/otel/exporters
              desc: the SDK is set up in services/observe/telemetry; others use the API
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
        path-except: (consensus-node/internal/(state|raft/outlier|raft/successor|api/liveness)|watch-hub/internal/(window|match|hub|egress)|lease-service/internal/(assignment|expiry|decider|sequencer)|proxy/internal/(nodes/routing|wire))/.*\.go$|proxy/internal/watch/[^/]*\.go$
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
