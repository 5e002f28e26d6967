# `make test` on Debian 12, as an ordinary user. Tests that need root, namespaces or further
# packages skip themselves; .ci/run runs those, too, on a machine of your own.
name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    container:
      image: debian:12
      # Without an init, killed processes stay zombies and count as alive.
      options: --init
    steps:
      # With CI set, the tests of the lease model and of the Node client fail rather than skip
      # when spin, gcc or npm is missing.
      - name: Install packages
        env:
          DEBIAN_FRONTEND: noninteractive
        run: |
          apt-get -qq update
          apt-get -qq install -y --no-install-recommends \
            ca-certificates git make python3 python3-venv procps iproute2 curl e2fsprogs \
            spin gcc libc6-dev nodejs npm resource-agents redis-server
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: make test
        run: |
          useradd --create-home tester
          chown -R tester: .
          runuser -u tester -- make test
