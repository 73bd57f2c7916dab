/** Forwards libp2p's log messages to the node's log, so that libp2p prints nothing itself. */
import type { ComponentLogger, Logger } from '@libp2p/interface'
import type { Clock } from '../../base/index.js'
import type { Log } from '../../observability/index.js'

/**
 * Names and errnos of errors that libp2p logs as errors but that are normal in a swarm, where peers
 * disconnect, time out, refuse connections or don't support a protocol.
 */
const ROUTINE = new Set([
  // This program's own errors. The code that aborted the stream logs them if necessary.
  'DpsError',
  'AbortError',
  'AggregateError',
  'ConnectionClosedError',
  'ConnectionClosingError',
  'ConnectionDeniedError',
  'ConnectionFailedError',
  'ConnectionInterceptedError',
  'DialDeniedError',
  'DialError',
  'EncryptionFailedError',
  'InactivityTimeoutError',
  'InvalidCryptoExchangeError',
  'InvalidMultiaddrError',
  'InvalidPeerIdError',
  'MuxerClosedError',
  'MuxerUnavailableError',
  'NotFoundError',
  'NoValidAddressesError',
  'QueryAbortedError',
  'QueryError',
  'QueueFullError',
  'StreamAbortedError',
  'StreamClosedError',
  'StreamResetError',
  'StreamStateError',
  'TimeoutError',
  'UnexpectedEOFError',
  'UnexpectedPeerError',
  'UnsupportedProtocolError',
  'ECONNREFUSED',
  'ECONNRESET',
  'EHOSTUNREACH',
  'ENETUNREACH',
  'EPIPE',
  'ETIMEDOUT',
  // A failed listener aborts startup, and `Host.start` reports the reason.
  'UnsupportedListenAddressesError',
  'EACCES',
  'EADDRINUSE',
  'EADDRNOTAVAIL',
])

/**
 * Minimum interval between warnings from the same component, so that a malicious peer can't flood
 * the log.
 */
const WARNING_EVERY_MS = 60_000

/**
 * Creates a libp2p logger that writes to the node's log. Unexpected errors become rate-limited
 * warnings, and routine errors are logged at debug level.
 *
 * @param stopping once this signal is aborted, errors are only logged at debug level, because
 *   databases and connections are being closed
 */
export function libp2pLogger(log: Log, clock: Clock, stopping: AbortSignal): ComponentLogger {
  const lastWarningMs = new Map<string, number>()

  const forComponent = (name: string): Logger => {
    // The name of a stream's logger includes its connection, but warnings are rate-limited per
    // component.
    const part = name.split(':').slice(0, 2).join(':')
    const detail = (format: unknown, args: unknown[]): void => {
      if (log.isLevelEnabled('trace')) {
        log.trace({ component: 'libp2p', scope: name }, formatMessage(format, args))
      }
    }
    const failure = (format: unknown, args: unknown[]): void => {
      const thrown = [format, ...args].find((arg): arg is Error => arg instanceof Error)
      if (!stopping.aborted && !isRoutine(thrown)) {
        const now = clock.monotonicMs()
        if (now - (lastWarningMs.get(part) ?? -WARNING_EVERY_MS) >= WARNING_EVERY_MS) {
          lastWarningMs.set(part, now)
          log.warn({ component: 'libp2p', scope: name }, formatMessage(format, args))
          return
        }
      }
      if (log.isLevelEnabled('debug')) {
        log.debug({ component: 'libp2p', scope: name }, formatMessage(format, args))
      }
    }
    const logger = Object.assign((format: unknown, ...args: unknown[]) => detail(format, args), {
      error: (format: unknown, ...args: unknown[]) => failure(format, args),
      trace: (format: unknown, ...args: unknown[]) => detail(format, args),
      newScope: (scope: string) => forComponent(`${name}:${scope}`),
    })
    Object.defineProperty(logger, 'enabled', { get: () => log.isLevelEnabled('trace') })
    return logger as Logger
  }
  return { forComponent }
}

function isRoutine(thrown: Error | undefined): boolean {
  if (thrown === undefined) return true
  const errno = (thrown as NodeJS.ErrnoException).code
  return ROUTINE.has(thrown.name) || (errno !== undefined && ROUTINE.has(errno))
}

/**
 * Formats a message with the placeholders of libp2p's own logger (`%s %d %o %p %a %c %e …`). Each
 * placeholder is replaced with the string form of its argument.
 */
export function formatMessage(format: unknown, args: readonly unknown[]): string {
  if (typeof format !== 'string') return [format, ...args].map(textOf).join(' ')
  let next = 0
  const message = format.replace(/%([a-zA-Z%])/g, (whole, letter: string) => {
    if (letter === '%') return '%'
    if (next >= args.length) return whole
    return textOf(args[next++])
  })
  return [message, ...args.slice(next).map(textOf)].join(' ')
}

function textOf(value: unknown): string {
  if (value instanceof Error) return value.message === '' ? value.name : value.message
  if (value instanceof Uint8Array) return Buffer.from(value).toString('hex')
  if (Array.isArray(value)) return value.map(textOf).join(', ')
  return String(value)
}
