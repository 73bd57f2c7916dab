// @module-tag slow
/** Hosts that listen on QUIC. They have the same rules and limits as on TCP. */
import { once } from 'node:events'
import os from 'node:os'
import type { Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { describe, expect, test, vi } from 'vitest'
import { canLoadQuic, QUIC_LOOPBACK } from '../support/quic.js'
import { eventually } from '../support/temp.js'
import { startHost, type TestHost, type TestHostInit } from './host-support.js'

const MIB = 1024 * 1024
const DATA = '/dps/test/1.0.0'
const RESERVED = '/dps/test-reserved/1.0.0'
const LIMITS = { maxInboundStreams: 8, maxOutboundStreams: 8 }

const startQuic = (init: TestHostInit = {}) => startHost({ listen: [QUIC_LOOPBACK], ...init })

async function streamBetween(): Promise<{ sender: Stream; receiver: Stream; a: TestHost }> {
  const [a, b] = [await startQuic(), await startQuic()]
  const streams: Stream[] = []
  await b.host.handle(DATA, (stream) => void streams.push(stream), LIMITS)
  const sender = await a.host.openStream(await a.host.connect(b.addr), DATA)
  return { sender, receiver: await eventually('a stream', () => streams[0]), a }
}

describe.skipIf(!(await canLoadQuic()))('QUIC', () => {
  test("a wildcard listener reports the machine's current addresses", async () => {
    const { host } = await startQuic({ listen: ['/ip4/0.0.0.0/udp/0/quic-v1'] })
    const changed = { eth0: [{ address: '192.0.2.7', family: 'IPv4' }] }
    const spy = vi.spyOn(os, 'networkInterfaces').mockReturnValue(changed as never)
    try {
      expect(host.addrs()).toEqual([expect.stringMatching(/^\/ip4\/192\.0\.2\.7\/udp\/[1-9]/)])
    } finally {
      spy.mockRestore()
    }
  })

  test('a paused receiver slows down the sender, and loses nothing', async () => {
    const { sender, receiver, a } = await streamBetween()
    let received = 0
    receiver.addEventListener('message', ({ data }) => {
      received += data.byteLength
    })
    receiver.pause()
    // The window of a stream has 2 MiB.
    sender.send(new Uint8Array(3 * MIB))
    // Other streams go on meanwhile.
    for (let pings = 0; pings < 20; pings++) await a.host.ping(a.host.peers()[0]!.peerId)
    expect(receiver.readBufferLength).toBeLessThanOrEqual(4096)
    expect(sender.writableNeedsDrain).toBe(true)
    receiver.resume()
    await eventually('everything', () => received === 3 * MIB)
  })

  test('an aborted stream does not look complete to the peer', async () => {
    const { sender, receiver } = await streamBetween()
    const ended = Promise.race([once(receiver, 'close'), once(receiver, 'remoteCloseWrite')])
    sender.abort(new Error('test'))
    await ended
    expect(receiver.status).toBe('reset')
  })

  test('a reserved protocol gets its own connection', async () => {
    const [a, b] = [await startQuic(), await startQuic()]
    await b.host.handle(DATA, () => {}, LIMITS)
    await b.host.handle(RESERVED, () => {}, { ...LIMITS, reserveConnection: true })
    const peerId = await a.host.connect(b.addr)
    const data = await a.host.openStream(peerId, DATA)
    const { stream } = await a.host.openReservedStream(peerId, RESERVED)
    const [one, other] = [data, stream].map((each) =>
      a.host.libp2p.getConnections().find(({ streams }) => streams.includes(each)),
    )
    expect(other?.remoteAddr.toString()).toBe(b.addr)
    expect(one?.remoteAddr.toString()).toBe(b.addr)
    expect(other).not.toBe(one)
  })

  test('connection limits apply', async () => {
    const inbound = { loopbackPerSecond: 0 }
    const [closed, full] = [await startQuic({ inbound }), await startQuic({ maxConnections: 1 })]
    const [first, second] = [await startQuic(), await startQuic()]
    // The handshake succeeds, because the compiled module does it before the node is asked.
    const talk = async () => first.host.ping(await first.host.connect(closed.addr))
    await expect(talk()).rejects.toThrow()
    expect(closed.host.peers()).toEqual([])

    await first.host.connect(full.addr)
    const oldest = await eventually('the first peer', () => full.host.libp2p.getConnections()[0])
    // The DHT of the first peer may dial again, and take the only place back before this call
    // returns.
    await second.host.connect(full.addr).catch(() => {})
    await eventually('the first connection has been evicted', () => oldest.status !== 'open')
  })

  test('in a private cluster, only members take part in the DHT', async () => {
    const [member, stranger] = [await startQuic(), await startQuic()]
    const isMember = (peerId: string) => peerId === member.host.peerId
    const node = await startQuic({
      membersOnly: true,
      members: { isMember, names: () => new Map() },
    })
    const kadPing = async ({ host }: TestHost) => {
      const stream = await host.openStream(await host.connect(node.addr), node.host.kadProtocol)
      const messages = lpStream(stream)
      await messages.write(Uint8Array.of(8, 5))
      return await messages.read()
    }
    await expect(kadPing(member)).resolves.toBeDefined()
    await expect(kadPing(stranger)).rejects.toThrow()
  })

  test('a peer with both transports is dialled over TCP', async () => {
    const listen = [QUIC_LOOPBACK, '/ip4/127.0.0.1/tcp/0']
    const [a, b] = [await startHost({ listen }), await startHost({ listen })]
    await a.host.learn(b.host.peerId, b.host.addrs())
    await a.host.connect(b.host.peerId)
    expect(a.host.peers()[0]?.addr).toContain('/tcp/')
  })

  test('a node without QUIC explains why it cannot dial a QUIC address', async () => {
    const [a, b] = [await startHost(), await startQuic()]
    await expect(a.host.connect(b.addr)).rejects.toThrow('this node uses only TCP')
  })

  test('a port in use is reported', async () => {
    const { addr } = await startQuic()
    const listen = [addr.replace(/\/p2p\/.*/, '')]
    await expect(startHost({ listen })).rejects.toThrow(/^port \d+ is in use/)
  })
})
