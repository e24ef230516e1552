# Runs the test gate on Debian 12, the system that the project is developed on, and on two others.
# Their hosted runners have not been tried, so their failures do not fail the workflow.
name: check
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        image: ["debian:12", "debian:13", "ubuntu:24.04"]
    continue-on-error: ${{ matrix.image != 'debian:12' }}
    container:
      image: ${{ matrix.image }}
      # The tests mount file systems and create network namespaces. --init reaps their orphans.
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make
      - uses: actions/checkout@v4
        with:
          # The lint compares with the first release.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
