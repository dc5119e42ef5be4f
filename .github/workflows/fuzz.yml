# Fuzzes every target each night. Each run continues with the inputs that the earlier ones have kept.
name: fuzz

on:
  schedule:
    - cron: "43 3 * * *"
  workflow_dispatch:
    inputs:
      time:
        description: Time for each target (empty for 5m)
      targets:
        description: Targets with blanks between them (empty for all)

permissions:
  contents: read

concurrency:
  group: fuzz

jobs:
  fuzz:
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27"
      # A cache cannot be changed, so each run saves its own and restores the newest.
      - uses: actions/cache/restore@v4
        with:
          path: dist/corpus
          key: fuzz-corpus-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: fuzz-corpus-
      - name: make fuzz
        run: make fuzz CORPUS=dist/corpus
        timeout-minutes: 315 # leaves time to save the corpus
        env:
          T: ${{ inputs.time || '5m' }}
          TARGETS: ${{ inputs.targets }}
      - uses: actions/cache/save@v4
        if: ${{ !cancelled() }}
        with:
          path: dist/corpus
          key: fuzz-corpus-${{ github.run_id }}-${{ github.run_attempt }}
      - uses: actions/upload-artifact@v4
        if: ${{ failure() }}
        with:
          name: inputs
          path: "**/testdata/fuzz"
          retention-days: 30
