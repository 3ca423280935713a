name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '0 2 * * 0'
  workflow_dispatch:

permissions:
  contents: read

# The jobs run on Debian 12, whose packages `make` installs. They are privileged, because the long
# tests mount file systems and create network namespaces.
jobs:
  test:
    runs-on: ubuntu-latest
    container:
      image: rust:1.95-bookworm
      options: --privileged --init --cgroupns host --volume /var/lib/docker
    timeout-minutes: 120
    env:
      MAY_LACK: ipv6 releases cassandra
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/prepare
      - uses: mamba-org/setup-micromamba@v2
      - uses: Swatinem/rust-cache@v2
      - run: make ci

  weekly:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    container:
      image: rust:1.95-bookworm
      options: --privileged --init --cgroupns host --volume /var/lib/docker
    strategy:
      fail-fast: false
      matrix:
        target: [deny, prove, release-check]
    env:
      MAY_LACK: ipv6 releases cassandra
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/prepare
      - uses: mamba-org/setup-micromamba@v2
      - if: matrix.target == 'deny'
        run: cargo install --locked cargo-deny
      - run: make ${{ matrix.target }}
