# Shows that the simulators still find their deliberate bugs. This takes long, so it runs each week, and apart from `ci`.
name: bugs
on:
  schedule:
    - cron: '17 4 * * 2'
  workflow_dispatch:
permissions:
  contents: read
jobs:
  bugs:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 24
          cache: npm
      - run: npm ci
      - run: npm run test:bugs
