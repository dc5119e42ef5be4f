name: tools
description: Installs the languages and Debian packages of the checks, and restores their caches.

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v5
      with:
        go-version: "1.27"
        cache-dependency-path: |
          go.sum
          .ci/api/go.sum
          test/compat/clients/go/go.sum
          Makefile
    - uses: actions/setup-java@v4
      with:
        distribution: temurin
        java-version: "25"
    - uses: actions/setup-node@v4
      with:
        node-version: "26"
    - uses: actions/setup-python@v5
      with:
        python-version-file: .python-version
    - uses: actions/cache@v4
      with:
        path: |
          ~/.cache/millrace-compat
          ~/.cache/staticcheck
        key: compat-${{ runner.os }}-${{ hashFiles('test/compat/setup.sh', 'test/compat/**/requirements.txt', 'test/compat/**/package.json') }}
    - run: sudo apt-get update && sudo apt-get install -y --no-install-recommends kcat shellcheck strace
      shell: bash
