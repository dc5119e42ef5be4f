# Runs the long checks each night with a new seed, and on demand.
name: release-check

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: Seed of an earlier run (empty for a new one)
      steps:
        description: Steps with blanks between them (empty for all)

permissions:
  contents: read

concurrency:
  group: release-check-${{ github.ref }}

jobs:
  release-check:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the tests of upgrades build earlier releases
          persist-credentials: false
      - uses: ./.github/actions/tools
      # The step deploy installs Kubernetes and Helm with it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-version: 2.9.0-0
          init-shell: none
          generate-run-shell: false
          post-cleanup: none # the files of its cache belong to root
      # Power cuts mount file systems, and the tests of packages use namespaces, so this runs as root.
      # Git accepts the runner's clone, because sudo sets SUDO_UID.
      - name: make release-check
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" make release-check
        timeout-minutes: 225 # leaves time to upload the logs
        env:
          SEED: ${{ inputs.seed }}
          STEPS: ${{ inputs.steps }}
      - name: Return the files to the runner's user
        if: ${{ !cancelled() }}
        run: sudo chown -R "$(id -u):$(id -g)" dist ~/.cache "$(go env GOPATH)"
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: logs
          path: |
            dist/release-check
            dist/chaos
          retention-days: 30
