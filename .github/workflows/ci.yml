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

jobs:
  test:
    runs-on: ubuntu-22.04
    timeout-minutes: 120
    env:
      MAY_LACK: ipv6 releases cassandra chromium
    steps:
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2
      - uses: Swatinem/rust-cache@v2
      - run: make test
      # The long tests mount file systems and create network namespaces.
      - run: sudo --preserve-env env "PATH=$PATH" make test-long

  weekly:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-22.04
    strategy:
      fail-fast: false
      matrix:
        target: [deny, prove]
    steps:
      - uses: actions/checkout@v4
      - if: matrix.target == 'deny'
        run: cargo install --locked cargo-deny
      - run: sudo --preserve-env env "PATH=$PATH" make ${{ matrix.target }}
