/** Converts libp2p's errors to `DpsError`. */
import { type AbortOptions, DpsError, type ErrorCode } from '../../base/index.js'

/** Maps the names of libp2p errors to error codes. Any other error becomes UNAVAILABLE. */
const CODE_OF_NAME: Record<string, ErrorCode> = {
  TimeoutError: 'DEADLINE_EXCEEDED',
  InvalidMultiaddrError: 'INVALID_ARGUMENT',
  InvalidPeerIdError: 'INVALID_ARGUMENT',
  InvalidParametersError: 'INVALID_ARGUMENT',
  UnsupportedProtocolError: 'UNIMPLEMENTED',
  TooManyOutboundProtocolStreamsError: 'RESOURCE_EXHAUSTED',
  NotStartedError: 'FAILED_PRECONDITION',
}

const REASON_OF_ERRNO: Record<string, string> = {
  ECONNREFUSED: 'connection refused',
  ECONNRESET: 'connection reset',
  EHOSTUNREACH: 'no route to host',
  ENETUNREACH: 'network unreachable',
  ENOTFOUND: 'its name is unknown',
  EAI_AGAIN: 'its name could not be looked up',
  ETIMEDOUT: 'connection timed out',
}

const REASON_OF_NAME: Record<string, string> = {
  NoValidAddressesError: 'its address is unknown',
  NotFoundError: 'its address is unknown',
  UnsupportedProtocolError: 'it does not support the protocol',
  UnexpectedEOFError: 'it closed the connection',
  EncryptionFailedError: 'the encryption handshake failed',
}

/**
 * Converts an error from an operation with a peer into a `DpsError` with a readable explanation. If
 * the caller aborted the operation, the signal's reason is returned unchanged.
 *
 * @param doing the attempted action, for the message: "connect to /ip4/…"
 */
export function peerError(thrown: unknown, doing: string, options: AbortOptions = {}): unknown {
  if (options.signal?.aborted) return options.signal.reason
  if (thrown instanceof DpsError) return thrown
  const leaf = leafOf(thrown)
  const name = leaf instanceof Error ? leaf.name : ''
  // libp2p reports its own dial timeout as an AbortError. Aborts by the caller were handled above.
  const code = name === 'AbortError' ? 'DEADLINE_EXCEEDED' : (CODE_OF_NAME[name] ?? 'UNAVAILABLE')
  return new DpsError(code, `cannot ${doing}: ${reasonOf(leaf, code)}`, { cause: thrown })
}

/**
 * Unwraps the AggregateError that libp2p throws when several addresses were tried, and returns its
 * most informative cause.
 */
function leafOf(thrown: unknown): unknown {
  let leaf = thrown
  while (leaf instanceof AggregateError && leaf.errors.length > 0) {
    leaf = mostInformative(leaf.errors)
  }
  return leaf
}

/**
 * Picks the most informative error after dialling several addresses. Any other error, such as a
 * refused connection, is preferred over a timeout.
 */
export function mostInformative(errors: readonly unknown[]): unknown {
  return errors.find((error) => !isTimeout(error)) ?? errors[0]
}

function isTimeout(thrown: unknown): boolean {
  return thrown instanceof Error && ['TimeoutError', 'AbortError'].includes(thrown.name)
}

function reasonOf(thrown: unknown, code: ErrorCode): string {
  if (code === 'DEADLINE_EXCEEDED') return 'timed out'
  // libp2p rejects some writes with the event that ended the stream.
  if (thrown instanceof Event) return 'it closed the connection'
  if (!(thrown instanceof Error)) return String(thrown)
  // Noise reports this only in the message of a general handshake error.
  if (
    thrown.name === 'UnexpectedPeerError' ||
    /identity key .* does not match/.test(thrown.message)
  ) {
    return 'a different peer responded at this address'
  }
  if (thrown.message === 'Can not dial self') return 'it is the address of this peer itself'
  const errno = (thrown as NodeJS.ErrnoException).code
  return (
    REASON_OF_NAME[thrown.name] ??
    (errno === undefined ? undefined : REASON_OF_ERRNO[errno]) ??
    thrown.message
  )
}

const LISTEN_REASONS: [RegExp, (addr: string) => DpsErrorParts][] = [
  [
    /EADDRINUSE|already in use/,
    (addr) => ({
      message: `port ${portOf(addr)} is in use (${addr})`,
      hint: 'stop the program that is using it, or choose another port with --listen (0 picks a free one)',
      reason: 'PORT_IN_USE',
    }),
  ],
  [
    /EACCES|Permission denied/,
    (addr) => ({
      message: `port ${portOf(addr)} needs administrator rights (${addr})`,
      hint: 'choose a port above 1023 with --listen',
    }),
  ],
  [
    /EADDRNOTAVAIL|assign requested address/,
    (addr) => ({
      message: `this machine does not have the address ${addr}`,
      hint: 'to listen on all addresses, use /ip4/0.0.0.0/tcp/4101',
    }),
  ],
]

interface DpsErrorParts {
  message: string
  hint: string
  reason?: 'PORT_IN_USE'
}

/**
 * Converts a libp2p listen failure into a `DpsError` with a hint. It has to parse the error
 * message, because libp2p reports failed listeners only as text with one line per address.
 */
export function listenError(thrown: unknown, listen: readonly string[]): DpsError {
  if (thrown instanceof DpsError) return thrown
  const text = thrown instanceof Error ? thrown.message : String(thrown)
  for (const addr of listen) {
    const at = text.indexOf(`${addr}: `)
    if (at < 0) continue
    const line = text.slice(at, at + 500)
    for (const [pattern, parts] of LISTEN_REASONS) {
      if (!pattern.test(line)) continue
      const { message, ...options } = parts(addr)
      return new DpsError('FAILED_PRECONDITION', message, { cause: thrown, ...options })
    }
  }
  return new DpsError('FAILED_PRECONDITION', `cannot listen on ${listen.join(', ')}`, {
    cause: thrown,
    hint: 'check --listen: an address looks like /ip4/0.0.0.0/tcp/4101',
  })
}

function portOf(addr: string): string {
  return /\/(?:tcp|udp)\/(\d+)/.exec(addr)?.[1] ?? addr
}
