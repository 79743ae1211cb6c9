# This workflow has not run on GitHub yet. `make test-chart` checks it with actionlint, and compares
# its jobs with the steps of .ci/run and the parts of scripts/test-long.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:
  workflow_call: # release.yml tests a tag before it publishes it.

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  step:
    name: ${{ matrix.step }}
    strategy:
      fail-fast: false
      matrix:
        step: [test, lint, release, asan, tsan, simulators, chart, image]
    uses: ./.github/workflows/run.yml
    with:
      name: step-${{ matrix.step }}
      command: .ci/run ${{ matrix.step }}
      container: ${{ matrix.step != 'image' && 'debian:12' || '' }}

  # The step "test" above covers Debian 12 as root.
  platform:
    name: make test (${{ matrix.name }})
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: debian-13, runner: ubuntu-24.04, container: "debian:13"}
          - {name: debian-13-arm64, runner: ubuntu-24.04-arm, container: "debian:13"}
    uses: ./.github/workflows/run.yml
    with:
      name: ${{ matrix.name }}
      command: make test
      runner: ${{ matrix.runner }}
      container: ${{ matrix.container }}

  without-root:
    name: make test (without root)
    uses: ./.github/workflows/run.yml
    with:
      name: without-root
      container: debian:13
      command: |
        scripts/setup test
        useradd --create-home tester
        chown -R tester .
        runuser -u tester -- make test

  # This job only builds, because the unit tests need Criterion, which scripts/setup gets from apt.
  fedora:
    name: build (fedora)
    runs-on: ubuntu-24.04
    container: fedora:latest
    timeout-minutes: 30
    steps:
      - run: >-
          dnf install -y git gcc cmake ninja-build pkgconf-pkg-config libuv-devel inih-devel
          lz4-devel xxhash-devel jemalloc-devel c-ares-devel openssl-devel hiredis-devel
          compat-lua-devel lmdb-devel libcurl-devel jansson-devel libpq-devel
      - uses: actions/checkout@v5
      - run: cmake -B build -G Ninja && cmake --build build && build/loomcache --version

  long:
    name: make test-long (${{ matrix.part }})
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        part: [scenarios, time-limits, sweeps, timing, tsan-unit, tsan-e2e-1, tsan-e2e-2, asan,
               simulator-1, simulator-2, other-simulators, mutations, randomized, randomized-tsan,
               randomized-mutations, arm64, fuzzers, docker, release, readme, soak]
    uses: ./.github/workflows/run.yml
    with:
      name: long-${{ matrix.part }}
      command: make test-long PART=${{ matrix.part }}
      container: >-
        ${{ !contains(fromJSON('["docker", "release", "readme"]'), matrix.part) && 'debian:12' || '' }}
