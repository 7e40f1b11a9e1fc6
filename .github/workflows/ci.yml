# Runs .ci/run for every pull request, and for every push to main. Other workflows call it, too.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      long:
        description: A part of `tests/run.sh --long`, to run instead of the usual tests
        type: string
        default: ""

permissions:
  contents: read

concurrency:
  group: test-${{ github.workflow }}-${{ github.ref }}-${{ inputs.long }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-26.04
    timeout-minutes: ${{ inputs.long && 350 || 90 }}
    container:
      image: debian:12
      # The tests create network namespaces, mount file systems and start a Docker engine.
      options: --privileged --init --cgroupns private
    steps:
      # In cgroup v2, a group that has processes passes no controller on to the containers of the tests.
      # Docker starts the later steps in the new group of process 1.
      - name: Move the processes of this container out of its top cgroup
        shell: bash
        run: |
          cd /sys/fs/cgroup
          mkdir job
          mapfile -t processes <cgroup.procs
          for process in "${processes[@]}"; do echo "$process" >job/cgroup.procs; done
          read -r -a controllers <cgroup.controllers
          echo "${controllers[@]/#/+}" >cgroup.subtree_control
      - name: Install git, which the linters need to list the files
        run: |
          apt-get update -q
          apt-get install -q -y --no-install-recommends ca-certificates git
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Install micromamba, without which the comparisons with Redis are skipped
        uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run ${PART:+--long "$PART"}
        env:
          PART: ${{ inputs.long }}
          # Not the runner's engine, whose published ports this container cannot reach: the tests start their own.
          DOCKER_HOST: unix:///run/simple-kv-tests/docker.sock
      - name: Keep the logs of a failed run
        if: failure() || cancelled()
        uses: actions/upload-artifact@v7
        with:
          name: logs-${{ inputs.long || 'full' }}
          path: build-test/logs
