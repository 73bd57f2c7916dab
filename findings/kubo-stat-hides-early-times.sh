#!/usr/bin/env bash
# Kubo 0.40.1: `files stat` reports no time for a file that was added with one before 1970.
#
# Guess:     `add --mtime`, whose help offers times before the epoch, and `files stat` agree.
# Behaviour: the time is stored, so it changes the CID, but `files stat` says that it is not set.
#            A time of exactly 0 is not stored at all.
# Seen:      86400: stored, 86400; 0: not stored, not set; -86400: stored, not set;
# For us:    `files stat` can't show that a node has no time, so compare CIDs when testing `--ipfs`.
#
# Needs micromamba. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
micromamba create -y -q -p "$work/kubo" -c conda-forge kubo=0.40.1 >/dev/null
export PATH=$work/kubo/bin:$PATH IPFS_PATH=$work/repo IPFS_TELEMETRY=off
ipfs init --empty-repo --profile test >/dev/null
echo hello >file
plain=$(ipfs --offline add -Q file)
seen=
for seconds in 86400 0 -86400; do
  cid=$(ipfs --offline add -Q --mtime="$seconds" file)
  [ "$cid" = "$plain" ] && stored='not stored' || stored=stored
  seen+="$seconds: $stored, $(ipfs --offline files stat --format '<mtime-secs>' "/ipfs/$cid"); "
done
echo "$seen"
[ "$seen" = '86400: stored, 86400; 0: not stored, not set; -86400: stored, not set; ' ]
