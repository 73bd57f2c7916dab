/**
 * Shows why Raft uses its own connections: its messages arrive even when the ordinary connection is
 * blocked.
 */
import type { Connection, MessageStream, Stream } from '@libp2p/interface'
import { expect, test } from 'vitest'
import { FrameReader, FrameWriter } from '../../src/network/index.js'
import { eventually } from '../support/temp.js'
import { connect, connected, heartbeat, type Member, startMember } from './transport-support.js'

const MIB = 1024 * 1024
const BULK = '/dps/test-bulk/1.0.0'
const STREAMS = { maxInboundStreams: 8, maxOutboundStreams: 8 }

/** Sends bodies of 1 MiB without a pause, on as many streams as a download would use. */
async function flood(from: Member, to: Member) {
  const bulk = { arrived: 0, stopped: false }
  const take = (stream: Stream) => {
    new FrameReader(stream, {
      headerBytesMax: 64,
      bodyBytesMax: MIB,
      onHeader: (header) => ({ header: new Uint8Array(header), body: 'drop' }),
      onFrame: () => bulk.arrived++,
      onEnd: () => {},
      onError: () => {},
    })
  }
  await to.host.host.handle(BULK, take, STREAMS)
  const body = new Uint8Array(MIB)
  for (let i = 0; i < 4; i++) {
    const writer = new FrameWriter(await from.host.host.openStream(to.host.host.peerId, BULK))
    const next = () => {
      if (bulk.stopped) return
      writer.write({ header: new Uint8Array(1), body, onReleased: (ok) => ok && next() })
    }
    next()
    next()
  }
  return bulk
}

/**
 * The transports below the connections that carry a protocol, on the side of `at`. Two peers may
 * have two of them.
 */
function below(at: Member, protocol: string): MessageStream[] {
  const carries = ({ streams }: Connection) => streams.some((each) => each.protocol === protocol)
  const connections = at.host.host.libp2p.getConnections().filter(carries)
  return connections.map((each) => (each as unknown as { maConn: MessageStream }).maConn)
}

test('transport: messages arrive while bulk data blocks the ordinary connection', {
  tags: 'slow',
}, async () => {
  const [a, b] = [await startMember(), await startMember()]
  connect(a, b)
  await a.host.host.learn(b.host.host.peerId, [b.host.addr])
  await connected(a, b)
  // On a busy machine, the first attempt to connect may be replaced by a second one.
  for (const { unreachable } of [a, b]) unreachable.length = 0
  const bulk = await flood(a, b)
  await eventually('bulk flows', () => bulk.arrived > 20)
  const ordinary = below(b, BULK)
  for (const each of ordinary) {
    each.pause()
    // Prevent the reader of the stream from resuming it.
    each.resume = () => {}
  }
  // The streams still deliver what they have buffered. After that no bulk data arrives, but
  // messages do.
  for (let round = 1, still = 0; still < 20; round++) {
    const before = bulk.arrived
    a.transport.send([heartbeat(a, b, round)])
    b.transport.send([heartbeat(b, a, round)])
    await eventually('both heard', () => {
      return a.received.length === round && b.received.length === round
    })
    still = bulk.arrived === before ? still + 1 : 0
    expect(round, 'bulk stands still').toBeLessThan(300)
  }
  const { arrived } = bulk
  for (const each of ordinary) {
    Reflect.deleteProperty(each, 'resume')
    each.resume()
  }
  await eventually('bulk flows again', () => bulk.arrived > arrived + 20)
  bulk.stopped = true
  expect([...a.unreachable, ...b.unreachable]).toEqual([])
})
