# Runs .ci/run for each change, and .ci/run release for each tag and every night.
name: CI

on:
  push:
    branches: [main]
    tags: ["*"]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.head_ref || github.run_id }}
  cancel-in-progress: true

jobs:
  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: python:3.15-trixie
      # Tests create network namespaces and memory cgroups, and mount file systems.
      options: --privileged --init --cgroupns=host
    env:
      SELECTION: ${{ (github.ref_type == 'tag' || github.event_name == 'schedule') && 'release' || '' }}
    steps:
      - name: Install what the actions need
        run: |
          apt-get update -q && apt-get install -q -y --no-install-recommends ca-certificates git bzip2
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          # The test of a rolling upgrade runs the preceding release from the history.
          fetch-depth: 0
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/cache@v5
        with:
          # Compiled kernels and built clients. Each entry is keyed by its content, and none is a test's result.
          path: ~/.cache/phlareweb-tests
          key: tests-${{ github.sha }}
          restore-keys: tests-
      - run: .ci/run $SELECTION
