#!/usr/bin/env bash
# s3fs 2026.9.0 (fsspec): moving a directory copies its files, then fails and leaves the originals.
#
# Guess:     mv("bucket/a", "bucket/b", recursive=True) moves a/x to b/x, as on a local disk.
# Behaviour: it raises FileNotFoundError, and afterwards both files exist. The server here is MinIO.
# Seen:      FileNotFoundError bucket/a/x bucket/b/x
# For us:    docs/how-to/s3.md says to copy and then remove.
#
# Needs micromamba, curl, and python3 with venv. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'kill ${server:-} 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"
micromamba create -y -q -p "$work/conda" -c conda-forge minio-server=2025.01.20.14.49.07 >/dev/null
port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
export AWS_ACCESS_KEY_ID=example AWS_SECRET_ACCESS_KEY=example-secret
MINIO_ROOT_USER=example MINIO_ROOT_PASSWORD=example-secret MINIO_UPDATE=off MINIO_BROWSER=off \
  conda/bin/minio server --address "127.0.0.1:$port" --certs-dir certs data >/dev/null 2>&1 &
server=$!
curl -s --fail --retry 60 --retry-all-errors --retry-delay 1 "http://127.0.0.1:$port/minio/health/cluster"
python3 -m venv python
python/bin/pip install --quiet --no-compile --disable-pip-version-check s3fs==2026.9.0

seen=$(AWS_ENDPOINT_URL=http://127.0.0.1:$port python/bin/python -c '
import s3fs
fs = s3fs.S3FileSystem()
fs.mkdir("bucket")
fs.pipe("bucket/a/x", b"x")
try:
    fs.mv("bucket/a", "bucket/b", recursive=True)
except OSError as error:
    print(type(error).__name__, *fs.find("bucket"))
fs.copy("bucket/a", "bucket/c", recursive=True)')
echo "$seen"
[ "$seen" = 'FileNotFoundError bucket/a/x bucket/b/x' ]
