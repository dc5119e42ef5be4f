#!/usr/bin/env bash
# shell.sh ARCH DIR: unpacks the static shell of Debian for an architecture into a directory. It does not
# change the packages of this machine.
set -euo pipefail
arch=$1 dir=$(realpath -m "$2")
state=$(mktemp -d); trap 'rm -rf "$state"' EXIT
chmod 755 "$state"; mkdir -p "$state/partial"; cd "$state"
apt=(apt-get -qq -o "APT::Architecture=$arch" -o "APT::Architectures::=$arch" -o "APT::Sandbox::User=root"
  -o "Dir::State::Lists=$state" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache=)
"${apt[@]}" update && "${apt[@]}" download busybox-static
rm -rf "$dir"; mkdir -p "$dir/bin"
dpkg-deb -x busybox-static_*.deb unpacked
cp unpacked/bin/busybox "$dir/bin/"
mkdir -p "$dir/usr/share/doc/busybox-static" && cp unpacked/usr/share/doc/busybox-static/copyright "$dir/usr/share/doc/busybox-static/"
for name in [ awk basename cat chmod chown cp cut date dirname echo env false find grep head hostname id kill ln ls mkdir mktemp mv nc netstat printf ps pwd readlink rm sed \
  seq sh sleep sort stat tail tar tee test timeout touch tr true uname uniq vi wc wget which xargs; do
  ln -s busybox "$dir/bin/$name"
done
