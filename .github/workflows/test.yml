# `make test` on Debian 13, as an ordinary user. Tests that need root, namespaces or
# further packages skip themselves; .ci/run runs those, too, on a machine of your own.
# For a tag it then builds the files of a release, and keeps them with the run. It publishes nothing.
name: test

on:
  push:
    branches: [main]
    tags: ['v*']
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
      image: python:3.15-slim-trixie
      # Without an init, killed processes stay zombies and count as alive.
      options: --init
    steps:
      - name: Install packages
        env:
          DEBIAN_FRONTEND: noninteractive
        run: |
          apt-get -qq update
          apt-get -qq install -y --no-install-recommends \
            ca-certificates git make procps iproute2 curl e2fsprogs \
            xz-utils resource-agents redis-server
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          fetch-depth: 0 # tests/released reads the models of the released commits
      - name: make test
        run: |
          useradd --create-home tester
          chown -R tester: .
          runuser -u tester -- make test
          runuser -u tester -- .venv/bin/pytest tests/released

  files:
    if: github.ref_type == 'tag'
    needs: test
    runs-on: ubuntu-latest
    timeout-minutes: 30
    container: python:3.15-slim-trixie
    steps:
      - name: Install packages
        env:
          DEBIAN_FRONTEND: noninteractive
        run: |
          apt-get -qq update
          apt-get -qq install -y --no-install-recommends \
            bzip2 ca-certificates curl git make lintian rpm rpmlint
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Build the wheel, the archives, the packages and the manual
        run: |
          useradd --create-home builder
          chown -R builder: .
          TAG=$GITHUB_REF_NAME runuser -u builder -- make tag-check wheel packages manual
      - uses: actions/upload-artifact@v4
        with:
          name: files
          path: dist
          if-no-files-found: error

  image:
    if: github.ref_type == 'tag'
    needs: test
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: TAG=$GITHUB_REF_NAME make tag-check image
      - uses: actions/upload-artifact@v4
        with:
          name: image
          path: dist
          if-no-files-found: error
