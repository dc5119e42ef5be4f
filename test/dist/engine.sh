#!/usr/bin/env bash
# engine.sh COMMAND...: runs a command with a container engine that has the two images of dist/.
#
# By default the engine is a Podman with temporary storage, in namespaces that reach no other network
# and end with the command. That needs root. With ENGINE=docker it is the engine of `docker`, whose
# tags millrace and millrace-testcontainers are replaced.
set -euo pipefail
images=("$(dirname "$(realpath "$0")")"/../../dist/millrace-{image,testcontainers}-"$(go env GOHOSTARCH)".tar)

if [ "${ENGINE:-podman}" = docker ]; then
  for image in "${images[@]}"; do docker load --quiet --input "$image"; done
  MILLRACE_TEST_ENGINE=docker exec "$@"
fi
if [ -z "${MILLRACE_TEST_ENGINE:-}" ]; then
  state=$(mktemp -d); trap 'rm -rf "$state"' EXIT
  MILLRACE_TEST_ENGINE=$state unshare --net --mount --pid --fork --mount-proc --kill-child "$0" "$@"
  exit
fi

state=$MILLRACE_TEST_ENGINE
for dir in /run /dev/shm; do mount -t tmpfs tmpfs "$dir"; done
if mountpoint -q /sys/fs/cgroup/unified; then umount /sys/fs/cgroup/unified; fi # crun refuses two versions of cgroups
ip link set lo up
# The bridge changes its hardware address as containers come and go, and must announce that.
sysctl -q net.ipv4.conf.default.arp_notify=1
# Podman replaces a name server on loopback by public ones. This one refuses all requests at once.
ip address add 10.77.1.1/32 dev lo
echo 'nameserver 10.77.1.1' > "$state/resolv.conf"
resolver=$(realpath -m /etc/resolv.conf) # it may be a link into /run
[ -e "$resolver" ] || install -D /dev/null "$resolver"
mount --bind "$state/resolv.conf" "$resolver"

export CONTAINERS_CONF=$state/containers.conf CONTAINERS_STORAGE_CONF=$state/storage.conf DOCKER_HOST=unix://$state/socket DISABLE_HC_SYSTEMD=true
cat > "$CONTAINERS_CONF" <<CONF
containers = { cgroups = "disabled", default_ulimits = [], http_proxy = false, log_driver = "k8s-file" }
engine = { runtime = "crun", cgroup_manager = "cgroupfs", events_logger = "file", pull_policy = "never", tmp_dir = "$state/tmp" }
network = { network_backend = "netavark", network_config_dir = "$state/networks" }
CONF
echo "storage = { driver = 'vfs', graphroot = '$state/images', runroot = '$state/run' }" > "$CONTAINERS_STORAGE_CONF"
for image in "${images[@]}"; do podman load --quiet --input "$image" >/dev/null; done
podman system service --time 0 "$DOCKER_HOST" 2> "$state/service.log" &
service=$!
until [ -S "$state/socket" ]; do
  kill -0 "$service" || { cat "$state/service.log" >&2; exit 1; }
  sleep 0.1
done
# Without systemd nothing runs the health checks.
while sleep 1; do
  podman ps --quiet | xargs -r -n 1 podman healthcheck run || true
done >/dev/null 2>&1 &
"$@"
