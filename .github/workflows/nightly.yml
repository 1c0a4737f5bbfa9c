name: Nightly
on:
  schedule: [{cron: "17 1 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  suite:
    # A Debian 12 machine whose runner is root, with micromamba. Never give it pull requests.
    runs-on: [self-hosted, linux]
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix: # a single runner takes them in turn
        suite:
          [release, searches, machines, simulations, gallery, failover, faults, deployments, networks, volumes,
           executors, operations, guides, peers, alone]
    steps:
      - uses: actions/checkout@v5
      - run: scripts/test --suite ${{ matrix.suite }}
      - uses: actions/upload-artifact@v4
        if: always()
        with: {name: "${{ matrix.suite }}", path: build/test-results}
  clients:
    runs-on: [self-hosted, linux]
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - run: scripts/test --clients
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
      - run: scripts/audit
