#!/usr/bin/env bash
# rclone with the vendor nextcloud. Arguments: the node's address, the user, the password, and a new folder.
set -euo pipefail
rclone version | sed -n 1p
export RCLONE_CONFIG_N_TYPE=webdav RCLONE_CONFIG_N_VENDOR=nextcloud RCLONE_CONFIG_N_USER=$2 RCLONE_RETRIES=1
export RCLONE_CONFIG_N_URL=$1/remote.php/dav/files/$2 RCLONE_CONFIG_N_PASS=$(rclone obscure -- "$3")
remote=n:$4
mkdir here
fill() {
  head -c 4096 /dev/urandom >'here/größe #1'
  head -c 11M /dev/urandom >here/chunked
  head -c 100 /dev/urandom >here/other
}
same() {
  rm -rf back
  rclone sync "$remote" back
  diff -r here back
}

fill
rclone sync --checksum here "$remote"
# Edits that keep the size, also of a file that came in another way.
fill
head -c 100 /dev/urandom | curl -sf -u "$2:$3" -T - "$1/dav$4/other"
rclone sync --checksum here "$remote"
same
diff <(rclone sha1sum "$remote" | sort) <(cd here && sha1sum -- * | sort)

touch -d 2001-01-01 here/other
rclone sync here "$remote"
same
[ "$(stat -c %Y back/other)" = "$(stat -c %Y here/other)" ]
echo streamed | rclone rcat "$remote/a"
rclone moveto "$remote/a" "$remote/deep/b"
[ "$(rclone cat "$remote/deep/b")" = streamed ]
rclone about n: >/dev/null
rclone purge "$remote"
