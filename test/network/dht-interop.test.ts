/** The DHT works with a peer that has the limits of rust-libp2p 0.57.1, for which a stand-in acts. */
import { createHash } from 'node:crypto'
import { noise } from '@chainsafe/libp2p-noise'
import { yamux } from '@chainsafe/libp2p-yamux'
import { generateKeyPair, publicKeyToProtobuf } from '@libp2p/crypto/keys'
import type { Stream } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { tcp } from '@libp2p/tcp'
import { lpStream } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { CID } from 'multiformats/cid'
import * as Digest from 'multiformats/hashes/digest'
import { writer } from 'protons-runtime'
import { expect, test } from 'vitest'
import { encodeProvider, encodeProviderRecord } from '../../src/network/discovery/kad.js'
import { dhtKeyOf, textOf } from '../../src/network/discovery/keys.js'
import { hasDhtPeers } from '../../src/network/discovery/search.js'
import { cleanUp, eventually } from '../support/temp.js'
import { providersOf, startHost } from './host-support.js'

const KAD = '/dps/kad/1.0.0'
const [ADD_PROVIDER, GET_PROVIDERS, PING] = [2, 3, 5]

function cidsOf(count: number): CID[] {
  const digestOf = (n: number) => createHash('sha256').update(`${n}`).digest()
  return Array.from({ length: count }, (_, n) =>
    CID.createV1(0x50, Digest.create(0x12, digestOf(n))),
  )
}

/** Encodes a protobuf message whose fields are all bytes. */
function message(...fields: [number, Uint8Array | string][]): Uint8Array {
  const out = writer()
  for (const [number, value] of fields) out.uint32((number << 3) | 2).bytes(Buffer.from(value))
  return out.finish()
}

/** Starts a DHT server without the ping protocol, which closes a stream on a DHT PING. */
async function rustLike({ signsRecord = false, isServer = true } = {}) {
  const privateKey = await generateKeyPair('Ed25519')
  const libp2p = await createLibp2p({
    privateKey,
    addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
    transports: [tcp()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
    connectionMonitor: { enabled: false },
  })
  cleanUp(() => libp2p.stop())
  const seen = { keys: [] as string[], lookups: 0, streamsMax: 0 }
  let streams = 0
  const serve = async (stream: Stream) => {
    seen.streamsMax = Math.max(seen.streamsMax, ++streams)
    const messages = lpStream(stream)
    for (;;) {
      const request = (await messages.read().catch(() => undefined))?.subarray()
      if (request === undefined || request[1] === PING) break
      if (request[1] === GET_PROVIDERS) seen.lookups++
      if (request[1] === ADD_PROVIDER) seen.keys.push(textOf(request.subarray(4, 38)))
      else await messages.write(request.subarray(0, 2))
    }
    streams--
    await stream.close()
  }
  const publicKey = publicKeyToProtobuf(privateKey.publicKey)
  const addr = libp2p.getMultiaddrs()[0]!
  // The signature is for another domain, so no other implementation can verify it.
  const legacyRecord = message(
    [1, publicKey],
    [2, '/libp2p/routing-state-record'],
    [3, message([1, libp2p.peerId.toMultihash().bytes])],
    [5, await privateKey.sign(Buffer.from('libp2p-routing-state'))],
  )
  const identify = async (stream: Stream) => {
    const fields: Parameters<typeof message> = [
      [1, publicKey],
      [2, addr.bytes],
    ]
    for (const protocol of libp2p.getProtocols()) fields.push([3, protocol])
    if (signsRecord) fields.push([8, legacyRecord])
    await lpStream(stream).write(message(...fields))
    await stream.close()
  }
  const startServing = () => libp2p.handle(KAD, serve, { maxInboundStreams: 1024 })
  await libp2p.handle('/ipfs/id/1.0.0', identify)
  if (isServer) await startServing()
  return { libp2p, addr: addr.toString(), seen, identify, startServing }
}

async function hostBeside({ addr }: { addr: string }) {
  const node = await startHost({ bootstrap: [addr] })
  await eventually('it is in the routing table', () => hasDhtPeers(node.host))
  return node
}

test('dht interop: a server that answers no ping of either kind gets each record once', async () => {
  const rust = await rustLike()
  const { discovery } = await hostBeside(rust)
  const cids = cidsOf(600)
  expect(await discovery.provide(cids)).toEqual({ peers: 1 })
  expect(discovery.status().waiting).toBe(0)
  expect(rust.seen.keys.sort()).toEqual(
    cids.map((cid) => textOf(dhtKeyOf(cid.multihash.bytes))).sort(),
  )
})

test('dht interop: concurrent lookups and announcements stay within 32 streams', async () => {
  const rust = await rustLike()
  const node = await hostBeside(rust)
  const cids = cidsOf(100)
  await Promise.all([
    ...cids.slice(0, 50).map((cid) => providersOf(node, cid)),
    ...cids.slice(50).map((cid) => node.discovery.provide([cid])),
  ])
  expect([rust.seen.lookups, rust.seen.keys.length]).toEqual([50, 50])
  expect(rust.seen.streamsMax).toBeLessThanOrEqual(32)
})

test('dht interop: a peer with a legacy signed record joins, even when it becomes a server later', async () => {
  await hostBeside(await rustLike({ signsRecord: true }))

  const rust = await rustLike({ signsRecord: true, isServer: false })
  const { host, addr } = await startHost()
  const identified = new Promise((resolve) =>
    host.libp2p.addEventListener('peer:identify', resolve),
  )
  const connection = await rust.libp2p.dial(multiaddr(addr))
  await identified
  expect(hasDhtPeers(host)).toBe(false)
  await rust.startServing()
  await rust.identify(await connection.newStream('/ipfs/id/push/1.0.0'))
  await eventually('it is in the routing table', () => hasDhtPeers(host))
})

test('dht interop: all requests of a client that closes its side at once are handled', async () => {
  const { libp2p, addr: own } = await rustLike({ isServer: false })
  const { host, addr } = await startHost()
  // The handler starts late, as it does when the peer store is slow.
  host.libp2p.use(KAD, async (stream, connection, next) => {
    await eventually('it is closed', () => stream.remoteWriteStatus === 'closed')
    next(stream, connection)
  })
  const provider = encodeProvider(libp2p.peerId.toMultihash().bytes, [multiaddr(own).bytes])
  const keys = cidsOf(20).map(({ multihash }) => multihash.bytes)
  const stream = await libp2p.dialProtocol(multiaddr(addr), KAD)
  const messages = lpStream(stream)
  for (const key of keys) stream.send(encodeProviderRecord(key, provider))
  await messages.write(Uint8Array.of(0x08, GET_PROVIDERS, ...message([2, keys.at(-1)!])))
  await stream.close()
  const response = Buffer.from((await messages.read()).subarray())
  expect(response.includes(Buffer.from(libp2p.peerId.toMultihash().bytes))).toBe(true)
})

test('dht interop: a stream that the client has finished is closed, not reset', async () => {
  const { libp2p } = await rustLike({ isServer: false })
  const { addr } = await startHost()
  const stream = await libp2p.dialProtocol(multiaddr(addr), KAD)
  const closed = new Promise<Error | undefined>((resolve) =>
    stream.addEventListener('close', ({ error }) => resolve(error)),
  )
  const messages = lpStream(stream)
  const key = cidsOf(1)[0]!.multihash.bytes
  await messages.write(Uint8Array.of(0x08, GET_PROVIDERS, ...message([2, key])))
  await messages.read()
  await stream.close()
  expect(await closed).toBeUndefined()
})

test('dht interop: a response with 40 peers that have many addresses is below 16 KiB', async () => {
  const { libp2p } = await rustLike({ isServer: false })
  const { host, addr } = await startHost()
  const key = cidsOf(1)[0]!.multihash.bytes
  const { routingTable } = host.libp2p.services.dht as unknown as {
    routingTable: { closestPeers(): unknown[] }
  }
  const multiaddrs = Array.from({ length: 16 }, (_, n) =>
    multiaddr(`/ip6/2001:db8::${n + 1}/udp/4101/quic-v1/webtransport`),
  )
  const peers: unknown[] = []
  for (let n = 0; n < 20; n++) {
    const peer = peerIdFromPrivateKey(await generateKeyPair('Ed25519'))
    await host.libp2p.peerStore.merge(peer, { multiaddrs })
    await host.store.putProvider([textOf(key)], peer.toString(), Date.now())
    peers.push(peer)
  }
  routingTable.closestPeers = () => peers
  const messages = lpStream(await libp2p.dialProtocol(multiaddr(addr), KAD))
  await messages.write(Uint8Array.of(0x08, GET_PROVIDERS, ...message([2, key])))
  const { byteLength } = await messages.read()
  expect(byteLength).toBeGreaterThan(15_000)
  expect(byteLength).toBeLessThanOrEqual(16 * 1024)
})
