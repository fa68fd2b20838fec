name: full run

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    # The tests need root on Debian, with namespaces, mounts and cgroups.
    container:
      image: debian:12
      options: --privileged --init --volume /tmp
    steps:
      - run: apt-get update -qq && apt-get install -y -qq bzip2 ca-certificates gcc git python3-dev
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tier unpacks earlier releases
      - uses: mamba-org/setup-micromamba@v2
        with:
          # The rootless tests cannot reach root's home.
          micromamba-binary-path: /usr/local/bin/micromamba
      - run: git config --system safe.directory "$PWD" && .ci/run full
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: reports
          path: build/reports
