# Runs each stage of .ci/run in a job of its own.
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
  plan:
    runs-on: ubuntu-24.04
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
      - id: list
        shell: bash
        run: .ci/run --list all | jq --raw-input --raw-output '"stages=\(split(" "))"' >>"$GITHUB_OUTPUT"

  stage:
    needs: plan
    name: ${{ matrix.stage }}
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.plan.outputs.stages) }}
        exclude:
          - stage: newcomer
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: python:3.15-trixie
      # Tests create network namespaces and memory cgroups, and mount file systems.
      options: --privileged --init --cgroupns=host
    steps:
      - name: Install what the actions need
        run: |
          apt-get update -q && apt-get install -q -y --no-install-recommends ca-certificates git bzip2
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          # The test of a rolling upgrade runs the preceding release from the history.
          fetch-depth: ${{ matrix.stage == 'integration' && '0' || '1' }}
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
      - uses: actions/setup-go@v6
        if: matrix.stage == 'external' || matrix.stage == 'clients'
        with:
          go-version: "1.27"
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        if: startsWith(matrix.stage, 'profiler') || matrix.stage == 'clients' || matrix.stage == 'deployment'
        with:
          init-shell: none
      - uses: actions/cache@v5
        with:
          # Compiled kernels and built clients. Each entry is keyed by its content.
          path: ~/.cache/phlareweb-tests
          key: ${{ matrix.stage }}-${{ github.sha }}
          restore-keys: ${{ matrix.stage }}-
      - run: .ci/run ${{ matrix.stage }}

  newcomer:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/setup-python@v6
      - run: make newcomer
