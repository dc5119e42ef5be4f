# shellcheck shell=bash
# The steps of .ci/run and .ci/release-check. The caller sets $logs to a directory. A step NAME
# leaves its output there in NAME.log, and its result in NAME.result.
#
# A step reports two things with lines of its output:
#   skipped: REASON   a check could not run, so the step does not count as passed
#   retry: WHAT       something has failed and runs again
: "${logs:?}"

# step NAME COMMAND...: runs a command and records its result. $stamp is stored with the result.
step() {
  local name=$1 start=$SECONDS result=ok status log=$logs/$1.log
  shift
  rm -f "$logs/$name.result"
  echo "::: $name: started"
  "$@" >"$log" 2>&1 </dev/null; status=$?
  ! grep -q '^skipped: ' "$log" || result=skipped
  [ $status = 0 ] || result=FAILED
  echo "$result $((SECONDS - start)) $(grep -c '^retry: ' "$log") ${stamp:-}" >"$logs/$name.result"
  { flock 9 # the lanes print one after the other
    if [ -n "${print_logs:-}" ]; then cat "$log"; elif [ $result = FAILED ]; then tail -n 30 "$log"; fi
    echo "::: $name: $result after $((SECONDS - start)) s"
  } 9>"$logs/.lock"
  return $status
}

# summary NAME...: prints a table, and then all skipped checks and retries. It sets failed_steps to
# the names of the steps that have failed or have no result, and counts skipped_checks and retries.
summary() {
  local name result seconds count
  failed_steps=() skipped_checks=0 retries=0
  printf '\n%-22s %-10s %7s %7s\n' step result seconds retries
  for name; do
    result=UNFINISHED seconds=- count=0
    [ ! -s "$logs/$name.result" ] || read -r result seconds count _ <"$logs/$name.result"
    printf '%-22s %-10s %7s %7s\n' "$name" "$result" "$seconds" "$count"
    [ "$result" = ok ] || [ "$result" = skipped ] || failed_steps+=("$name")
    retries=$((retries + count))
  done
  printf '%-33s %7s\n' "this run, by the clock" "$SECONDS"
  for name; do
    [ -f "$logs/$name.log" ] || continue
    sed -nE "s/^(skipped|retry): /$name: &/p" "$logs/$name.log"
    skipped_checks=$((skipped_checks + $(grep -c '^skipped: ' "$logs/$name.log")))
  done
}

# stop_children PID: sends SIGTERM to all descendants of a process.
stop_children() {
  local child
  for child in $(pgrep -P "$1"); do
    kill -STOP "$child" 2>/dev/null || continue # a stopped process starts no more children
    stop_children "$child"
    kill -TERM "$child" 2>/dev/null; kill -CONT "$child" 2>/dev/null
  done
}
trap 'stop_children $$; exit 130' INT TERM HUP
