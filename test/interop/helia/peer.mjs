/**
 * A Helia node on loopback that knows nobody. `.ci/run` installs its packages outside of the
 * project, and the test runs a copy of this file there.
 *
 *   peer.mjs add FOLDER                        prints `CID MULTIADDR`, and serves the folder until it is killed
 *   peer.mjs get FROM CID OUT                  saves a file or folder
 *   peer.mjs cat FROM CID/PATH OFFSET LENGTH   prints a range
 *
 * FROM is the multiaddr of a node (Bitswap), or the address of a trustless gateway.
 */
import { createWriteStream } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { withBitswap } from '@helia/bitswap'
import { withHTTP } from '@helia/http'
import { withLibp2pLight } from '@helia/libp2p'
import { globSource, unixfs } from '@helia/unixfs'
import { identify } from '@libp2p/identify'
import { noise } from '@libp2p/noise'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { multiaddr } from '@multiformats/multiaddr'
import { createHeliaLight } from 'helia'
import { CID } from 'multiformats/cid'

/** Helia's defaults would contact public peers. */
function lonePeer() {
  const libp2p = {
    addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
    transports: [tcp()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
    services: { identify: identify() },
  }
  return withLibp2pLight(createHeliaLight(), libp2p)
}

async function filesFrom(from) {
  if (from.startsWith('http')) {
    const local = { allowLocal: true, allowInsecure: true }
    const http = { delegatedRouters: [], recursiveGateways: [from], ...local }
    // Helia 7.1 asks a gateway only after another router has failed, here that of libp2p.
    return unixfs(await withHTTP(lonePeer(), http).start())
  }
  const helia = await withBitswap(lonePeer()).start()
  await helia.libp2p.dial(multiaddr(from))
  return unixfs(helia)
}

async function add(folder) {
  const helia = await withBitswap(lonePeer()).start()
  let root
  const source = globSource(dirname(folder), `${basename(folder)}/**`)
  // So small that a folder with many files becomes a tree of blocks.
  for await (root of unixfs(helia).addAll(source, { shardSplitThresholdBytes: 1024 }));
  console.log(`${root.cid} ${helia.libp2p.getMultiaddrs()[0]}`)
}

async function save(files, cid, out) {
  if ((await files.stat(cid)).type !== 'directory') {
    return pipeline(files.cat(cid), createWriteStream(out))
  }
  await mkdir(out)
  for await (const entry of files.ls(cid)) await save(files, entry.cid, join(out, entry.name))
}

async function get(from, cid, out) {
  await save(await filesFrom(from), CID.parse(cid), out)
  process.exit(0)
}

async function cat(from, target, offset, length) {
  const [cid, path] = target.split('/')
  const range = { path, offset: Number(offset), length: Number(length) }
  await pipeline((await filesFrom(from)).cat(CID.parse(cid), range), process.stdout)
  process.exit(0)
}

const [command, ...args] = process.argv.slice(2)
await { add, get, cat }[command](...args)
