name: ci
on:
  push:
  pull_request:
permissions:
  contents: read
jobs:
  plan:
    runs-on: ubuntu-latest
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        run: echo "parts=[\"fixed\",$(seq -s , "$(node scripts/test-plan.mjs count)")]" >>"$GITHUB_OUTPUT"

  # The fixed part and all shards, in parallel. The machine's own Node.js is the oldest one that is supported.
  part:
    name: .ci/run ${{ matrix.part }}
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.plan.outputs.parts) }}
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with:
          # A test of the format builds an older commit.
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 20
          cache: npm
      # As root, so that the tests can mount small disks and make network namespaces.
      - run: sudo --preserve-env=PATH,CI .ci/run ${{ matrix.part }}

  # What a new user does, on each platform. docs/internals/hacking.md says which of these jobs have run.
  quick:
    name: npm test (${{ matrix.platform }})
    strategy:
      fail-fast: false
      matrix:
        include:
          - { platform: Linux x64, runner: ubuntu-latest }
          - { platform: Linux arm64, runner: ubuntu-24.04-arm }
          - { platform: macOS arm64, runner: macos-latest }
          - { platform: Windows x64, runner: windows-latest }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 24
          cache: npm
      - run: npm ci
      - run: npm test
      - run: npm run test:slow
        if: ${{ !cancelled() }}
      - run: node scripts/try-package.mjs
        if: ${{ !cancelled() }}
