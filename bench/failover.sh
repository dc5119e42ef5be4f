#!/usr/bin/env bash
# failover.sh [N [DIR]]: measures how long no broker acknowledges records when the leader of a
# partition with three replicas is killed, paused, shut down or replaced. It runs N events of each
# kind (default 50) on three nodes of bin/millrace, and then on three nodes of Apache Kafka with
# default settings. Both use the same client: plain connections, acks=all, a request to each node
# every 2 ms (test/chaos/probe.go).
#
# It prints a table. DIR (default dist/failover) stores all measured times, and a second run adds
# to them. It takes about an hour, because Kafka needs 9 s to detect a failed broker and several
# seconds to start one.
set -euo pipefail
cd "$(dirname "$0")/.."
n=${1:-50} out=${2:-dist/failover}
[ -x bin/millrace ] || { echo "failover: bin/millrace is missing: make build" >&2; exit 1; }
mkdir -p "$out"
go build -o "$out/chaos" ./test/chaos
"$out/chaos" failover -n "$n" -samples "$out/samples"
test/compat/setup.sh kafka || { echo "failover: Apache Kafka is not available, comparison skipped" >&2; exit 0; }
"$out/chaos" failover -n "$n" -samples "$out/samples" -kafka
