import '../../src/network/host/polyfill.js'
import { Socket } from 'node:net'
import { noise } from '@chainsafe/libp2p-noise'
import { generateKeyPair } from '@libp2p/crypto/keys'
import type { MessageStream } from '@libp2p/interface'
import { defaultLogger } from '@libp2p/logger'
import { multiaddrConnectionPair } from '@libp2p/utils'
import { expect, onTestFinished, test, vi } from 'vitest'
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

test('noise: the pieces of a message take one write of the socket', async () => {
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
