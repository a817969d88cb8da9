# The steps of .ci/release. Jobs that compile get neither the keys nor the right to write.
name: release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

# Two runs for one tag could each create a draft.
concurrency: release-${{ github.ref }}

jobs:
  notes:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/release notes "$GITHUB_REF_NAME"

  checks:
    needs: notes
    uses: ./.github/workflows/debian.yml
    with: {run: .ci/release run, minutes: 90, checks: true}

  gate:
    needs: notes
    uses: ./.github/workflows/debian.yml
    with: {run: .ci/release gate, minutes: 120, checks: true}

  binaries:
    needs: notes
    uses: ./.github/workflows/debian.yml
    with: {run: .ci/release binaries, minutes: 300, upload: binaries.tar}

  study:
    needs: notes
    uses: ./.github/workflows/debian.yml
    with: {run: .ci/release study, minutes: 120, upload: study.tar.gz}

  assets:
    needs: [checks, gate, binaries, study]
    uses: ./.github/workflows/debian.yml
    with: {run: .ci/release assets, minutes: 90, download: true, upload: assets}
    secrets:
      RELEASE_KEYS: ${{ secrets.RELEASE_KEYS }}

  publish:
    needs: assets
    runs-on: ubuntu-24.04
    # The delays between retries alone can add up to 15 minutes.
    timeout-minutes: 75
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: assets
          path: target/publish/assets
      - run: .ci/release publish "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
