name: Test
on:
  pull_request:
  push: {branches: [main]}
permissions: {contents: read}
concurrency: {group: "test-${{ github.ref }}", cancel-in-progress: true}
# The runner's Python is older, so scripts/setup installs the Python 3.15 that nodes run.
jobs:
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - run: scripts/test --quick
  main:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - run: sudo CI=1 scripts/test
  merge:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix: {shard: [1, 2, 3]}
    steps:
      - uses: actions/checkout@v5
      # Without CI, because Ubuntu has no packages of Chromium and Vagrant, whose tests are skipped.
      - run: sudo scripts/test --merge --shard ${{ matrix.shard }}/3
  site:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
      - run: scripts/site
      - uses: actions/upload-artifact@v4
        with: {name: site, path: build/site/html}
