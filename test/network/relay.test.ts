// @module-tag slow
/** Connections between two members that only a third one can reach. */

import { noise } from '@chainsafe/libp2p-noise'
import { circuitRelayTransport } from '@libp2p/circuit-relay-v2'
import { identify } from '@libp2p/identify'
import type { Stream } from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import { streamPair } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { expect, test } from 'vitest'
import { CallClient } from '../../src/network/calls/client.js'
import { CallServer } from '../../src/network/calls/server.js'
import { joinStreams } from '../../src/network/relay/forward.js'
import { limitedYamux } from '../../src/network/workarounds/yamux.js'
import { silentLog } from '../../src/observability/index.js'
import { cleanUp, eventually } from '../support/temp.js'
import { startHost } from './host-support.js'

const MIB = 1024 * 1024
const PROTOCOL = '/dps/test/1.0.0'
const LIMITS = { maxInboundStreams: 8, maxOutboundStreams: 8 }

/** Two hosts that can't be reached, both connected to a third one. */
async function apart() {
  const ids = new Set<string>()
  const members = { isMember: (peerId: string) => ids.has(peerId), names: () => new Map() }
  const relay = await startHost({ members })
  // Nothing listens at this address.
  const announce = ['/ip4/127.0.0.1/tcp/9']
  const [a, b] = [await startHost({ members, announce }), await startHost({ members, announce })]
  for (const { host } of [relay, a, b]) ids.add(host.peerId)
  const streams: Stream[] = []
  await b.host.handle(PROTOCOL, (stream) => void streams.push(stream), LIMITS)
  await a.host.connect(relay.addr)
  await b.host.connect(relay.addr)
  return { relay, a, b, ids, streams }
}

test('relay: members can communicate through a third member, but strangers cannot', async () => {
  const { relay, a, b, ids } = await apart()
  expect(await a.host.ping(b.host.peerId)).toBeGreaterThan(0)
  const through = `${relay.addr}/p2p-circuit/p2p/${b.host.peerId}`
  expect(a.host.peers().find(({ peerId }) => peerId === b.host.peerId)?.addr).toBe(through)

  const stranger = await startHost()
  await stranger.host.connect(relay.addr)
  await expect(stranger.host.ping(b.host.peerId)).rejects.toMatchObject({ code: 'UNAVAILABLE' })

  // A member that was removed can't open further connections.
  await a.host.disconnect(b.host.peerId)
  ids.delete(a.host.peerId)
  await expect(a.host.ping(b.host.peerId)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
})

test('relay: an open connection is closed when one of its members is removed', async () => {
  const { a, b, ids, streams } = await apart()
  const sender = await a.host.openStream(b.host.peerId, PROTOCOL)
  const receiver = await eventually('a stream', () => streams[0])
  let received = 0
  receiver.addEventListener('message', () => received++)
  ids.delete(a.host.peerId)
  sender.send(new Uint8Array(1))
  await eventually('its end', () => received > 0 || !b.host.isConnected(a.host.peerId))
  expect(received).toBe(0)
})

test('relay: interoperates with other circuit relay v2 implementations', async () => {
  const { relay, b, ids } = await apart()
  const other = await createLibp2p({
    addresses: { listen: [] },
    transports: [tcp(), circuitRelayTransport()],
    connectionEncrypters: [noise()],
    streamMuxers: [limitedYamux({}, 2 * MIB)],
    services: { identify: identify() },
  })
  cleanUp(() => other.stop())
  const through = multiaddr(`${relay.addr}/p2p-circuit/p2p/${b.host.peerId}`)
  await expect(other.dial(through)).rejects.toThrow('PERMISSION_DENIED')
  ids.add(other.peerId.toString())
  const connection = await other.dial(through)
  expect(connection.remotePeer.toString()).toBe(b.host.peerId)
  expect(connection.limits).toBeUndefined()
})

test('relay: a slow receiver slows down the sender', async () => {
  const { a, b, streams } = await apart()
  const sender = await a.host.openStream(b.host.peerId, PROTOCOL)
  const receiver = await eventually('a stream', () => streams[0])
  let received = 0
  receiver.addEventListener('message', ({ data }) => {
    received += data.byteLength
  })
  receiver.pause()
  const total = 16 * MIB
  let sent = 0
  const send = () => {
    while (sent < total && sender.writeBufferLength < MIB) {
      sender.send(new Uint8Array(MIB / 4))
      sent += MIB / 4
    }
  }
  sender.addEventListener('drain', () => queueMicrotask(send))
  sender.addEventListener('idle', () => queueMicrotask(send))
  send()
  // It stops while the windows and buffers on the way are full.
  let before = -1
  await eventually(
    'the sender to wait',
    () => {
      const stands = sent === before
      before = sent
      return stands
    },
    { everyMs: 500 },
  )
  expect(sent).toBeLessThan(12 * MIB)
  expect(received).toBe(0)
  receiver.resume()
  await eventually('everything', () => received === total)
})

test('relay: forwards the last bytes of a sender that finished while paused', async () => {
  const [[sender, fromSender], [toReceiver, receiver]] = [await streamPair(), await streamPair()]
  joinStreams(fromSender, toReceiver, { isAllowed: () => true })
  fromSender.pause()
  sender.send(new Uint8Array(1000))
  await sender.close()
  await eventually('the end at the relay', () => fromSender.remoteWriteStatus === 'closed')
  fromSender.resume()
  let received = 0
  for await (const data of receiver) received += data.byteLength
  expect(received).toBe(1000)
})

test('relay: a direct connection takes over when it becomes possible, and no call fails', async () => {
  const { a, b } = await apart()
  let answer = () => {}
  const mayAnswer = new Promise<void>((resolve) => {
    answer = resolve
  })
  let begun = 0
  const wait = async () => {
    begun++
    await mayAnswer
    return { payload: new Uint8Array(0) }
  }
  const init = { protocol: '/dps/test-calls/1.0.0', maxBodyBytes: 0 }
  const server = new CallServer(
    { streams: b.host, log: silentLog },
    { ...init, handlers: { wait } },
  )
  const client = new CallClient(
    { streams: a.host, log: silentLog },
    { ...init, idleTimeoutMs: 600_000 },
  )
  cleanUp(() => Promise.all([client.stop(), server.stop()]).then(() => {}))
  await server.start()
  const reserved = '/dps/test-reserved/1.0.0'
  await b.host.handle(reserved, () => {}, { ...LIMITS, reserveConnection: true })
  const call = client.call(b.host.peerId, 'wait', {}, { timeoutMs: 150_000 })
  await eventually('the call', () => begun === 1)
  const { stream } = await a.host.openReservedStream(b.host.peerId, reserved)
  const connections = () =>
    a.host.libp2p.getConnections().filter(({ remotePeer }) => `${remotePeer}` === b.host.peerId)
  expect(connections().some(({ direct }) => direct)).toBe(false)

  const realAddrs = b.host.libp2p.services.connector.listenAddrs().map(String)
  const isReplaced = async () => {
    // Each new connection makes the host forget this address again.
    await a.host.learn(b.host.peerId, realAddrs)
    return stream.status !== 'open' && connections().filter(({ direct }) => direct).length >= 2
  }
  await eventually('a direct connection for each purpose', isReplaced, { timeoutMs: 90_000 })
  answer()
  await call
  await eventually('no relayed connection', () => connections().every(({ direct }) => direct))
  await client.call(b.host.peerId, 'wait')
})
