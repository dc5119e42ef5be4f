#!/usr/bin/env bash
# layout.sh DIR: creates the folders and links that both images have. DIR/system belongs to root in
# an image, and DIR/volumes to its user and to group 0.
set -euo pipefail
umask 022
system=$1/system volumes=$1/volumes
rm -rf "$system" "$volumes"
mkdir -p "$system"/{etc/ssl/certs,usr/bin,opt/kafka/bin,opt/bitnami/kafka/bin}

# The public certificate authorities, for HTTPS to a bucket.
cat /usr/share/ca-certificates/mozilla/*.crt > "$system/etc/ssl/certs/ca-certificates.crt"

# An engine refuses `user: root` or `user: appuser` unless the image has the name.
printf '%s::/tmp:/bin/sh\n' root:x:0:0 appuser:x:1000:0 millrace:x:65532:65532 nobody:x:65534:65534 > "$system/etc/passwd"
printf '%s:\n' root:x:0 appuser:x:1000 millrace:x:65532 nobody:x:65534 > "$system/etc/group"

# Kafka's programs at their paths in the images of Confluent, Apache Kafka and Bitnami. The binary has
# the first three. Under the other names it says which of its commands does that work.
ln -s usr/bin "$system/bin"
ln -s /millrace "$system/usr/bin/millrace"
for name in topics broker-api-versions cluster \
  acls configs console-consumer console-producer consumer-groups get-offsets metadata-quorum server-start; do
  for path in "usr/bin/kafka-$name" {usr,opt/kafka,opt/bitnami/kafka}/bin/"kafka-$name.sh"; do
    ln -s /millrace "$system/$path"
  done
done

# A new volume gets the owner and the mode of its folder in the image. Compose files for other images
# mount volumes at these paths, and choose users of their own.
for dir in var/lib/kafka{,/data} bitnami{,/kafka,/kafka/data} data tmp/{kraft-combined-logs,kafka-logs}; do
  mkdir -p "$volumes/$dir" && chmod 777 "$volumes/$dir"
done
chmod 1777 "$volumes/tmp"
# OpenShift chooses any user, with group 0.
mkdir -m 775 "$volumes/var/lib/millrace"
