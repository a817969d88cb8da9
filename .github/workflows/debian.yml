# One command as the scripts of .ci expect it: in Debian, as root, with the right to make namespaces.
name: debian

on:
  workflow_call:
    inputs:
      run: {type: string, required: true}
      minutes: {type: number, required: true}
      runner: {type: string, default: ubuntu-24.04}
      checks: {type: boolean, default: false, description: Provide what only the three tiers of checks need}
      download: {type: boolean, default: false, description: Put what earlier jobs uploaded into target/publish}
      upload: {type: string, default: '', description: A file or folder in target/publish for later jobs}
    secrets:
      RELEASE_KEYS: {required: false}

permissions:
  contents: read

jobs:
  run:
    runs-on: ${{ inputs.runner }}
    timeout-minutes: ${{ inputs.minutes }}
    container:
      # The budgets of cross/sizes are those of this compiler.
      image: rust:1.100.1-bookworm
      options: --privileged --init --shm-size 1g
      # podman's overlays cannot lie on the container's own.
      volumes: ['podman:/var/lib/containers']
    env:
      # A runner's disk is small.
      CARGO_INCREMENTAL: '0'
      CARGO_PROFILE_DEV_DEBUG: '0'
      WARREN_ADVISORIES: https://github.com/RustSec/advisory-db
    steps:
      - uses: actions/checkout@v5
        with:
          # tests/system/interop/older builds the previous release from its commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      # It brings kubo, the interpreters of Home Assistant and zigbee2mqtt, and the tools that Debian lacks.
      - if: inputs.checks
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-version: 2.9.0-0
          init-shell: none
      - name: Install tools
        run: |
          git config --global --add safe.directory "$PWD"
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends procps python3-venv
          WARREN_CI_STEP=tools .ci/run
      - if: inputs.download
        uses: actions/download-artifact@v7
        with:
          path: target/publish
          pattern: '*.tar*'
          merge-multiple: true
      - name: ${{ inputs.run }}
        run: bash -c "$COMMAND"
        env:
          COMMAND: ${{ inputs.run }}
          RELEASE_KEYS: ${{ secrets.RELEASE_KEYS }}
          RELEASE_URL: ${{ vars.RELEASE_URL }}
      - if: inputs.upload != ''
        uses: actions/upload-artifact@v6
        with:
          name: ${{ inputs.upload }}
          path: target/publish/${{ inputs.upload }}
          if-no-files-found: error
          retention-days: 7
