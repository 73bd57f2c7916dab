import type { Connection, DialOptions, Stream } from '@libp2p/interface'
import { expect, test } from 'vitest'
import { DpsError, protocolId } from '../../src/base/index.js'
import type { DpsLibp2p } from '../../src/network/host/libp2p.js'
import { ReservedConnections } from '../../src/network/host/reserved.js'

const PEER = '12D3KooWGC6TvWhfapngX6wvJHMYvKpDMXPb3ZnCZ6dMoaMtimQ5'
const RAFT = protocolId('raft')
const CHUNK = '/dps/chunk/1.0.0'
const signal = new AbortController().signal

interface FakeConnection extends Connection {
  status: 'open' | 'closed'
  streams: Stream[]
}

function fakeConnection(): FakeConnection {
  const connection = {
    status: 'open',
    streams: [] as Stream[],
    newStream: async (protocol: string) => {
      const stream = {
        protocol,
        abort: () => {
          connection.streams = connection.streams.filter((each) => each !== stream)
        },
      } as unknown as Stream
      connection.streams.push(stream)
      return stream
    },
    close: async () => {
      connection.status = 'closed'
    },
  }
  return connection as unknown as FakeConnection
}

/**
 * The connections in `dialled` are returned in order, because libp2p also returns dials that were
 * already running.
 */
function world(...dialled: FakeConnection[]) {
  const open: FakeConnection[] = []
  const forced: unknown[] = []
  const dial = async (_target: unknown, { force, signal }: DialOptions = {}) => {
    await Promise.resolve()
    signal?.throwIfAborted()
    forced.push(force)
    const next = dialled.shift()
    if (next === undefined) throw new DpsError('UNAVAILABLE', 'nobody there')
    if (!open.includes(next)) open.push(next)
    return next
  }
  const libp2p = { dial, peerStore: { merge: async () => {} } } as unknown as DpsLibp2p
  const own = new ReservedConnections({
    connectionsOf: () => open,
    libp2p: () => libp2p,
    routes: { connect: (_target, signal, dial) => dial(signal) },
  })
  const shared = () => own.openShared(PEER, CHUNK, signal)
  return { own, open, forced, shared, raft: () => own.openReserved(PEER, RAFT, [], signal) }
}

const protocols = (connection: FakeConnection) => connection.streams.map(({ protocol }) => protocol)

test('reserved connections: other protocols dial a new one when only a reserved one exists', async () => {
  const [first, second] = [fakeConnection(), fakeConnection()]
  const { raft, shared, forced } = world(first, second)
  await raft()
  await shared()
  await shared()
  expect(protocols(first)).toEqual([RAFT])
  expect(protocols(second)).toEqual([CHUNK, CHUNK])
  expect(forced).toEqual([true, true])
})

test('reserved connections: a connection from a coalesced dial is either reserved or shared', async () => {
  const [first, second] = [fakeConnection(), fakeConnection()]
  const one = world(first, first, second)
  await one.raft()
  await one.shared()
  expect([protocols(first), protocols(second)]).toEqual([[RAFT], [CHUNK]])
  const [third, fourth] = [fakeConnection(), fakeConnection()]
  const two = world(third, third, fourth)
  await two.shared()
  await two.raft()
  expect([protocols(third), protocols(fourth)]).toEqual([[CHUNK], [RAFT]])
})

test('reserved connections: an inbound one is used in both directions, unless others use it', async () => {
  const [free, used] = [fakeConnection(), fakeConnection()]
  const { own, open, raft, shared } = world()
  open.push(used)
  await shared()
  expect(own.claim(used)).toBe(false)
  open.push(free)
  expect(own.claim(free)).toBe(true)
  await raft()
  expect(protocols(free)).toEqual([RAFT])
})

test('reserved connections: aborting a stream closes its connection, unless others use it', async () => {
  const [lone, crowded] = [fakeConnection(), fakeConnection()]
  const { raft, open } = world(lone, crowded)
  const error = new DpsError('UNAVAILABLE', 'dead')
  const first = await raft()
  first.cut(error)
  expect(lone.status).toBe('closed')
  open.splice(0)
  const second = await raft()
  await crowded.newStream(CHUNK)
  await crowded.newStream('/ipfs/id/1.0.0')
  second.cut(error)
  expect(crowded.status).toBe('open')
  expect(protocols(crowded)).toEqual([CHUNK, '/ipfs/id/1.0.0'])
  // The connection is no longer reserved.
  await expect(raft()).rejects.toThrow('nobody there')
})

test('reserved: concurrent calls to a peer with only a reserved connection share one dial', async () => {
  const { raft, shared, open } = world(fakeConnection(), fakeConnection(), fakeConnection())
  await raft()
  await Promise.all([shared(), shared(), shared()])
  expect(open.map(({ streams }) => streams.length)).toEqual([1, 3])
})

test('reserved: a shared dial is repeated if its first caller gives up', async () => {
  const { own, raft, shared } = world(fakeConnection(), fakeConnection())
  await raft()
  const first = own.openShared(PEER, CHUNK, AbortSignal.abort(new Error('gave up')))
  const [gaveUp, waited] = await Promise.allSettled([first, shared()])
  expect([gaveUp.status, waited.status]).toEqual(['rejected', 'fulfilled'])
})
