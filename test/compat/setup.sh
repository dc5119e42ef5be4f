#!/usr/bin/env bash
# setup.sh: installs the requirements of `make compat` besides Go: kcat, Java, Kafka's jars, the
# clients in test/compat/clients with their build tools (a C compiler, Node 26 with npm, Python), and
# Chromium for the console and the benchmark report. It skips the parts that are already installed.
# .python-version stays at 3.14 until lz4, which kafka-python needs, has a wheel for 3.15.
#
# The jars come from Maven and are stored in $XDG_CACHE_HOME/millrace-compat (default ~/.cache), in
# one directory for each release of Kafka. The server, the command line tools, Streams and Connect
# share one class path.
#
# An argument selects a part:
#   kafka      only the jars
#   chaos      the jars and the Python clients
#   quick      the clients of `make compat-quick`
#   browser    Chromium, axe-core and the jars
#   s3         the S3 servers rclone and SeaweedFS, from conda-forge; without micromamba their tests skip
#   older      the jars, and earlier versions of some clients
#   kerberos   MIT's KDC with its tools, and GSSAPI for kcat
#   schemas    the jars, and the serializers that use a schema registry
#   checkers   the type checkers of `make lint`, and the libraries whose types they read
#   downloads  all downloads of quick and checkers; it compiles nothing
set -euo pipefail
cache=${XDG_CACHE_HOME:-$HOME/.cache}/millrace-compat

package() { # COMMAND PACKAGE
  command -v "$1" >/dev/null && return
  echo "compat: installing $2 (for $1)" >&2
  local sudo=()
  if [ "$(id -u)" != 0 ]; then
    sudo -n true 2>/dev/null || { echo "compat: $1 is missing and this user may not install it: apt-get install $2" >&2; exit 1; }
    sudo=(sudo -n)
  fi
  export DEBIAN_FRONTEND=noninteractive
  timeout 600 "${sudo[@]}" apt-get install -y --no-install-recommends "$2" >/dev/null 2>&1 ||
    { timeout 300 "${sudo[@]}" apt-get update >/dev/null && timeout 600 "${sudo[@]}" apt-get install -y --no-install-recommends "$2" >/dev/null; } ||
    { echo "compat: apt-get could not install $2, which has $1" >&2; exit 1; }
}

jars() { # VERSION ARTIFACT...
  local version=$1 dir=$cache/kafka-$1 artifact wanted=
  shift
  [ "$(cat "$dir/.complete" 2>/dev/null)" != "$*" ] || return 0
  package mvn maven
  rm -rf "$dir"; mkdir -p "$dir"
  for artifact; do
    wanted+="<dependency><groupId>org.apache.kafka</groupId><artifactId>$artifact</artifactId><version>$version</version></dependency>"
  done
  cat > "$dir/pom.xml" <<POM
<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
<groupId>compat</groupId><artifactId>compat</artifactId><version>1</version><dependencies>
$wanted
<dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version></dependency>
</dependencies></project>
POM
  download "fetching $* of org.apache.kafka $version" \
    timeout 600 env MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1" mvn -q -B -f "$dir/pom.xml" dependency:copy-dependencies -DoutputDirectory="$dir/lib"
  echo "$*" > "$dir/.complete"
}

here=$(cd "$(dirname "$0")" && pwd)
download() { # NAME COMMAND...: tries a command three times, and prints each retry
  local what=$1 try log; shift; log=$(mktemp)
  echo "compat: $what" >&2
  for try in 1 2 3; do
    [ "$try" = 1 ] || echo "retry: $what" >&2
    "$@" >"$log" 2>&1 && { rm -f "$log"; return; }
    tail -n 8 "$log" >&2
  done
  rm -f "$log"; echo "compat: failed: $what" >&2; exit 1
}
stamp() { cat "$@" | sha256sum | cut -c1-32; } # checksum of the files that define an installation
same() { [ "$(cat "$cache/$1/.complete" 2>/dev/null)" = "$2" ]; }

go_modules() { download "fetching the modules of the Go clients" timeout 600 go -C "$here/clients/go" mod download; }

# The flags are those of the Makefile, so that the packages compiled for the broker are used again.
build_go() { # CGO_ENABLED PACKAGE...
  mkdir -p "$cache/clients-go"
  CGO_ENABLED=$1 go -C "$here/clients/go" build -trimpath -buildvcs=false -ldflags='-s -w' -o "$cache/clients-go/" "${@:2}"
}

npm_packages() { # NAME PACKAGE.JSON
  local want
  node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)' || { echo "compat: install Node 26 or later, with npm" >&2; exit 1; }
  want=$(stamp "$2"; node --version); same "$1" "$want" && return
  rm -rf "${cache:?}/$1"; mkdir -p "$cache/$1"; cp "$2" "$cache/$1/package.json"
  download "installing $1" timeout 300 npm --prefix "$cache/$1" install --no-audit --no-fund --no-package-lock --ignore-scripts
  echo "$want" > "$cache/$1/.complete"
}

pip_packages() { # NAME REQUIREMENTS.TXT
  local want python
  python=python$(<"$here/../../.python-version")
  "$python" -c 'import ensurepip, venv' || { echo "compat: install $python, with its module venv" >&2; exit 1; }
  want=$(stamp "$2"; "$python" --version); same "$1" "$want" && return
  rm -rf "${cache:?}/$1"; "$python" -m venv "$cache/$1"
  download "installing $1" timeout 300 "$cache/$1/bin/pip" install -q --no-compile --only-binary :all: -r "$2"
  echo "$want" > "$cache/$1/.complete"
}

conda_package() { # NAME VERSION
  same "$1" "$2" && return
  command -v micromamba >/dev/null || { echo "skipped: the tests with $1, which need micromamba to install it"; return; }
  rm -rf "${cache:?}/$1"
  download "installing $1" timeout 300 micromamba create -q -y -p "$cache/$1" --override-channels -c conda-forge "$1=$2"
  echo "$2" > "$cache/$1/.complete"
}

s3_quick() { conda_package rclone 1.73.3; }
s3_all() { s3_quick; conda_package seaweedfs 4.18; }

clients_node() { npm_packages clients-node "$here/clients/node/package.json"; }
clients_python() { pip_packages clients-python "$here/clients/python/requirements.txt"; }

older_clients() {
  local module=$here/clients/older
  pip_packages clients-python-older "$module/requirements.txt"
  download "fetching the modules of the older Go clients" timeout 600 go -C "$module" mod download
  mkdir -p "$cache/clients-go"
  CGO_ENABLED=0 go -C "$module" build -trimpath -buildvcs=false -ldflags='-s -w' -o "$cache/clients-go/" ./...
}

# The clients of clients/schemas in Go and JavaScript. The one in Python is among clients_python.
serializers() {
  local module=$here/clients/schemas/serializers
  npm_packages serializers-node "$here/clients/schemas/package.json"
  package gcc gcc; [ -e /usr/include/stdlib.h ] || package no-c-headers libc6-dev
  download "fetching the modules of the Go serializers" timeout 600 env CGO_ENABLED=1 go -C "$module" list -deps .
  mkdir -p "$cache/clients-go"
  CGO_ENABLED=1 go -C "$module" build -trimpath -buildvcs=false -ldflags='-s -w' -o "$cache/clients-go/" .
}

checkers() {
  clients_node; npm_packages checkers-node "$here/checkers/package.json"
  clients_python; pip_packages checkers-python "$here/checkers/requirements.txt"
}

browser() { package chromium chromium; npm_packages checkers-node "$here/checkers/package.json"; }

# The tests start a KDC of their own, so the services of the packages are switched off again. A KDC
# that was installed before is left alone.
kerberos() {
  local PATH=$PATH:/usr/sbin pair service
  package kinit krb5-user
  for pair in krb5kdc=krb5-kdc kadmin.local=krb5-admin-server; do
    command -v "${pair%=*}" >/dev/null && continue
    service=${pair#*=}
    package "${pair%=*}" "$service"
    local sudo=(); [ "$(id -u)" = 0 ] || sudo=(sudo -n)
    "${sudo[@]}" service "$service" stop >/dev/null 2>&1 || true
    "${sudo[@]}" update-rc.d "$service" disable >/dev/null 2>&1 || true
  done
  compgen -G '/usr/lib/*/sasl2/libgssapiv2.so' >/dev/null || package no-gssapi-module libsasl2-modules-gssapi-mit
}

kafka() {
  package javac default-jdk-headless
  jars 4.4.0 kafka_2.13 kafka-tools kafka-streams connect-runtime
}

case ${1:-all} in
  kafka) kafka ;;
  chaos) kafka; clients_python ;;
  s3) s3_all ;;
  older) kafka; older_clients ;;
  kerberos) kerberos ;;
  checkers) checkers ;;
  schemas) kafka; clients_python; serializers ;;
  browser) browser; kafka ;;
  downloads) package kcat kcat; kerberos; go_modules; kafka; checkers; s3_quick ;;
  quick) package kcat kcat; kerberos; kafka; clients_python; s3_quick; go_modules; build_go 0 ./franz-go ./kcat ;;
  all)
    package kcat kcat; kerberos; browser; kafka; clients_node; clients_python; s3_all; go_modules
    build_go 0 ./franz-go ./kcat ./sarama ./kafka-go; older_clients
    package gcc gcc; [ -e /usr/include/stdlib.h ] || package no-c-headers libc6-dev
    build_go 1 ./confluent-kafka-go; serializers ;;
  *) echo "compat: there is no part $1; the parts are kafka, chaos, quick, browser, s3, older, kerberos, schemas, checkers and downloads" >&2; exit 2 ;;
esac
