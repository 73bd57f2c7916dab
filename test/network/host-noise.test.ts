import '../../src/network/workarounds/polyfill.js'
import { randomBytes } from 'node:crypto'
import { Socket } from 'node:net'
import { noise } from '@chainsafe/libp2p-noise'
import { generateKeyPair } from '@libp2p/crypto/keys'
import type { MessageStream } from '@libp2p/interface'
import { defaultLogger } from '@libp2p/logger'
import { tcp } from '@libp2p/tcp'
import { multiaddrConnectionPair } from '@libp2p/utils'
import { createLibp2p } from 'libp2p'
import { expect, onTestFinished, test, vi } from 'vitest'
import { nodeNoise } from '../../src/network/workarounds/noise.js'
import { nodeYamux } from '../../src/network/workarounds/yamux.js'
import { eventually } from '../support/temp.js'
import { bareNode } from './calls-support.js'

async function secure(): Promise<[MessageStream, MessageStream]> {
  const [near, far] = multiaddrConnectionPair()
  const make = async () => {
    const privateKey = await generateKeyPair('Ed25519')
    const upgrader = { getStreamMuxers: () => new Map() }
    const create = noise() as unknown as (parts: object) => {
      secureInbound(connection: object, options: object): Promise<{ connection: MessageStream }>
      secureOutbound(connection: object, options: object): Promise<{ connection: MessageStream }>
    }
    return create({ privateKey, upgrader, logger: defaultLogger() })
  }
  const options = { signal: AbortSignal.timeout(10_000), skipStreamMuxerNegotiation: true }
  const [one, other] = await Promise.all([make(), make()])
  const [from, to] = await Promise.all([
    one.secureOutbound(near, options),
    other.secureInbound(far, options),
  ])
  return [from.connection, to.connection]
}

test('noise: the pieces of a message are sent in one socket write', async () => {
  const [near, far] = await Promise.all([bareNode(), bareNode()])
  await far.libp2p.handle('/sink', () => {})
  const stream = await near.libp2p.dialProtocol(far.libp2p.getMultiaddrs(), '/sink')
  const spies = [vi.spyOn(Socket.prototype, '_write'), vi.spyOn(Socket.prototype, '_writev')]
  onTestFinished(() => void vi.restoreAllMocks())
  const writes = () => spies.map((spy) => spy.mock.calls.length)
  stream.send(new Uint8Array(2000))
  expect(writes()).toEqual([1, 0])
  stream.send(new Uint8Array(200_000))
  expect(writes()).toEqual([1, 1])
})

test('noise: packets of any size arrive unchanged', async () => {
  const [from, to] = await secure()
  let received = 0
  let sum = 0
  to.addEventListener('message', ({ data }) => {
    received += data.byteLength
    for (const byte of data.subarray()) sum += byte
  })
  let sent = 0
  let expected = 0
  for (const size of [1, 255, 256, 65_519, 65_520, 200_000, 1]) {
    from.send(new Uint8Array(size).fill(size % 251))
    sent += size
    expected += size * (size % 251)
  }
  await eventually('all arrived', () => received === sent)
  expect(sum).toBe(expected)
})

test('noise: the ciphertext is freed at both ends, and small packets in between stay intact', async () => {
  const create = async () => {
    const node = await createLibp2p({
      addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
      transports: [tcp()],
      connectionEncrypters: [nodeNoise()],
      streamMuxers: [nodeYamux()],
    })
    onTestFinished(() => node.stop())
    return node
  }
  const [near, far] = await Promise.all([create(), create()])
  const received: Uint8Array[] = []
  await far.handle('/sink', (stream) => {
    stream.addEventListener('message', ({ data }) => {
      received.push(...(data instanceof Uint8Array ? [data] : data))
    })
  })
  const stream = await near.dialProtocol(far.getMultiaddrs(), '/sink')
  const writes = vi.spyOn(Socket.prototype, '_writev')
  const reads = vi.spyOn(Socket.prototype, 'push')
  onTestFinished(() => void vi.restoreAllMocks())
  const sent = Array.from({ length: 16 }, (_, at) => randomBytes(at % 2 === 0 ? 100_000 : 100))
  for (const bytes of sent) stream.send(bytes)
  const all = Buffer.concat(sent)
  await eventually('all arrived', () => Buffer.concat(received).equals(all))
  // Node.js has replaced each entry of a write by its buffer.
  const written = writes.mock.calls.flatMap(([chunks]) => chunks as unknown as Uint8Array[])
  for (const buffers of [written, reads.mock.calls.map(([bytes]) => bytes as Uint8Array)])
    await eventually(
      'they are freed',
      () => buffers.filter(({ length }) => length === 0).length > 5,
    )
})
