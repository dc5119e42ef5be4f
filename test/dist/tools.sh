#!/usr/bin/env bash
# Installs the programs for the tests of deploy/ into a cache, and prints the folder with them.
# Kubernetes, Helm and Compose come from conda-forge, and Prometheus from Debian.
set -euo pipefail
packages=(kubernetes-server=1.34.3 kubernetes-helm=4.2.0 etcd=3.4.16 docker-compose=5.5.1)
dir=${XDG_CACHE_HOME:-$HOME/.cache}/millrace-deploy/$(echo "${packages[*]}" | sha256sum | cut -c1-12)

if [ ! -e "$dir/complete" ]; then
  rm -rf "$dir"
  micromamba create --quiet --yes --prefix "$dir" --override-channels --channel conda-forge "${packages[@]}" >&2
  # The package is only unpacked, because its installation would start a server on this machine.
  mkdir "$dir/debian"
  (cd "$dir/debian" && apt-get download prometheus >&2)
  if apt-cache show promtool 2>/dev/null | grep -q .; then # newer releases have two packages
    (cd "$dir/debian" && apt-get download promtool >&2)
  fi
  for deb in "$dir"/debian/*.deb; do dpkg-deb --extract "$deb" "$dir/debian"; done
  ln "$dir"/debian/usr/bin/{prometheus,promtool} "$dir/bin/"
  touch "$dir/complete"
fi
echo "$dir/bin"
