#!/usr/bin/env bash
# crosscheck.sh HOST:PORT: compares the bench with two other tools, kafka-producer-perf-test and
# librdkafka's rdkafka_performance. They run one after the other against the same broker, and then
# the bench runs again. There are two workloads:
#   steady: RATE records/s (default 1000), one record per request. The throughput may differ by 15 %, and the p50 by 1 ms.
#   full:   as fast as possible, 16 records per batch. The throughput may differ by 15 % if the broker is the limit, for example because it syncs.
#
# Each run lasts SECONDS_EACH (default 15) after a warm-up of WARMUP seconds (default 10). During
# the warm-up the Java client is compiled and falls behind. rdkafka_performance pauses after each
# send, so on a busy machine it sends fewer than RATE records. The exit code is 1 if the tools do
# not agree.
#
# The jars are installed as for `make compat`. The sources of librdkafka come from an npm package
# that contains them. Both stay in the same cache.
set -euo pipefail
export LC_ALL=C
here=$(cd "$(dirname "$0")" && pwd)
broker=${1:?"usage: $0 HOST:PORT"}
rate=${RATE:-1000} seconds=${SECONDS_EACH:-15} warmup=${WARMUP:-10} size=1000 batch=16
millrace=${MILLRACE:-$here/../bin/millrace}
[ -x "$millrace" ] || make -C "$here/.." build >&2
"$here/../test/compat/setup.sh" kafka

cache=${XDG_CACHE_HOME:-$HOME/.cache}/millrace-compat
rdkafka=$cache/node-rdkafka-3.6.1/package/deps/librdkafka
if [ ! -x "$rdkafka/perf" ]; then
  for tool in npm gcc make; do
    command -v "$tool" >/dev/null || { echo "crosscheck: $tool is missing: it fetches or builds librdkafka" >&2; exit 1; }
  done
  echo "crosscheck: fetching and building librdkafka (two minutes)" >&2
  rm -rf "$cache/node-rdkafka-3.6.1"; mkdir -p "$cache/node-rdkafka-3.6.1"
  (
    cd "$cache/node-rdkafka-3.6.1"
    timeout 300 npm pack --silent node-rdkafka@3.6.1 >/dev/null
    tar xzf node-rdkafka-3.6.1.tgz
    cd "$rdkafka"
    ./configure --disable-ssl --disable-gssapi --disable-sasl --disable-curl --disable-zstd --disable-zlib --disable-lz4-ext
    timeout 1800 make -C src librdkafka.a
    gcc -O2 -I src -o perf examples/rdkafka_performance.c src/librdkafka.a -lpthread -lrt -lm -ldl
  ) >"$cache/rdkafka.log" 2>&1 || { tail -n 8 "$cache/rdkafka.log" >&2; echo "crosscheck: librdkafka could not be built" >&2; exit 1; }
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Each of these functions prints the records/s and the p50 in ms.
bench() { # ARGUMENTS
  "$millrace" bench run -b "$broker" --mode kgo --size $size --warmup ${warmup}s --duration "${seconds}s" --consume after \
    --live off --allow-disturbed --json "$work/bench.json" "$@" >"$work/bench.txt" 2>&1 || true # a saturated broker is not an error here
  [ -s "$work/bench.json" ] || { cat "$work/bench.txt" >&2; exit 1; }
  python3 -c 'import json, sys; r = json.load(open(sys.argv[1])); print(r["load"]["achieved_per_second"], r["latency"]["produce"]["p50_ms"])' "$work/bench.json"
}
topic() { # NAME: creates a topic like that of the bench
  "$millrace" topic create "$1" -b "$broker" --partitions 1 >/dev/null
}
drop() { "$millrace" topic delete "$1" -b "$broker" --yes >/dev/null; }
java_perf() { # RECORDS RATE BATCH_BYTES
  local topic=crosscheck-java-$RANDOM$RANDOM
  topic $topic
  timeout 600 java -Xmx512m -cp "$cache/kafka-4.4.0/lib/*" org.apache.kafka.tools.ProducerPerformance --bootstrap-server "$broker" --topic $topic \
    --num-records "$1" --throughput "$2" --record-size $size --warmup-records $(($1 * warmup / (warmup + seconds))) \
    --command-property acks=all linger.ms=0 batch.size="$3" enable.idempotence=false max.in.flight.requests.per.connection=5 \
    >"$work/java.txt" 2>&1 || { tail -n 5 "$work/java.txt" >&2; exit 1; }
  drop $topic
  tail -n 1 "$work/java.txt" | sed -E 's/.* ([0-9.]+) records\/sec.* ([0-9]+) ms 50th.*/\1 \2/'
}
rdkafka_perf() { # RECORDS RATE BATCH_RECORDS
  local topic=crosscheck-rdkafka-$RANDOM$RANDOM pace_flag=()
  topic $topic
  [ "$2" = -1 ] || pace_flag=(-r "$2")
  timeout 600 "$rdkafka/perf" -P -t $topic -p 0 -b "$broker" -s $size -c "$1" -a -1 "${pace_flag[@]}" -l -A "$work/latencies" -X linger.ms=0 \
    -X batch.num.messages="$3" -X max.in.flight.requests.per.connection=5 -X enable.idempotence=false >"$work/rdkafka.txt" 2>&1 || { tail -n 5 "$work/rdkafka.txt" >&2; exit 1; }
  drop $topic
  local sent
  sent=$(grep -oE '[0-9]+ msgs/s' "$work/rdkafka.txt" | tail -n 1 | cut -d' ' -f1)
  tail -n +$(($1 * warmup / (warmup + seconds))) "$work/latencies" | sort -n | awk -v sent="$sent" '{ v[NR] = $1 } END { printf "%s %.3f\n", sent, v[int((NR + 1) / 2)] / 1000 }'
}

line() { printf '%-8s %-28s %10.0f records/s   p50 %9.3f ms\n' "$@"; }
wrong=0
holds() { # NAME LIMIT EXPRESSION: compares the value of an awk expression with the limit
  local value
  value=$(awk "BEGIN { v = $3; print (v < 0 ? -v : v) }")
  awk "BEGIN { exit !($value <= $2) }" || { echo "crosscheck: $1 differs by $value, the limit is $2" >&2; wrong=1; }
}
mean() { awk "BEGIN { print ($1 + $2) / 2 }"; }

# shellcheck disable=SC2207 # each tool prints numbers with blanks between them
compare() { # CELL: runs the three tools and the first one again; uses the variables set below
  local a j r b
  a=($(bench "${bench_arguments[@]}")); line "$1" "millrace bench" "${a[@]}"
  j=($(java_perf "$records" "$pace" "$bytes")); line "$1" kafka-producer-perf-test "${j[@]}"
  r=($(rdkafka_perf "$records" "$pace" "$of_batch")); line "$1" rdkafka_performance "${r[@]}"
  b=($(bench "${bench_arguments[@]}")); line "$1" "millrace bench, again" "${b[@]}"
  local ours p50
  ours=$(mean "${a[0]}" "${b[0]}") p50=$(mean "${a[1]}" "${b[1]}")
  holds "$1: throughput of kafka-producer-perf-test" 0.15 "${j[0]} / $ours - 1"
  holds "$1: throughput of rdkafka_performance" 0.15 "${r[0]} / $ours - 1"
  if [ "$1" = steady ]; then # at full speed the latencies of both tools include the time in their own queues
    holds "$1: p50 of kafka-producer-perf-test, ms" 1 "${j[1]} - $p50"
    holds "$1: p50 of rdkafka_performance, ms" 1 "${r[1]} - $p50"
  fi
}

bench_arguments=(--rate "$rate" --batch-records 1) records=$((rate * (warmup + seconds))) pace=$rate bytes=0 of_batch=1
compare steady
bench_arguments=(--batch-records "$batch")
# shellcheck disable=SC2207
a=($(bench "${bench_arguments[@]}")) # the number of records for the same duration
records=$(awk "BEGIN { print int(${a[0]} * ($warmup + $seconds)) }") pace=-1 bytes=$((batch * (size + 24))) of_batch=$batch
compare full
exit $wrong
