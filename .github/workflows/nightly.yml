# Each step of .ci/nightly is a job: a runner has six hours and a small disk. A skip fails its job as it fails a
# release, since a green job would hide it.
name: nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  gate:
    uses: ./.github/workflows/debian.yml
    with: {run: .ci/release gate, minutes: 120, checks: true}

  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: .ci/nightly --list | jq -Rr '"names=\(split(" "))"' >>"$GITHUB_OUTPUT"

  step:
    needs: list
    strategy:
      fail-fast: false
      max-parallel: 8
      matrix:
        name: ${{ fromJSON(needs.list.outputs.names) }}
    uses: ./.github/workflows/debian.yml
    with:
      run: .ci/release nightly ${{ matrix.name }}
      minutes: 240
      checks: true
