#!/usr/bin/env bash
# three.sh DIR PORTS-FILE [SETTING...]: runs three brokers in one cluster until it is killed. It is
# for client tests that expect a single broker. When all brokers are ready, it writes {"kafka":
# "HOST:PORT"} with the address of the first broker to PORTS-FILE.
#
# The first broker listens on PORT (default: a free port). Every RESTART seconds (default 20, 0:
# never) the second or the third broker is restarted in turn. The first one is not restarted,
# because many tests know only its address. Topics have two replicas by default, because three could
# not be placed during a restart. BIN is the binary (default: bin/millrace).
#
# SECURE=1 runs the brokers with --secure. Clients then log in over TLS as the user app, whose rights
# are ACLs. DIR/login has the variables with which the programs in clients/ do that.
set -euo pipefail
dir=$1 ports=$2; shift 2
bin=${BIN:-bin/millrace}
mkdir -p "$dir"
# The nodes use 127.0.0.2 to 127.0.0.4. Outgoing connections start at 127.0.0.1, so they cannot take the port of a stopped node.
read -r p1 p2 p3 c1 c2 c3 < <(python3 - "${PORT:-0}" <<'P'
import socket, sys
held = []
for host, port in [("127.0.0.1", int(sys.argv[1])), ("127.0.0.3", 0), ("127.0.0.4", 0), ("127.0.0.2", 0), ("127.0.0.3", 0), ("127.0.0.4", 0)]:
    s = socket.socket()
    s.bind((host, port))
    held.append(s)
print(*(s.getsockname()[1] for s in held))
P
)
client=("" "127.0.0.1:$p1" "127.0.0.3:$p2" "127.0.0.4:$p3")
control=("" "127.0.0.2:$c1" "127.0.0.3:$c2" "127.0.0.4:$c3")
pids=(0 0 0 0)
protocol=PLAINTEXT; [ -z "${SECURE:-}" ] || protocol=SASL_SSL
start() { # NODE SETTING...
  local i=$1 o args=(); shift
  for o; do args+=(-o "$o"); done
  rm -f "$dir/$i.ports"
  "$bin" server --data-dir "$dir/$i" --port "${client[i]##*:}" --ports-file "$dir/$i.ports" -o "node.id=$i" -o "controller.quorum.voters=1@${control[1]},2@${control[2]},3@${control[3]}" \
    ${SECURE:+--secure} -o "listeners=$protocol://${client[i]},CONTROLLER://${control[i]}" -o millrace.admin.listener=off -o default.replication.factor=2 \
    -o group.consumer.session.timeout.ms=6000 \
    ${args[@]+"${args[@]}"} >>"$dir/$i.log" 2>&1 &
  pids[i]=$!
}
ready() { # NODE
  local i=$1
  for _ in $(seq 600); do [ ! -s "$dir/$i.ports" ] || return 0; kill -0 "${pids[i]}" 2>/dev/null || break; sleep 0.05; done
  tail -n 30 "$dir/$i.log" >&2
  return 1
}
end() { kill "${pids[@]:1}" 2>/dev/null || true; wait "${pids[@]:1}" 2>/dev/null || true; exit 0; }
trap end TERM INT
start 1 "$@"
if [ -n "${SECURE:-}" ]; then # the other nodes need the authority and the first user of this one
  for _ in $(seq 600); do [ ! -s "$dir/1/millrace-secure-node.pem" ] || break; sleep 0.05; done
  for i in 2 3; do mkdir -p "$dir/$i"; cp "$dir"/1/millrace-secure-{authority.pem,users} "$dir/$i/"; done
fi
for i in 2 3; do start $i "$@"; done
for i in 1 2 3; do ready $i; done
if [ -n "${SECURE:-}" ]; then
  for _ in $(seq 600); do [ ! -s "$dir/1/client.env" ] || break; sleep 0.05; done
  ( . "$dir/1/client.env"
    echo app-secret | "$bin" user add app --password-file -
    "$bin" acl add --allow app --operation all --topic '*' --group '*' --transactional-id '*' --cluster
    printf 'export %s\n' KAFKA_USER=app KAFKA_PASSWORD=app-secret KAFKA_MECHANISM=SCRAM-SHA-512 "KAFKA_CA='$KAFKA_SSL_CA_LOCATION'" >"$dir/login" ) >&2
fi
printf '{"kafka": "%s"}\n' "${client[1]}" >"$ports.tmp" && mv "$ports.tmp" "$ports"
i=2
while :; do
  sleep "${RESTART:-20}" & wait $!
  [ "${RESTART:-20}" != 0 ] || { wait "${pids[1]}"; exit 1; }
  kill "${pids[i]}"; wait "${pids[i]}" || { echo "broker $i ended with $?:"; tail -n 30 "$dir/$i.log"; exit 1; } >&2
  start $i "$@"; ready $i
  i=$((5 - i))
done
