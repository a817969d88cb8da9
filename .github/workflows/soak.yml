# Sixteen nodes on lossy lines for a day, to see what grows. GitHub ends a job on its own runners after six hours, so the
# day needs a runner of yours, named by the variable SOAK_RUNNER. Without one the soak lasts five hours.
name: soak

on:
  schedule:
    - cron: '43 3 * * 6'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  soak:
    uses: ./.github/workflows/debian.yml
    with:
      run: .ci/release study --soak ${{ vars.SOAK_RUNNER && '24h' || '5h' }} --rate 0.1
      runner: ${{ vars.SOAK_RUNNER || 'ubuntu-24.04' }}
      minutes: ${{ vars.SOAK_RUNNER && 1500 || 355 }}
      upload: study.tar.gz
