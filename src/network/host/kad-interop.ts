/**
 * Keeps kad-dht from relying on behaviour that only js-libp2p has. `docs/internals/network.md` lists
 * the differences between the implementations.
 */
import type { Connection, DialTarget, Stream, StreamHandler } from '@libp2p/interface'
import type { KadDHTComponents } from '@libp2p/kad-dht'
import { type AbortOptions, Limit, raceSignal } from '../../base/index.js'
import { withMembers } from './proxy.js'

/**
 * Maximum number of DHT streams that are open on one connection. rust-libp2p drops those beyond 32.
 * The margin is for streams that we have closed and the peer has not.
 */
const STREAMS_MAX = 24

/** Returns the components with which to create a kad-dht service for `protocol`. */
export function interoperable(components: KadDHTComponents, protocol: string): KadDHTComponents {
  const { connectionManager, events, registrar } = components
  events.addEventListener('connection:open', ({ detail }) => queueStreams(detail, protocol))
  // kad-dht admits a peer to its routing table only after a ping. That protocol is optional, and
  // rust-libp2p serves one ping at a time, so check that the peer accepts a DHT stream instead.
  const ping = async (peer: DialTarget, options: AbortOptions = {}) => {
    const startMs = performance.now()
    const connection = await connectionManager.openConnection(peer, options)
    try {
      await (await connection.newStream(protocol, options)).close(options)
    } catch (error) {
      // A peer that resets the stream is alive. Members do that until they learn that we joined.
      const isRefused = (error as Error).name === 'UnsupportedProtocolError'
      if (isRefused || options.signal?.aborted || connection.status !== 'open') throw error
    }
    return performance.now() - startMs
  }
  const handle: typeof registrar.handle = (name, handler, options) =>
    registrar.handle(name, readingToTheEnd(handler), options)
  return withMembers(components, { ping: { ping }, registrar: withMembers(registrar, { handle }) })
}

/**
 * If the peer closes its side before the handler starts, kad-dht handles only the first request.
 * This makes it continue until a read finds the end.
 */
function readingToTheEnd(handler: StreamHandler): StreamHandler {
  return async (stream, connection) => {
    try {
      // The logger is a function with members, which the proxy would lose by binding it.
      await handler(withMembers(stream, { readStatus: 'readable', log: stream.log }), connection)
    } catch (error) {
      if ((error as Error).name !== 'UnexpectedEOFError') throw error
      await stream.close()
    }
  }
}

/** Makes new streams for `protocol` wait while {@link STREAMS_MAX} of them are open. */
function queueStreams(connection: Connection, protocol: string): void {
  const newStream = connection.newStream.bind(connection)
  const limit = new Limit(STREAMS_MAX)
  connection.newStream = (protocols, options) => {
    if (![protocols].flat().includes(protocol)) return newStream(protocols, options)
    const opened = new Promise<Stream>((resolve, reject) => {
      const hold = async () => {
        options?.signal?.throwIfAborted()
        const stream = await newStream(protocols, options)
        const closed = whenClosed(stream)
        if (options?.signal?.aborted) stream.abort(options.signal.reason)
        resolve(stream)
        await closed
      }
      limit.run(hold).catch(reject)
    })
    return raceSignal(opened, options?.signal)
  }
}

/** Resolves when this side is done with the stream, even if the peer never closes its side. */
function whenClosed(stream: Stream): Promise<void> {
  return new Promise((resolve) => {
    if (stream.status !== 'open') return resolve()
    stream.addEventListener('close', () => resolve(), { once: true })
    const close = stream.close.bind(stream)
    stream.close = (options) => close(options).finally(resolve)
  })
}
