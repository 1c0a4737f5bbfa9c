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
    strategy:
      fail-fast: false
      matrix: {python: ["3.11", "3.12", "3.13", "3.14", "3.15"]}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with: {python-version: "${{ matrix.python }}"}
      - run: scripts/test --quick
        env: {PYTHON: "python${{ matrix.python }}"}
  main:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        id: python
        with: {python-version-file: .python-version}
      - run: sudo CI=1 PYTHON="${{ steps.python.outputs.python-path }}" scripts/test
  merge:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix: {shard: [1, 2, 3]}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        id: python
        with: {python-version-file: .python-version}
      # Without CI, because Ubuntu has no packages of Chromium and Vagrant, whose tests are skipped.
      - run: sudo PYTHON="${{ steps.python.outputs.python-path }}" scripts/test --merge --shard ${{ matrix.shard }}/3
  site:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
      - run: scripts/site
      - uses: actions/upload-artifact@v4
        with: {name: site, path: build/site/html}
