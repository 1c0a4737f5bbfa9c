name: Nightly
on:
  schedule: [{cron: "17 1 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  all:
    # A Debian 12 machine whose runner is root, with Compose 2 and micromamba. Never give it pull requests.
    runs-on: [self-hosted, linux]
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix: {shard: [1, 2, 3]} # a single runner takes them in turn
    steps:
      - uses: actions/checkout@v5
      - run: scripts/test --all --shard ${{ matrix.shard }}/3
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
      - run: scripts/audit
