name: Release
on:
  push: {tags: ["v*"]}
permissions: {contents: write}
jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: scripts/audit
      - run: scripts/release --publish
        env:
          GH_TOKEN: ${{ github.token }}
