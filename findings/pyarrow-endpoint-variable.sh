#!/usr/bin/env bash
# pyarrow 27.0.0: AWS_ENDPOINT_URL counts for addresses like s3://bucket/key, but not for S3FileSystem().
#
# Guess:     both ways to get a file system use the endpoint of the environment, as both use its access key.
# Behaviour: S3FileSystem() has no endpoint, so it sends its requests to AWS, without a warning.
# Seen:      from_uri=http://127.0.0.1:9 constructor=None
# For us:    docs/how-to/s3.md says to pass endpoint_override.
#
# Needs python3 with venv. Sends no request. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
python3 -m venv "$work"
"$work/bin/pip" install --quiet --no-compile --disable-pip-version-check pyarrow==27.0.0

export AWS_ENDPOINT_URL=http://127.0.0.1:9 AWS_REGION=us-east-1 AWS_EC2_METADATA_DISABLED=true
export AWS_ACCESS_KEY_ID=example AWS_SECRET_ACCESS_KEY=example
seen=$("$work/bin/python" -c '
from pyarrow import fs
def endpoint(system):
    return system.__reduce__()[1][0]["endpoint_override"] or None
by_address, _ = fs.FileSystem.from_uri("s3://bucket/key")
print(f"from_uri={endpoint(by_address)} constructor={endpoint(fs.S3FileSystem())}")')
echo "$seen"
[ "$seen" = 'from_uri=http://127.0.0.1:9 constructor=None' ]
