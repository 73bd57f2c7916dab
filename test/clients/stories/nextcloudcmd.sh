#!/usr/bin/env bash
# Two computers sync one folder. Arguments: the node's address, the user, the password, and a new folder.
set -euo pipefail
nextcloudcmd --version | sed -n 1p
url=$1 login=$2:$3 folder=$4
echo '*~' >exclude
converge() {
  for computer in a b a; do
    nextcloudcmd --non-interactive --exclude exclude -u "${login%%:*}" -p "${login#*:}" --path "$folder" $computer "$url" >log 2>&1 ||
      { tail -n 30 log >&2; exit 1; }
  done
  diff -r -x '.sync_*' a b
}

mkdir -p a/old b
curl -sf -u "$login" -X MKCOL "$url/dav$folder"
curl -sf -u "$login" -X PUT -d ancient "$url/dav$folder/ancient"
curl -sf -u "$login" -X PROPPATCH "$url/dav$folder/ancient" -o /dev/null \
  -d '<propertyupdate xmlns="DAV:"><set><prop><lastmodified>0</lastmodified></prop></set></propertyupdate>'
echo first >'a/old/größe & 100% #1'
echo gone >a/gone
head -c 110M /dev/urandom >a/chunked
# The client leaves files alone that have just changed.
find a -type f -exec touch -d yesterday {} +
converge
[ "$(cat b/ancient b/gone)" = ancientgone ]

mv a/old a/new
rm b/gone
echo edited >b/ancient
touch -d '1 hour ago' b/ancient
converge
[ "$(cat a/ancient b/new/*)" = $'edited\nfirst' ]
[ ! -e a/gone ]
