#!/usr/bin/env bash
# image.sh ARCH NAME FILE ARGUMENT...: builds an image with buildah, which gets the arguments, and
# writes it to a file for `docker load`. The storage of buildah is temporary. The tags are the
# version, latest, and ALSO_TAG if that is set.
set -euo pipefail
arch=$1 name=$2 file=$3; shift 3
tag="$name:${PACKAGE_VERSION//[+~]/-}"
storage=$(mktemp -d)
buildah() { command buildah --storage-driver vfs --root "$storage/root" --runroot "$storage/run" "$@"; }
trap 'rm -rf "$storage"' EXIT
buildah build --quiet --isolation chroot --format docker --arch "$arch" --timestamp "$SOURCE_DATE_EPOCH" \
  --label "org.opencontainers.image.version=$PACKAGE_VERSION" --label "org.opencontainers.image.revision=$PACKAGE_COMMIT" \
  --label org.opencontainers.image.licenses=Apache-2.0 --label org.opencontainers.image.source=https://github.com/millrace/millrace --iidfile "$storage/id" "$@" >/dev/null
buildah push --quiet "$(cat "$storage/id")" "docker-archive:$storage/image.tar:$tag"
# The layers in the archive are not compressed. Compressed ones can be loaded as well.
mkdir "$storage/files"; tar -C "$storage/files" -xf "$storage/image.tar"
find "$storage/files" -name '*.tar' -type f | while read -r layer; do gzip -n <"$layer" >"$layer.gz"; mv "$layer.gz" "$layer"; done
sed -i "s|\"RepoTags\":\[|&\"$name:latest\",${ALSO_TAG:+\"$name:$ALSO_TAG\",}|" "$storage/files/manifest.json"
tar -C "$storage/files" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -cf "$file" .
