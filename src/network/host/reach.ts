/** Connects to one peer and measures round trips. Each function has a timeout. */
import type { Connection, PeerId, Stream } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import { type AbortOptions, type Clock, DpsError } from '../../base/index.js'
import { peerError } from './errors.js'
import type { DpsLibp2p } from './libp2p.js'
import { roundTrip } from './peers.js'
import { isQuic, noQuicError } from './quic.js'
import { boundedSignal } from './signal.js'

const PING_TIMEOUT_MS = 10_000

export type DialAddress = PeerId | Multiaddr | Multiaddr[]

/**
 * @param text names the target in errors
 * @param options.force whether to open a new connection even if there is one
 */
export async function dial(
  libp2p: DpsLibp2p,
  target: DialAddress,
  text: string,
  options: AbortOptions & { timeoutMs: number; force?: boolean },
): Promise<Connection> {
  const { signal, done } = boundedSignal(options.timeoutMs, options.signal)
  try {
    return await libp2p.dial(target, { signal, force: options.force ?? false })
  } catch (error) {
    if (isQuic(text) && (error as Error).name === 'NoValidAddressesError') throw noQuicError(text)
    throw peerError(error, `connect to ${text}`, options)
  } finally {
    done()
  }
}

/** Measures one round trip in milliseconds, then closes the stream. */
export async function pingOn(
  stream: Stream,
  clock: Clock,
  peer: string,
  options: AbortOptions,
): Promise<number> {
  const { signal, done } = boundedSignal(PING_TIMEOUT_MS, options.signal)
  try {
    const latencyMs = await roundTrip(stream, clock, { signal })
    await stream.close({ signal })
    return latencyMs
  } catch (error) {
    stream.abort(error instanceof Error ? error : new DpsError('INTERNAL', String(error)))
    throw peerError(error, `ping ${peer}`, options)
  } finally {
    done()
  }
}
