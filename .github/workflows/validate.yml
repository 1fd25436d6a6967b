# All slow tests at full size, new random cases, and all mutants. The log names the seed that repeats a failure.
name: Validate
on:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  validate:
    runs-on: ubuntu-latest
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        target: [validate FRESH_MINUTES=120, mutants]
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # a test checks out the last release
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - name: Allow the user namespaces that the tests of emulate need
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: sudo --preserve-env=PATH .ci/install-programs
      - run: make ${{ matrix.target }}
