# Builds the files of a release. A tag makes a draft of it, which the owner publishes.
# docs/how-to/install.md says which of them have run.
name: release
on:
  push:
    tags: ['v*']
  workflow_dispatch:
permissions:
  contents: read
defaults:
  run:
    shell: bash
jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { file: dps-node-linux-x64, runner: ubuntu-latest }
          - { file: dps-node-linux-arm64, runner: ubuntu-24.04-arm }
          - { file: dps-node-macos-arm64, runner: macos-latest }
          - { file: dps-node-windows-x64.exe, runner: windows-latest }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 24
      - name: The tag names the version
        if: ${{ github.ref_type == 'tag' }}
        run: test "$GITHUB_REF_NAME" = "v$(node -p 'require("./package.json").version')"
      - run: npm ci
      - run: npm run package
      - name: The executable stores a file, and reads it back
        env:
          FILE: ./${{ matrix.file }}
          DPS_PATH: ${{ runner.temp }}/data
        run: |
          "$FILE" init
          "$FILE" cat "$("$FILE" publish --store -Q README.md)" | cmp - README.md
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.file }}
          path: ${{ matrix.file }}
          if-no-files-found: error
      - uses: actions/upload-artifact@v4
        if: ${{ matrix.file == 'dps-node-linux-x64' }}
        with:
          name: package
          path: dps-node-*.tgz
          if-no-files-found: error

  draft:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: sha256sum dps-node-* | tee SHA256SUMS
      - if: ${{ github.ref_type == 'tag' }}
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes 'See CHANGELOG.md. These files include a decoder for HEVC, which is covered by patents in many countries.' dps-node-* SHA256SUMS
