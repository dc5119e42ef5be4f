#!/usr/bin/env bash
# three.sh [kafka|millrace [SECONDS]]: measures the cost of three replicas. It starts three brokers
# of Apache Kafka with default settings, and then three of Millrace, or only one of the two. It
# prints the latency of produce requests and the processor time of the three brokers for these
# loads:
#   20 MB/s in batches of 64 records, with three replicas
#   300 single records a second, with one replica and with three
#   single records, each sent when the previous one is acknowledged, with one replica and with three
#
# Each run lasts SECONDS (default 5) after a warm-up. Kafka's warm-up lasts WARM seconds (default
# 60), because three JVMs compile at the same time. The Kafka part takes three minutes, and the
# Millrace part 90 s.
#
# Millrace runs twice. By default it acknowledges a record when it is on disk. With
# millrace.durability=os it gives the same guarantee as Kafka. This needs the tools of
# bench/kafka.sh, and python3.
set -euo pipefail
cd "$(dirname "$0")/.."
who=${1:-both} span=${2:-5} warm=${WARM:-60}
work=$(mktemp -d) pids=()
finish() { [ ${#pids[@]} = 0 ] || kill "${pids[@]}" 2>/dev/null || true; wait; rm -rf "$work"; }
trap finish EXIT
millrace=bin/millrace
run() { # NAME BROKER WARM-UP REPLICAS ARGUMENT...
  local name=$1 broker=$2 warm=$3 replicas=$4; shift 4
  "$millrace" bench run -b "$broker" -r "$replicas" --warmup "${warm}s" --duration "${span}s" --consume after --live off --allow-disturbed -o json "$@" >"$work/run.json"
  python3 - "$work/run.json" "$name" "$replicas" <<'P'
import json, sys
r = json.load(open(sys.argv[1]))
cpu, load, ms = sum(b["user_ns"] + b["system_ns"] for b in r["brokers"]), r["load"], r["latency"]["produce"]
print("%-20s %s replica%s, %2d records a batch, %6s/s: p50 %.3f ms, p99 %.3f ms, p99.9 %.3f ms; %7.1f us of CPU a request, %6.2f CPU-s/GB, %.1f MB/s" % (sys.argv[2], sys.argv[3],
    " s"[sys.argv[3] != "1"], r["spec"]["batch_records"], load["records"] * 1000000000 // load["elapsed_ns"], ms["p50_ms"], ms["p99_ms"], ms["p99_9_ms"], cpu / 1e3 / load["requests"], cpu / load["bytes"], load["mb_per_second"]))
P
}
all() { # NAME BROKER WARM-UP ARGUMENT...
  local name=$1 broker=$2 warm=$3 replicas; shift 3
  run "$name" "$broker" "$warm" 3 --batch-records 64 --rate 20k/s "$@"
  for replicas in 1 3; do run "$name" "$broker" $((warm / 4 + 1)) $replicas --in-flight 1 "$@"; done
  for replicas in 1 3; do run "$name" "$broker" $((warm / 8 + 1)) $replicas --rate 300 "$@"; done
}

if [ "$who" != millrace ]; then
  test/compat/setup.sh kafka
  port=$((16000 + RANDOM % 15000))
  for i in 0 1 2; do
    bench/kafka.sh format "$work/kafka-$i" $((port + 2 * i)) "node.id=$((i + 1))" \
      "controller.quorum.voters=1@127.0.0.1:$((port + 1)),2@127.0.0.1:$((port + 3)),3@127.0.0.1:$((port + 5))" \
      replica.socket.receive.buffer.bytes=-1 # the default of 64 KiB stalls on loopback, which has packets of the same size
    sed -i "s/^cluster.id=.*/$(grep '^cluster.id=' "$work/kafka-0/data/meta.properties")/" "$work/kafka-$i/data/meta.properties"
  done
  for i in 0 1 2; do bench/kafka.sh start "$work/kafka-$i" $((port + 2 * i)) >"$work/kafka-$i.log" 2>&1 & pids+=($!); done
  for _ in $(seq 120); do
    "$millrace" cluster health -b "127.0.0.1:$port" 2>/dev/null | grep -q "3 brokers" && break
    sleep 0.5
  done
  all "Apache Kafka 4.4" "127.0.0.1:$port" "$warm"
  kill "${pids[@]}"; wait "${pids[@]}" || true; pids=()
fi
[ "$who" != kafka ] || exit 0

RESTART=0 test/compat/three.sh "$work/millrace" "$work/ports.json" & pids=($!)
while [ ! -s "$work/ports.json" ]; do kill -0 "${pids[0]}"; sleep 0.1; done
ours=$(sed -n 's/.*"kafka": *"\([^"]*\)".*/\1/p' "$work/ports.json")
all "Millrace, fsync" "$ours" 1
all "Millrace, os" "$ours" 1 -c millrace.durability=os
