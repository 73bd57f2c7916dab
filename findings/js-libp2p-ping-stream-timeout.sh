#!/usr/bin/env bash
# @libp2p/ping 3.1.13 and Kubo 0.40.1: a series of pings fails after ten seconds.
#
# Guess:     the specification lets a client repeat pings on one stream, as Go and Rust do, so `ipfs ping -n 15`
#            gets 15 responses from a js-libp2p peer.
# Behaviour: the server's timeout covers the whole stream instead of one ping, and resets it while it is in use.
# Seen:      of-5=all of-15=some
# For us:    a node behaves the same way. Its connections are not affected, so there is no workaround.
#
# Needs micromamba, npm and Node.js. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"
micromamba create -y -q -p "$work/kubo" -c conda-forge kubo=0.40.1 >/dev/null
npm install --silent --no-save --prefix . node@24 libp2p@3.6.2 @libp2p/ping@3.1.13 @libp2p/tcp@11.0.30 @libp2p/noise@17.0.3 @libp2p/yamux@8.0.3
cat >main.mjs <<'JS'
import { noise } from '@libp2p/noise'
import { ping } from '@libp2p/ping'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { createLibp2p } from 'libp2p'

const node = await createLibp2p({
  addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] }, transports: [tcp()], connectionEncrypters: [noise()], streamMuxers: [yamux()],
  services: { ping: ping() },
})
console.log(node.getMultiaddrs()[0].toString())
JS
export PATH=$work/kubo/bin:$PATH IPFS_PATH=$work/repo IPFS_TELEMETRY=off
ipfs init --empty-repo --profile test >/dev/null
node_modules/.bin/node main.mjs >addr &
ipfs daemon >log 2>&1 &
for _ in $(seq 60); do [ -s addr ] && grep -q 'is ready' log && break; sleep 1; done
pongs() {
  local count
  count=$(ipfs ping -n "$1" "$(cat addr)" 2>&1 | grep -c 'Pong received' || true)
  echo "$count of $1" >&2
  [ "$count" = "$1" ] && echo all || echo some
}
seen="of-5=$(pongs 5) of-15=$(pongs 15)"
echo "$seen"
[ "$seen" = 'of-5=all of-15=some' ]
