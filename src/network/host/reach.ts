/** Dials and pings individual peers, with a timeout for each operation. */
import type { Connection, PeerId, Stream } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import { type AbortOptions, type Clock, Deadline, DpsError } from '../../base/index.js'
import { peerError } from './errors.js'
import { roundTrip } from './peers.js'
import { isQuic, noQuicError } from './quic.js'

const PING_TIMEOUT_MS = 10_000

export type DialAddress = PeerId | Multiaddr | Multiaddr[]

/**
 * Connects to a peer within `options.timeoutMs`, and converts any failure to a `DpsError`.
 *
 * @param text identifies the target in error messages
 */
export async function dial(
  connect: (signal: AbortSignal) => Promise<Connection>,
  text: string,
  options: AbortOptions & { timeoutMs: number },
): Promise<Connection> {
  const deadline = new Deadline(options.timeoutMs, { signal: options.signal })
  const { signal } = deadline
  try {
    return await connect(signal)
  } catch (error) {
    if (isQuic(text) && (error as Error).name === 'NoValidAddressesError') throw noQuicError(text)
    throw peerError(error, `connect to ${text}`, options)
  } finally {
    deadline.clear()
  }
}

/**
 * Pings a peer on the given stream, closes the stream, and returns the round-trip time in
 * milliseconds.
 */
export async function pingOn(
  stream: Stream,
  clock: Clock,
  peer: string,
  options: AbortOptions,
): Promise<number> {
  const deadline = new Deadline(PING_TIMEOUT_MS, { signal: options.signal })
  const { signal } = deadline
  try {
    const latencyMs = await roundTrip(stream, clock, { signal })
    await stream.close({ signal })
    return latencyMs
  } catch (error) {
    stream.abort(error instanceof Error ? error : new DpsError('INTERNAL', String(error)))
    throw peerError(error, `ping ${peer}`, options)
  } finally {
    deadline.clear()
  }
}
