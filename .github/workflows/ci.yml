name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests compare DSDB with programs from Debian 12. Test hosts need namespaces and mounts.
    container:
      image: debian:12
      options: --privileged --init
      volumes: [/tmp]
    steps:
      - run: apt-get update && apt-get install --yes ca-certificates git python3-pip
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests run earlier releases
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2 # .ci/run installs MinIO with it
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run
