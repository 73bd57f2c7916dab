#!/usr/bin/env bash
# Garage 2.2.0: a bucket that has reached its quota answers with the same status and code as a wrong secret key.
#
# Guess:     a full bucket has an error code of its own, as in MinIO, so that a client can tell it from a wrong login.
# Behaviour: both are 403 AccessDenied. Only the message names the quota.
# Seen:      fits=200 full=403,AccessDenied,quota is reached wrong-key=403,AccessDenied
# For us:    src/vault/stores/s3-store.ts also reads the message.
#
# Needs micromamba and python3. Listens only on loopback. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'kill "${server:-}" 2>/dev/null && wait; rm -rf "$work"' EXIT
micromamba create -y -q -p "$work/env" -c conda-forge garage=2.2.0 curl=8.14.1 >/dev/null
export PATH=$work/env/bin:$PATH GARAGE_CONFIG_FILE=$work/garage.toml RUST_LOG=error

read -r port rpc < <(python3 -c '
import socket
print(*[each.getsockname()[1] for each in [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]])')
id=$(printf 'GK%024d' 1) secret=$(printf '%064d' 2)
cat >"$GARAGE_CONFIG_FILE" <<END
metadata_dir = "$work/meta"
data_dir = "$work/data"
replication_factor = 1
rpc_secret = "$secret"
rpc_bind_addr = "127.0.0.1:$rpc"
rpc_public_addr = "127.0.0.1:$rpc"
[s3_api]
s3_region = "garage"
api_bind_addr = "127.0.0.1:$port"
END
garage server &
server=$!
for _ in $(seq 300); do garage status >/dev/null 2>&1 && break || sleep 0.2; done
{
  garage layout assign -z home -c 1G "$(garage node id -q | cut -c1-16)"
  garage layout apply --version 1
  garage key import --yes -n example "$id" "$secret"
  garage bucket create small
  garage bucket allow --read --write small --key example
  garage bucket set-quotas small --max-size 1000
} >/dev/null

# put SECRET BYTES
put() {
  {
    head -c "$2" /dev/zero | curl -sS --noproxy '*' -X PUT --data-binary @- --aws-sigv4 aws:amz:garage:s3 -u "$id:$1" \
      -o "$work/answer" -w '%{http_code}\n' "http://127.0.0.1:$port/small/$2"
    grep -oP '(?<=<Code>)\w+|quota is reached' "$work/answer" || true
  } | paste -sd,
}
seen="fits=$(put "$secret" 10) full=$(put "$secret" 2000) wrong-key=$(put wrong 10)"
echo "$seen"
[ "$seen" = 'fits=200 full=403,AccessDenied,quota is reached wrong-key=403,AccessDenied' ]
