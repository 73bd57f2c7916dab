/**
 * Adds QUIC as a second transport alongside TCP. Its native module is available only for common
 * platforms, and is loaded only if the node listens on a QUIC address.
 */
import type { quic } from '@chainsafe/libp2p-quic'
import { DpsError } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { withCurrentAddresses } from '../workarounds/quic-addresses.js'

const MIB = 1024 * 1024

export interface Transports {
  listen: readonly string[]
  announce: readonly string[]
  /** The QUIC transport factory. Absent if the node uses only TCP. */
  quic?: ReturnType<typeof quic>
}

/** Checks whether a multiaddr uses the QUIC transport. */
export function isQuic(addr: string): boolean {
  return addr.includes('/quic-v1')
}

/**
 * Loads the QUIC transport if `listen` contains a QUIC address. If the native module fails to load,
 * the result contains only the TCP addresses.
 * @throws DpsError FAILED_PRECONDITION if the module fails to load and there is no TCP address
 */
export async function loadTransports(
  { listen, announce = [] }: { listen: readonly string[]; announce?: readonly string[] },
  handshakeTimeoutMs: number,
  log: Log,
): Promise<Transports> {
  if (!listen.some(isQuic)) return { listen, announce }
  try {
    const { quic } = await import('@chainsafe/libp2p-quic')
    const transport = quic({
      handshakeTimeout: handshakeTimeoutMs,
      // This matches the time after which `Liveness` closes an unresponsive TCP connection.
      maxIdleTimeout: 20_000,
      // The same limits as for streams over TCP.
      maxConcurrentStreamLimit: 1024,
      maxStreamData: 2 * MIB,
      // This is much larger than the per-stream limit, so that paused streams don't block the
      // others.
      maxConnectionData: 64 * MIB,
    })
    return {
      listen,
      announce,
      quic: withCurrentAddresses((parts) => openSockets(() => transport(parts))),
    }
  } catch (cause) {
    const cure = process.platform === 'win32' ? ' (it needs the Visual C++ runtime)' : ''
    const problem = `QUIC is not available: its native module for ${process.platform}-${process.arch} is missing or failed to load${cure}`
    const tcp = listen.filter((addr) => !isQuic(addr))
    if (tcp.length === 0) {
      const hint = 'listen on TCP with: --listen /ip4/0.0.0.0/tcp/4101'
      throw new DpsError('FAILED_PRECONDITION', problem, { cause, hint })
    }
    log.warn(`${problem}. This node uses only TCP`)
    log.debug({ err: cause }, 'could not load QUIC')
    return { listen: tcp, announce: announce.filter((addr) => !isQuic(addr)) }
  }
}

/**
 * Runs `create` and converts a failure into a clear error. The library misreports a system without
 * usable UDP sockets as invalid options.
 */
function openSockets<T>(create: () => T): T {
  try {
    return create()
  } catch (cause) {
    throw new DpsError('FAILED_PRECONDITION', "QUIC can't open a UDP socket on this system", {
      cause,
      hint: 'listen only on TCP with: --listen /ip4/0.0.0.0/tcp/4101',
    })
  }
}

/** Creates the error for an attempt to dial a QUIC address from a node that does not use QUIC. */
export function noQuicError(addr: string): DpsError {
  return new DpsError('FAILED_PRECONDITION', `cannot connect to ${addr}: this node uses only TCP`, {
    hint: 'use the TCP address of the peer, or add /ip4/0.0.0.0/udp/4101/quic-v1 to network.listen',
  })
}
