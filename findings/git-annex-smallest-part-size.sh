#!/usr/bin/env bash
# git-annex 10.20260316: with partsize=5MiB, the smallest size that S3 allows, uploads in parts fail.
#
# Guess:     the parts have 5 MiB.
# Behaviour: they are smaller, so the server (here MinIO) refuses to complete the upload. With 6MiB it works.
# Seen:      5MiB=EntityTooSmall 6MiB=ok
# For us:    docs/how-to/s3.md says to choose a larger size.
#
# Needs micromamba, curl and python3. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'kill ${server:-} 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"
micromamba create -y -q -p "$work/conda" -c conda-forge minio-server=2025.01.20.14.49.07 git-annex=10.20260316 >/dev/null
port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
export AWS_ACCESS_KEY_ID=example AWS_SECRET_ACCESS_KEY=example-secret
MINIO_ROOT_USER=example MINIO_ROOT_PASSWORD=example-secret MINIO_UPDATE=off MINIO_BROWSER=off \
  conda/bin/minio server --address "127.0.0.1:$port" --certs-dir certs data >/dev/null 2>&1 &
server=$!
curl -s --fail --retry 60 --retry-all-errors --retry-delay 1 "http://127.0.0.1:$port/minio/health/cluster"

export HOME=$work PATH=$work/conda/bin:$PATH
git init -q repository && cd repository
git config user.name example && git config user.email example@example.org
git config annex.security.allowed-ip-addresses 127.0.0.1
head -c 13M /dev/urandom >file
{ git annex init && git annex add file; } >/dev/null
try() {
  git annex initremote "to$1" type=S3 encryption=none host=127.0.0.1 port="$port" protocol=http \
    requeststyle=path bucket="parts-$1" partsize="$1MiB" >/dev/null
  if git annex copy file --to "to$1" >../log 2>&1; then echo ok; else grep -o -m1 EntityTooSmall ../log; fi
}
seen="5MiB=$(try 5) 6MiB=$(try 6)"
echo "$seen"
[ "$seen" = '5MiB=EntityTooSmall 6MiB=ok' ]
