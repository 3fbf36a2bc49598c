name: Soak

on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container: # see ci.yml
      image: debian:12
      options: --privileged --init
      volumes: [/tmp]
    steps:
      - run: apt-get update && apt-get install --yes ca-certificates git python3-pip
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2 # .ci/run installs MinIO with it
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run # also installs the programs that the long tests need
      - run: make soak
        if: ${{ !cancelled() }}

  containers:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - name: Install the container and Kubernetes tools
        run: |
          sudo apt-get update
          sudo apt-get install --yes buildah debian-archive-keyring debootstrap dnsmasq-base haproxy iproute2 iptables
          "$CONDA/bin/conda" create --yes --prefix "$RUNNER_TEMP/tools" --override-channels --channel conda-forge \
            docker-compose etcd kubernetes-client kubernetes-helm kubernetes-server
      - run: make setup
      - run: sudo env "PATH=$RUNNER_TEMP/tools/bin:$PATH" make containers
