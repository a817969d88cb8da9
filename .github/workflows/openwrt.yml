# Compiles the recipes with OpenWrt's SDK, for 64-bit ARM. The other checks of the recipes compile nothing.
name: openwrt

on:
  schedule:
    - cron: '31 1 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  sdk:
    uses: ./.github/workflows/debian.yml
    with:
      run: >-
        apt-get install -y -qq --no-install-recommends file gawk libncurses-dev rsync unzip zstd &&
        rustup target add aarch64-unknown-linux-musl &&
        openwrt/tests/build https://downloads.openwrt.org/releases/25.12.7/targets/mediatek/filogic
      minutes: 240
