#!/usr/bin/env bash
# Builds the targets of fuzz/compare and fuzz/model for libFuzzer, in the image of ClusterFuzzLite and OSS-Fuzz.
# `millrace fuzz repro --raw --target NAME FILE` runs an input that they report.
set -euo pipefail
module=github.com/millrace/millrace
mapfile -t targets < <(for package in compare model; do
  sed -n "s/^func Fuzz\([A-Za-z]*\)(.*/$package.\1/p" "fuzz/$package/${package}_test.go"
done)

# libFuzzer calls a func([]byte) int, and takes a panic for a finding.
mkdir -p fuzz/libfuzzer
{
  cat <<GO
package libfuzzer

import (
	"fmt"

	"$module/fuzz/compare"
	"$module/fuzz/model"
)

type panics struct{}

func (panics) Helper()                           {}
func (panics) Fatal(args ...any)                 { panic(fmt.Sprint(args...)) }
func (panics) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
GO
  for target in "${targets[@]}"; do
    echo "func Fuzz${target#*.}(input []byte) int { $target(panics{}, input); return 0 }"
  done
} >fuzz/libfuzzer/libfuzzer.go

seeds=$(mktemp -d)
go test ./fuzz/compare ./fuzz/model -vet=off -run '^Fuzz' -executions 0 -export "$seeds"
for target in "${targets[@]#*.}"; do
  compile_go_fuzzer "$module/fuzz/libfuzzer" "Fuzz$target" "$target"
  zip -qj "$OUT/${target}_seed_corpus.zip" "$seeds/Fuzz$target"/*
done
