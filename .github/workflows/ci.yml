# Untried: this workflow has not run on a forge yet.
name: CI
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      # `npm test` runs on this Node.js. The rest of .ci/run fetches Node.js 24.
      image: node:20-bookworm
      # The tests make network namespaces, keep servers in /dev/shm, and need a PID 1 that reaps killed processes.
      options: --privileged --init --shm-size=8g
    steps:
      - uses: actions/checkout@v4
        with:
          # The tests build past releases from their commits.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
      # The runner's user owns the clone, and the container runs as root.
      - run: git config --system safe.directory "$PWD"
      - run: .ci/run
