name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the compatibility and upgrade tests build the latest release
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - uses: actions/cache@v6
        with:
          path: ~/.cache/holdfast
          key: tools-${{ hashFiles('tools/*/*/go.sum', 'tools/make/tools.mk', 'tests/internal/framework/release.txt') }}
      - run: sudo apt-get update -qq # the runner's package index can name versions that are gone
      # The full-disk tests mount file systems, which needs root. The runner has Docker, Compose and dpkg-deb.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
      - name: Let the runner save the caches
        run: sudo chown -R "$USER" ~/.cache ~/go

  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - run: make test

  # Runs on Debian, because Ubuntu has Chromium only as a snap.
  console:
    runs-on: ubuntu-24.04
    container: golang:1.27-bookworm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: apt-get update -qq && apt-get install -y -qq --no-install-recommends chromium fonts-dejavu-core node-typescript
        env: {DEBIAN_FRONTEND: noninteractive}
      - run: make test-console

  # Builds the images in containers, as users do, and also checks traces in Jaeger.
  compose:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - name: Start the system as the manual says
        run: |
          chmod -R o-rwx . # as in a clone under umask 027
          docker compose up --build --detach --wait
          curl --fail --retry 10 --retry-all-errors http://127.0.0.1:2379/health
          docker compose down --volumes
      # One test drops the packets of a container, which needs root.
      - run: umask 027 && sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" make test-compose BASE_IMAGES=official
      - name: Let the runner save the caches
        run: sudo chown -R "$USER" ~/.cache ~/go
