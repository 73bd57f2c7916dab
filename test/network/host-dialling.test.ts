// @module-tag slow
/** Every way in which a node dials must race the peer's addresses. */
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { expect, test } from 'vitest'
import { parsePeerId } from '../../src/network/addresses/multiaddrs.js'
import { PING_PROTOCOL } from '../../src/network/host/libp2p.js'
import type { Host } from '../../src/network/host.js'
import { cleanUp, eventually, NEVER_MS } from '../support/temp.js'
import { disableLibp2pTimeouts, portOf, startHost } from './host-support.js'

/** Returns an address that accepts sockets and never answers. */
async function silentAddress(): Promise<{ addr: string; sockets: Socket[] }> {
  const sockets: Socket[] = []
  const server = createServer((socket) => sockets.push(socket.on('error', () => {}).resume()))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  cleanUp(() => {
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  return { addr: `/ip4/127.0.0.1/tcp/${(server.address() as AddressInfo).port}`, sockets }
}

/**
 * Starts two hosts without time limits, so that a dial which waits for the silent address never
 * ends.
 */
async function setUp() {
  const [{ host }, other, silent] = await Promise.all([
    startHost({ dialTimeoutMs: NEVER_MS }),
    startHost(),
    silentAddress(),
  ])
  disableLibp2pTimeouts()
  const working = `/ip4/127.0.0.1/tcp/${portOf(other.addr)}`
  return { host, peerId: other.host.peerId, silent, working }
}

const WAYS: Record<string, (host: Host, peerId: string) => Promise<unknown>> = {
  connect: (host, peerId) => host.connect(peerId),
  openStream: (host, peerId) => host.openStream(peerId, PING_PROTOCOL),
  openReservedStream: (host, peerId) => host.openReservedStream(peerId, PING_PROTOCOL),
  'libp2p itself, as for the DHT': (host, peerId) =>
    host.libp2p.dialProtocol(parsePeerId(peerId), host.kadProtocol),
}

test.each(Object.keys(WAYS))(
  'dialling: %s picks up a new address while another one hangs',
  async (way) => {
    const { host, peerId, silent, working } = await setUp()
    await host.learn(peerId, [silent.addr])
    const dialling = WAYS[way]!(host, peerId)
    await eventually('the first attempt', () => silent.sockets.length > 0)
    await host.learn(peerId, [working])
    await eventually('the connection', () => host.isConnected(peerId))
    await dialling
    await eventually('the end of the other attempt', () => silent.sockets[0]!.destroyed)
  },
)

test('dialling: stale addresses of a reserved connection are raced against the known ones', async () => {
  const { host, peerId, silent, working } = await setUp()
  await host.learn(peerId, [working])
  const opening = host.openReservedStream(peerId, PING_PROTOCOL, { addrs: [silent.addr] })
  await eventually('the connection', () => host.isConnected(peerId))
  await opening
})

test('dialling: a dial that joins a hung one retries a refused address', async () => {
  const { host, peerId, silent } = await setUp()
  let refused = 0
  const server = createServer((socket) => {
    refused++
    socket.destroy()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  cleanUp(() => void server.close())
  const { port } = server.address() as AddressInfo
  await host.learn(peerId, [`/ip4/127.0.0.1/tcp/${port}`, silent.addr])
  await eventually('two attempts', () => {
    host.connect(peerId).catch(() => {})
    return refused >= 2 && silent.sockets.length > 0
  })
  expect(silent.sockets).toHaveLength(1)
})
