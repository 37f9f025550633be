name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      command:
        description: What to run in the container, instead of `.ci/run`
        type: string

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}-${{ inputs.command }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 75 # up to 50 for `.ci/run`, and a fresh runner downloads every server
    # `.ci/run` installs Debian's servers as root. `--init` reaps the processes that tests kill.
    container:
      image: debian:12
      options: --init --shm-size=1g
    env:
      LANG: C.UTF-8
    steps:
      - name: Install the tools that the checkout and the Makefile need
        run: |
          apt-get update -q
          apt-get install -y -q --no-install-recommends bzip2 ca-certificates curl git make procps
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the upgrade tests read earlier releases from the history
          persist-credentials: false
      - name: Let root use the runner's checkout
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Install micromamba
        run: |
          curl -fsSL https://micro.mamba.pm/api/micromamba/linux-64/latest -o /tmp/micromamba.tar.bz2
          tar -xjf /tmp/micromamba.tar.bz2 -C /usr/local bin/micromamba
      - run: sh -c "$COMMAND"
        env:
          COMMAND: ${{ inputs.command || '.ci/run' }}
