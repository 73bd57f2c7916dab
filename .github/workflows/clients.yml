# The newest releases of the clients of S3 and Nextcloud. They can break without a commit, so this runs each week, and apart from `ci`.
name: clients
on:
  push:
    paths: [src/gateway/s3/**, src/gateway/webdav/**, src/gateway/nextcloud/**, test/clients/**]
  schedule:
    - cron: '17 4 * * 1'
  workflow_dispatch:
permissions:
  contents: read
jobs:
  clients:
    # It has Python, Go, Java and Maven.
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 24
          cache: npm
      - uses: mamba-org/setup-micromamba@v2
      - run: npm ci
      - run: npm run test:clients
