#!/usr/bin/env bash
# @libp2p/kad-dht 16.4.5: a slow server drops requests if the client has already closed its side.
#
# Guess:     the specification says that a server must handle further requests on a stream, so it stores all of 20
#            ADD_PROVIDER messages, whether or not the client closes the stream after the last one.
# Behaviour: if the client closes before the handler starts, which waits for a write to the peer store, the server
#            handles only the first request, and closes without an error. With a fast peer store, it gets all.
# Seen:      left-open=all closed=some
# For us:    a client closes only after a response, and src/network/host/kad-interop.ts makes our server read on.
#
# Needs npm and Node.js. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --no-save --prefix . node@24 libp2p@3.6.2 @libp2p/kad-dht@16.4.5 @libp2p/identify@4.1.19 @libp2p/ping@3.1.13 \
  @libp2p/tcp@11.0.30 @libp2p/noise@17.0.3 @libp2p/yamux@8.0.3
cat >main.mjs <<'JS'
import { setTimeout as sleep } from 'node:timers/promises'
import { identify } from '@libp2p/identify'
import { kadDHT } from '@libp2p/kad-dht'
import { noise } from '@libp2p/noise'
import { ping } from '@libp2p/ping'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { createLibp2p } from 'libp2p'
import { CID } from 'multiformats/cid'

const start = (services) => createLibp2p({
  addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] }, transports: [tcp()], connectionEncrypters: [noise()], streamMuxers: [yamux()], services,
})
const sized = (bytes) => [bytes.length, ...bytes]
async function stored(closes) {
  const server = await start({ identify: identify(), ping: ping(), dht: kadDHT({ clientMode: false }) })
  const merge = server.peerStore.merge.bind(server.peerStore)
  server.peerStore.merge = (...args) => sleep(50).then(() => merge(...args))
  const client = await start({})
  const provider = [0x0a, ...sized(client.peerId.toMultihash().bytes), 0x12, ...sized([4, 127, 0, 0, 1, 6, 0, 80])]
  const keys = Array.from({ length: 20 }, (_, n) => Uint8Array.of(0x12, 32, ...new Uint8Array(32).fill(n)))
  const stream = await client.dialProtocol(server.getMultiaddrs(), '/ipfs/kad/1.0.0')
  stream.send(Uint8Array.from(keys.flatMap((key) => sized([0x08, 2, 0x12, ...sized(key), 0x4a, ...sized(provider)]))))
  if (closes) await stream.close()
  await sleep(3000)
  let count = 0
  for (const key of keys) count += (await server.services.dht.providers.getProviders(CID.decode(key))).length
  console.error(`${count} of 20`)
  return count === 20 ? 'all' : 'some'
}
console.log(`left-open=${await stored(false)} closed=${await stored(true)}`)
process.exit()
JS
seen=$(node_modules/.bin/node main.mjs)
echo "$seen"
[ "$seen" = 'left-open=all closed=some' ]
