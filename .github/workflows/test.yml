name: Test
on:
  pull_request:
  push: {branches: [main]}
permissions: {contents: read}
concurrency: {group: "test-${{ github.ref }}", cancel-in-progress: true}
jobs:
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - run: scripts/test --quick
  merge:
    needs: quick
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - run: sudo scripts/test
  site:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
      - run: scripts/site
      - uses: actions/upload-artifact@v4
        with: {name: site, path: build/site/html}
