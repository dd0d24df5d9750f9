# Hosted continuous integration. `.ci/run` has all steps, so that any machine can run them.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    # Some tests need etcdctl 3.4, which later releases of Ubuntu do not have.
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0

      # It reads `.python-version`.
      - uses: actions/setup-python@v7

      # `.ci/run` installs kube-apiserver with it.
      - uses: mamba-org/setup-micromamba@v3

      - uses: actions/cache@v6
        with:
          path: |
            ~/.cache/metastore
            ~/.cargo/registry
          key: ci-${{ hashFiles('Cargo.*', 'rust-toolchain.toml', 'compat/**', 'scripts/**') }}
          restore-keys: ci-

      # Some tests mount file systems and create namespaces, which needs root.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" .ci/run
