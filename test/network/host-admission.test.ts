/** A host whose places for connections are all taken still accepts a new peer. */
import { connect, type Socket } from 'node:net'
import type { Connection } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { expect, test } from 'vitest'
import { leastUseful } from '../../src/network/host/admission.js'
import type { RawPeer } from '../support/raw-peer.js'
import { cleanUp, eventually } from '../support/temp.js'
import { disableLibp2pTimeouts, portOf, rawPeer, startHost } from './host-support.js'

/** A TCP connection that never sends anything. */
async function silentSocket(addr: string): Promise<Socket> {
  const socket = connect(portOf(addr), '127.0.0.1')
  cleanUp(() => void socket.destroy())
  socket.on('error', () => {})
  await new Promise((resolve) => socket.once('connect', resolve))
  return socket
}

test('admission: an unfinished handshake is evicted for a new one, and expires after the dial timeout', async () => {
  const a = await startHost({ maxPendingInbound: 2, dialTimeoutMs: 600_000 })
  const sockets: Socket[] = []
  for (let count = 0; count < 3; count++) sockets.push(await silentSocket(a.addr))
  await eventually('all but two are closed', () => {
    return sockets.filter(({ closed }) => !closed).length === 2
  })
  const b = await startHost()
  await b.host.connect(a.addr)
  expect(a.host.isConnected(b.host.peerId)).toBe(true)

  const brief = await startHost({ dialTimeoutMs: 200 })
  disableLibp2pTimeouts({ exceptMs: 200 })
  const socket = await silentSocket(brief.addr)
  await eventually('it is closed', () => socket.closed)
})

test('admission: a stranger is evicted for a new peer, but a member is not', async () => {
  const member = await startHost()
  const members = { isMember: (id: string) => id === member.host.peerId, names: () => new Map() }
  const a = await startHost({ maxConnections: 6, members })
  await member.host.connect(a.addr)
  const strangers: RawPeer[] = []
  for (let count = 0; count < 5; count++) strangers.push(await rawPeer(a.addr))
  const honest = await startHost()
  await honest.host.connect(a.addr)
  await eventually(
    'strangers had to go',
    () => strangers.filter((peer) => !peer.isCutOff).length <= 4,
  )
  expect(await honest.host.ping(a.host.peerId)).toBeGreaterThan(0)
  expect(a.host.isConnected(member.host.peerId)).toBe(true)
  expect(a.host.peers().length).toBeLessThanOrEqual(6)
})

interface Made {
  from: string
  direction?: 'inbound' | 'outbound'
  /** Protocols of the connection's streams. */
  uses?: string[]
  isKept?: boolean
}

let made = 0
const kept = new WeakSet<Connection>()
function connectionOf({ from, direction = 'inbound', uses = [], isKept = false }: Made) {
  const connection = {
    id: String(made++),
    status: 'open',
    direction,
    remoteAddr: multiaddr(`/ip4/${from}/tcp/4101`),
    streams: uses.map((protocol) => ({ protocol })),
    timeline: { open: made },
  } as unknown as Connection
  if (isKept) kept.add(connection)
  return connection
}

/**
 * Returns the index in `others` of the connection that is closed, 'fresh' for the new one, or
 * `undefined` if none is.
 */
function victimOf(fresh: Made, others: Made[], maxConnections: number) {
  const connections = others.map(connectionOf)
  const last = connectionOf(fresh)
  const isKept = (connection: Connection) => kept.has(connection)
  const victim = leastUseful(last, connections, maxConnections, isKept)
  if (victim === last) return 'fresh'
  return victim && connections.indexOf(victim)
}

const CHUNKS = '/dps/chunk/1.0.0'

test.each<[string, Made, Made[], number, number | 'fresh' | undefined]>([
  ['nobody while there is room', { from: '1.0.0.1' }, [{ from: '1.0.0.2' }], 4, undefined],
  [
    'one of the address with the most',
    { from: '1.0.0.9' },
    [{ from: '1.0.0.1' }, { from: '1.0.0.2' }, { from: '1.0.0.2' }, { from: '1.0.0.3' }],
    4,
    1,
  ],
  [
    'an idle one rather than one in use',
    { from: '1.0.0.9' },
    [
      { from: '1.0.0.2', uses: [CHUNKS] },
      { from: '1.0.0.2', uses: ['/ipfs/id/1.0.0'] },
    ],
    2,
    1,
  ],
  [
    'one of its own address that has half of the places, though there is room',
    { from: '1.0.0.1' },
    [{ from: '1.0.0.2' }, { from: '1.0.0.1' }, { from: '1.0.0.1' }],
    4,
    1,
  ],
  [
    'no member',
    { from: '1.0.0.9' },
    [{ from: '1.0.0.1', isKept: true }, { from: '1.0.0.1', isKept: true }, { from: '1.0.0.2' }],
    3,
    2,
  ],
  [
    'the stranger itself where all others are members',
    { from: '1.0.0.9' },
    [{ from: '1.0.0.1', isKept: true }],
    1,
    'fresh',
  ],
  [
    'nobody for a member among members',
    { from: '1.0.0.9', isKept: true },
    [{ from: '1.0.0.1', isKept: true }],
    1,
    undefined,
  ],
  [
    'one of those that came, where they are more than those this node chose',
    { from: '1.0.0.9', direction: 'outbound' },
    [{ from: '1.0.0.1', direction: 'outbound' }, { from: '1.0.0.2' }, { from: '1.0.0.3' }],
    3,
    1,
  ],
])('admission: a slot is freed by %s', (_, fresh, others, max, victim) => {
  expect(victimOf(fresh, others, max)).toBe(victim)
})
