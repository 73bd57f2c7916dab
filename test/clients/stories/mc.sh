# The client of MinIO, and with it the library minio-go. It has no conditional reads.
set -euo pipefail
trap 'echo "failed: $BASH_COMMAND" >&2' ERR
# The program of conda-forge doesn't know its version.
basename "$(dirname "$(command -v mc)")"/../conda-meta/minio-client-*.json | sed 's/minio-client-/mc /; s/-.*//'

bucket=dps/$1
odd='a/größe & <ü>+%'
mc alias set dps "$AWS_ENDPOINT_URL" "$AWS_ACCESS_KEY_ID" "$AWS_SECRET_ACCESS_KEY"
mc mb "$bucket"

head -c 33M /dev/urandom >large
mc cp large "$bucket/large"
mc stat "$bucket/large" | grep 'ETag.*-3'
mc cat "$bucket/large" | cmp - large
mc rm "$bucket/large"

mkdir -p files/a
printf 'some text' >"files/$odd"
touch files/empty
mc mirror -a files "$bucket"
mc mirror -a "$bucket" back
diff -r files back
printf 'a stream' | mc pipe "$bucket/streamed"
[ "$(mc cat "$bucket/streamed")" = 'a stream' ]
[ "$(mc cat --offset 5 "$bucket/$odd")" = text ]

shared() { mc share "$@" | sed -n 's/^Share: //p'; }
upload=$(shared upload "$bucket/form")
printf 'by form' >form
eval "${upload/<FILE>/form} --silent --fail"
[ "$(curl --silent "$(shared download "$bucket/form")")" = 'by form' ]

anonymous() { curl --silent --output /dev/null --write-out '%{http_code}' "$AWS_ENDPOINT_URL/$1"; }
mc anonymous set download "$bucket/streamed"
mc anonymous get "$bucket/streamed" | grep download
[ "$(anonymous "$1/streamed") $(anonymous "$1/form")" = '200 403' ]
mc anonymous set none "$bucket/streamed"
[ "$(anonymous "$1/streamed")" = 403 ]

[ "$(mc find "$bucket")" = "$(printf "$bucket/%s\n" "$odd" empty form streamed)" ]
mc rm --recursive --force "$bucket"
[ -z "$(mc ls "$bucket")" ]
mc rb "$bucket"
