/** Limits for strangers in libp2p's own protocols. The tests send little more than is allowed. */
import { createHash } from 'node:crypto'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { peerIdFromString } from '@libp2p/peer-id'
import { multiaddr } from '@multiformats/multiaddr'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { systemClock } from '../../src/base/index.js'
import { textOf } from '../../src/network/discovery/keys.js'
import { loadIdentity } from '../../src/network/host/identity.js'
import { KnownPeers } from '../../src/network/host/known-peers.js'
import { limitMessages } from '../../src/network/host/message-limit.js'
import { EvilPeer, field, KAD_PROTOCOL, lies, varint } from '../support/evil-peer.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import {
  disableLibp2pTimeouts,
  openTables,
  rawPeer,
  startHost,
  type TestHost,
} from './host-support.js'

const PUSH_PROTOCOL = '/ipfs/id/push/1.0.0'

async function strangerAt({ addr }: TestHost): Promise<EvilPeer> {
  return EvilPeer.start({ swarm: [addr], onRetrieve: lies.stall })
}

function multihashOf(text: string): Buffer {
  return Buffer.concat([Buffer.from([0x12, 32]), createHash('sha256').update(text).digest()])
}

/** One more address than is kept, in the network with this number. */
function madeUpAddrs(network: number): Uint8Array[] {
  return Array.from({ length: 17 }, (_, n) => multiaddr(`/ip4/10.0.${network}.${n}/tcp/4001`).bytes)
}

function addrsKept(at: TestHost, peerId: string): Promise<number> {
  return at.host.addrsOf(peerId).then(({ length }) => length)
}

test('strangers: at most 16 addresses of a peer are kept', async () => {
  const a = await startHost()
  const stranger = await strangerAt(a)
  const { peerId } = stranger
  await eventually('identified', async () => (await addrsKept(a, peerId)) > 0)
  await stranger.tell(a.addr, KAD_PROTOCOL, [stranger.record(multihashOf('a'), madeUpAddrs(0))])
  await eventually('kept from the DHT', async () => (await addrsKept(a, peerId)) === 16)
  // The address that the peer has signed is still among them.
  expect(await a.host.addrsOf(peerId)).toContain(stranger.addrs[0]?.replace(/\/p2p\/.*/, ''))

  const identify = madeUpAddrs(1).map((addr) => field(2, addr))
  await stranger.tell(a.addr, PUSH_PROTOCOL, [Buffer.concat(identify)])
  const hasSome = (addrs: string[]) => addrs.some((addr) => addr.startsWith('/ip4/10.0.1.'))
  await eventually('kept from identify', async () => hasSome(await a.host.addrsOf(peerId)))
  expect(await addrsKept(a, peerId)).toBeLessThanOrEqual(16)

  await a.host.learn(
    peerId,
    madeUpAddrs(2).map((bytes) => multiaddr(bytes).toString()),
  )
  expect(await addrsKept(a, peerId)).toBe(16)
  expect(a.host.known().find((known) => known.peerId === peerId)?.addrs.length ?? 0).toBeLessThan(
    17,
  )
})

test('strangers: an oversized DHT message closes its stream', async () => {
  const a = await startHost()
  const stranger = await strangerAt(a)
  const multihash = multihashOf('long')
  disableLibp2pTimeouts()
  const stream = await stranger.open(a.addr, KAD_PROTOCOL)
  // An unknown field makes it longer than the 16 KiB that are allowed.
  const record = Buffer.concat([stranger.record(multihash), field(15, Buffer.alloc(16 * 1024))])
  stream.send(Buffer.concat([varint(record.length), record]))
  await eventually('reset', () => stream.status === 'reset')
  const keys: string[] = []
  for await (const { key } of a.host.store.query({ prefix: '/dht/provider' })) {
    keys.push(key.toString())
  }
  expect(keys).toEqual([])
})

test('strangers: the provider records of one peer are limited', async () => {
  const a = await startHost({ providerRecords: { peerRecordsMax: 10 } })
  const [stranger, honest] = [await strangerAt(a), await strangerAt(a)]
  const records = (peer: EvilPeer, count: number) =>
    Array.from({ length: count }, (_, n) => peer.record(multihashOf(`${n}`)))
  const count = async ({ peerId }: EvilPeer) => {
    let found = 0
    for await (const { key } of a.host.store.query({ prefix: '/dht/provider' })) {
      if (key.toString().endsWith(peerId)) found += 1
    }
    return found
  }
  // On a busy machine, the node may end a stream that takes too long, and its records are lost.
  await eventually('honest records', async () => {
    await honest.tell(a.addr, KAD_PROTOCOL, records(honest, 10))
    return (await count(honest)) === 10
  })
  const last = textOf(multihashOf('10'))
  await eventually('the last record', async () => {
    await stranger.tell(a.addr, KAD_PROTOCOL, records(stranger, 11))
    for await (const _ of a.host.store.query({ prefix: `/dht/provider/${last}` })) return true
    return false
  })
  // The limit is applied with the next write, so one more record is sent.
  await eventually('no more than allowed', async () => {
    await stranger.tell(a.addr, KAD_PROTOCOL, [stranger.record(multihashOf('10'))])
    return (await count(stranger)) === 10
  })
  expect(await count(honest)).toBe(10)
})

test('strangers: no state is kept for departed peers', async () => {
  const a = await startHost({ addressAgeMs: 360 })
  const peers = async () => {
    const keys: string[] = []
    for await (const { key } of a.host.store.query({ prefix: '/peers' })) keys.push(`${key}`)
    return keys.length
  }
  const stranger = await strangerAt(a)
  await eventually('kept', async () => (await peers()) === 2)
  await stranger.stop()
  await eventually('only this node itself', async () => (await peers()) === 1)
})

test('strangers: their connections do not prevent a node from dialling a known peer', async () => {
  let dials = 0
  const server = createServer((socket) => {
    dials++
    socket.destroy()
  })
  cleanUp(() => void server.close())
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const { port } = server.address() as AddressInfo

  const dir = tempDir()
  const tables = await openTables(dir)
  const { peerId } = await loadIdentity(join(tempDir(), 'identity.key'))
  const known = new KnownPeers(tables.known, systemClock)
  await known.remember(peerId, [`/ip4/127.0.0.1/tcp/${port}`])
  await tables.close()

  const a = await startHost({ dir, redial: { minMs: 10, maxMs: 50, enoughPeers: 1 } })
  await rawPeer(a.addr)
  await eventually('the stranger is connected', () => a.host.peers().length === 1)
  const before = dials
  await eventually('the known peer is still dialled', () => dials > before + 2)
})

test('strangers: the DHT stores no values', async () => {
  const a = await startHost()
  const stranger = await strangerAt(a)
  const publicKey = peerIdFromString(stranger.peerId).toMultihash().digest
  const key = Buffer.concat([
    Buffer.from('/pk/'),
    peerIdFromString(stranger.peerId).toMultihash().bytes,
  ])
  const record = Buffer.concat([field(1, key), field(2, publicKey), field(5, Buffer.from('now'))])
  const put = Buffer.concat([Buffer.from([8, 0]), field(2, key), field(3, record)])
  disableLibp2pTimeouts()
  const stream = await stranger.open(a.addr, KAD_PROTOCOL)
  stream.send(Buffer.concat([varint(put.length), put]))
  await eventually('refused', () => stream.status === 'reset')
  const kept: string[] = []
  for await (const { key } of a.host.store.query({ prefix: '/dht/record' })) kept.push(`${key}`)
  expect(kept).toEqual([])
})

test('strangers: messages up to the limit pass in pieces of any size; a longer one does not', () => {
  fc.assert(
    fc.property(
      fc.array(fc.nat(300), { maxLength: 8 }),
      fc.option(fc.integer({ min: 301, max: 400 })),
      fc.array(fc.integer({ min: 1, max: 50 }), { minLength: 1 }),
      (lengths, tooLong, cuts) => {
        const target = new EventTarget() as EventTarget & { abort(): void }
        let aborted = false
        target.abort = () => {
          aborted = true
        }
        limitMessages(target as never, 300)
        let passed = 0
        target.addEventListener('message', (event) => {
          passed += (event as Event & { data: Uint8Array }).data.length
        })
        const honest = Buffer.concat(lengths.flatMap((n) => [varint(n), Buffer.alloc(n, 0xff)]))
        const bytes = tooLong === null ? honest : Buffer.concat([honest, varint(tooLong)])
        for (let at = 0, turn = 0; at < bytes.length; turn++) {
          const end = at + (cuts[turn % cuts.length] ?? 1)
          const event = Object.assign(new Event('message', { cancelable: true }), {
            data: bytes.subarray(at, end),
          })
          if (!aborted) target.dispatchEvent(event)
          at = end
        }
        expect(aborted).toBe(tooLong !== null)
        expect(passed).toBeLessThanOrEqual(honest.length + 4)
        if (tooLong === null) expect(passed).toBe(honest.length)
      },
    ),
  )
})
