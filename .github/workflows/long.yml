name: Long tests

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  new-seeds:
    strategy:
      fail-fast: false
      matrix:
        target: [test-long, test-sim, test-majority]
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the upgrade tests build the latest release
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - run: sudo apt-get update -qq
      - run: sudo --preserve-env env "PATH=$PATH" make ${{ matrix.target }}

  all-tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the upgrade tests build the latest release
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - run: sudo apt-get update -qq
      - run: sudo --preserve-env env "PATH=$PATH" TESTS_FULL=1 make --keep-going compat-check cross-check test-all

  kubernetes:
    strategy:
      fail-fast: false
      matrix:
        target: [test-kubernetes, test-chart, test-kubeadm, test-conformance, test-drop-in, test-upstream]
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the upgrade tests build the latest release
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - uses: actions/cache@v6
        with:
          path: ~/.cache/holdfast
          key: ${{ matrix.target }}-${{ hashFiles('tools/*/*/go.sum', 'tools/make/tools.mk') }}
      - run: sudo apt-get update -qq && sudo apt-get install -y -qq containernetworking-plugins
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" make ${{ matrix.target }}
      - run: sudo chown -R "$USER" ~/.cache/holdfast # for the cache action

  containers:
    strategy:
      fail-fast: false
      matrix:
        target: [test-compose, test-balancers, test-compose-update, test-dockerfile, test-s3, test-systemd]
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    env:
      HOLDFAST_SEED: ${{ github.run_id }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the update starts from the latest released commit
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - run: sudo apt-get update -qq && sudo apt-get install -y -qq debootstrap debian-archive-keyring
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" make ${{ matrix.target }}

  # Runs on Debian, whose Patroni, etcd, Spin and qemu-user these targets are tested with.
  debian:
    strategy:
      fail-fast: false
      matrix:
        target: [test-patroni, test-old-etcd, test-arm64, compose-check, test-model]
    runs-on: ubuntu-24.04
    container:
      image: golang:1.27-bookworm
      options: --init # reaps the PostgreSQL processes that the test kills
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD" # the checkout belongs to the runner's user
      - run: apt-get update -qq
      - run: apt-get install -y -qq --no-install-recommends patroni python3-etcd postgresql
        if: matrix.target == 'test-patroni'
        env: {DEBIAN_FRONTEND: noninteractive}
      - run: apt-get install -y -qq --no-install-recommends etcd-server
        if: matrix.target == 'test-old-etcd'
        env: {DEBIAN_FRONTEND: noninteractive}
      - run: apt-get install -y -qq --no-install-recommends docker-compose # 1.29
        if: matrix.target == 'compose-check'
        env: {DEBIAN_FRONTEND: noninteractive}
      - run: apt-get install -y -qq --no-install-recommends spin
        if: matrix.target == 'test-model'
        env: {DEBIAN_FRONTEND: noninteractive}
      - run: make ${{ matrix.target }}

  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache-dependency-path: "**/go.sum"
      # This module links all four services.
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 -C deploy ./...
