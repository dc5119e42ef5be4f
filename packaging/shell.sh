#!/usr/bin/env bash
# shell.sh ARCH DIR: creates the files of the image with a shell, apart from Millrace. These are those
# of layout.sh, bash, nc and BusyBox from Debian's packages, and the scripts of testcontainers/rootfs.
# It does not change the packages of this machine.
set -euo pipefail
umask 022
arch=$1 dir=$(realpath -m "$2") here=$(dirname "$(realpath "$0")")
state=$(mktemp -d); trap 'rm -rf "$state"' EXIT
chmod 755 "$state"; mkdir -p "$state/partial"; cd "$state"
apt=(apt-get -qq -o "APT::Architecture=$arch" -o "APT::Architectures::=$arch" -o "APT::Sandbox::User=root"
  -o "Dir::State::Lists=$state" -o Dir::State::status=/dev/null -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache=)
# The static BusyBox does not do: its programs call its own nc, which has no -z, whatever PATH says.
packages=(bash busybox netcat-openbsd libc-bin libc6 libtinfo6 libbsd0 libmd0)
"${apt[@]}" update && "${apt[@]}" download "${packages[@]}"
# Some packages have their files below /usr, and some do not.
rm -rf "$dir"; "$here/layout.sh" layout
cp -a layout/system "$dir"; cp -a layout/volumes/. "$dir"
mkdir -p "$dir/usr/lib" unpacked/usr/{bin,lib,lib64}
for top in bin lib lib64; do ln -s "usr/$top" "unpacked/$top"; done
for deb in *.deb; do dpkg-deb --fsys-tarfile "$deb" | tar -C unpacked -x --keep-directory-symlink; done
rm -rf unpacked/usr/lib/*-linux-gnu/{gconv,audit,libmvec*} unpacked/usr/lib/locale

cp -a unpacked/usr/lib/*linux* "$dir/usr/lib/"
cp -a unpacked/usr/lib64 "$dir/usr/"
ln -s usr/lib "$dir/lib"; ln -s usr/lib64 "$dir/lib64"
cp unpacked/usr/bin/{bash,busybox,getent} "$dir/usr/bin/"
cp unpacked/usr/bin/nc.openbsd "$dir/usr/bin/nc"
for package in "${packages[@]}"; do
  [ ! -e "unpacked/usr/share/doc/$package/copyright" ] || install -D -m 644 {unpacked,"$dir"}/usr/share/doc/"$package"/copyright
done
ln -s bash "$dir/usr/bin/sh" # as in Confluent's image
ln -s nc "$dir/usr/bin/netcat"
for name in [ awk base64 basename cat chmod chown cmp cp cut date dd df diff dirname du echo egrep env expr false find grep gzip head hostname id kill \
  ln ls md5sum mkdir mktemp mv netstat nslookup od paste printf ps pwd readlink realpath rm rmdir sed seq sha256sum sleep sort stat sync tac tail tar \
  tee telnet test timeout touch tr true uname uniq vi wc wget which whoami xargs yes; do
  ln -s busybox "$dir/usr/bin/$name"
done

cp -r "$here/testcontainers/rootfs/." "$dir/"
chmod -R a+rX "$dir"
# The modules of Testcontainers edit these files, and scripts write into these folders, as any user.
mkdir -p "$dir"/{etc/kafka,opt/kafka,opt/bitnami/kafka,var/log/kafka,var/lib/millrace}
chmod 777 "$dir"/{etc/confluent/docker{,/*},etc/kafka,opt/kafka,opt/bitnami/kafka,var/log/kafka,var/lib/millrace}
ln -s /opt/bitnami/scripts/kafka/{run,entrypoint}.sh "$dir/"
ln -s /opt/bitnami/scripts/kafka/entrypoint.sh "$dir/__cacert_entrypoint.sh" # of Apache Kafka's image
echo 'hosts: files dns' > "$dir/etc/nsswitch.conf"
