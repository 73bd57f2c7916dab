/**
 * Implements the subset of kad-dht's wire format that is needed to send many ADD_PROVIDER messages
 * on one stream. The format allows this because messages are independent and a server reads until
 * the stream ends. kad-dht's own client opens a new stream for each message.
 *
 * ADD_PROVIDER has no response, and libp2p resets a stream whose reader falls 4 MiB behind. Each
 * window of records is therefore followed by a PING. The server handles messages in order, so its
 * response to the PING acknowledges all earlier records and provides backpressure.
 *
 * https://github.com/libp2p/specs/tree/master/kad-dht#rpc-messages
 */
import type { Stream, StreamMessageEvent } from '@libp2p/interface'
import { type AbortOptions, Deadline, DpsError } from '../../base/index.js'

const TYPE_ADD_PROVIDER = 2
const TYPE_PING = 5
// Tags: field number << 3 | wire type (0 varint, 2 bytes).
const FIELD_TYPE = 0x08
const FIELD_KEY = 0x12
const FIELD_PROVIDERS = 0x4a
const PEER_ID = 0x0a
const PEER_MULTIADDR = 0x12

/** Number of records sent before each PING, about 35 KB in total. */
const WINDOW_RECORDS = 256
/**
 * Maximum number of unacknowledged windows (batches of records). Allowing two lets the peer store
 * one window while the next is in transit.
 */
const WINDOWS_IN_FLIGHT = 2
/** Timeout for a peer to store and acknowledge one window of records. */
const WINDOW_TIMEOUT_MS = 20_000
/**
 * Maximum size, in bytes, of a response to a PING. A peer that sends more does not implement the
 * kad protocol.
 */
const ANSWER_BYTES_MAX = 4096

/**
 * Encodes this node's peer id and addresses as a provider field, which can be reused in every
 * record.
 */
export function encodeProvider(peerIdBytes: Uint8Array, addrs: readonly Uint8Array[]): Uint8Array {
  const peer = concat([
    field(PEER_ID, peerIdBytes),
    ...addrs.map((addr) => field(PEER_MULTIADDR, addr)),
  ])
  return field(FIELD_PROVIDERS, peer)
}

/** Encodes one length-prefixed ADD_PROVIDER message. */
export function encodeProviderRecord(multihash: Uint8Array, provider: Uint8Array): Uint8Array {
  const type = Uint8Array.of(FIELD_TYPE, TYPE_ADD_PROVIDER)
  return delimited([type, field(FIELD_KEY, multihash), provider])
}

const PING = delimited([Uint8Array.of(FIELD_TYPE, TYPE_PING)])

/**
 * Sends the records over a single stream and then closes the stream. Throws only if aborted.
 * @returns the number of records that the peer acknowledged, counted from the start. After a
 *   failure, this is less than the total and `error` is set.
 */
export async function sendRecords(
  openStream: (options: AbortOptions) => Promise<Stream>,
  records: readonly Uint8Array[],
  options: AbortOptions & { windowTimeoutMs?: number } = {},
): Promise<{ acknowledged: number; error?: unknown }> {
  let acks: AckReader | undefined
  let stream: Stream | undefined
  let error: unknown
  try {
    stream = await openStream(options)
    acks = new AckReader(stream)
    const timeoutMs = options.windowTimeoutMs ?? WINDOW_TIMEOUT_MS
    let windows = 0
    for (let at = 0; at < records.length; at += WINDOW_RECORDS) {
      await acks.atLeast(windows + 1 - WINDOWS_IN_FLIGHT, timeoutMs, options)
      stream.send(concat([...records.slice(at, at + WINDOW_RECORDS), PING]))
      windows += 1
    }
    await acks.atLeast(windows, timeoutMs, options)
    acks.end()
    await stream.close(options)
  } catch (thrown) {
    error = thrown
    stream?.abort(thrown instanceof Error ? thrown : new DpsError('INTERNAL', String(thrown)))
  }
  options.signal?.throwIfAborted()
  const acknowledged = Math.min(records.length, (acks?.count ?? 0) * WINDOW_RECORDS)
  return error === undefined ? { acknowledged } : { acknowledged, error }
}

/** Counts the responses to PINGs, ignoring their content. */
class AckReader {
  count = 0
  readonly #stream: Stream
  #rest: Uint8Array = new Uint8Array(0)
  #failure: unknown
  #ended = false
  #wake: (() => void) | undefined

  constructor(stream: Stream) {
    this.#stream = stream
    stream.addEventListener('message', this.#onMessage)
    stream.addEventListener('close', this.#onClose)
    stream.addEventListener('remoteCloseWrite', this.#onClose)
  }

  end(): void {
    this.#ended = true
    this.#stream.removeEventListener('message', this.#onMessage)
    this.#stream.removeEventListener('close', this.#onClose)
    this.#stream.removeEventListener('remoteCloseWrite', this.#onClose)
  }

  async atLeast(count: number, timeoutMs: number, { signal }: AbortOptions): Promise<void> {
    const errorOf = () => new DpsError('DEADLINE_EXCEEDED', `no response within ${timeoutMs} ms`)
    const deadline = new Deadline(timeoutMs, { signal, errorOf })
    deadline.onExpired(() => this.#wake?.())
    try {
      while (this.count < count) {
        deadline.check()
        if (this.#failure !== undefined) throw this.#failure
        await new Promise<void>((resolve) => {
          this.#wake = resolve
        })
      }
    } finally {
      deadline.clear()
    }
  }

  readonly #onMessage = (event: StreamMessageEvent): void => {
    this.#rest = concat([this.#rest, event.data.subarray()])
    for (;;) {
      const length = readLength(this.#rest)
      if (length === undefined) break
      if (length.value > ANSWER_BYTES_MAX) {
        this.#fail(new DpsError('UNAVAILABLE', 'the peer does not support the DHT protocol'))
        return
      }
      const end = length.bytes + length.value
      if (this.#rest.length < end) break
      this.#rest = this.#rest.subarray(end)
      this.count += 1
    }
    this.#wake?.()
  }

  readonly #onClose = (event: Event): void => {
    const { error } = event as Event & { error?: unknown }
    this.#fail(error ?? new DpsError('UNAVAILABLE', 'the peer closed the stream'))
  }

  #fail(error: unknown): void {
    if (!this.#ended) this.#failure ??= error
    this.#wake?.()
  }
}

function readLength(bytes: Uint8Array): { value: number; bytes: number } | undefined {
  let value = 0
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at] ?? 0
    value += (byte & 0x7f) * 2 ** (7 * at)
    if (byte < 0x80) return { value, bytes: at + 1 }
    if (at === 4) return { value: Number.POSITIVE_INFINITY, bytes: at }
  }
  return undefined
}

function field(tag: number, bytes: Uint8Array): Uint8Array {
  return concat([Uint8Array.of(tag), lengthOf(bytes.length), bytes])
}

function delimited(parts: readonly Uint8Array[]): Uint8Array {
  return concat([lengthOf(parts.reduce((sum, part) => sum + part.length, 0)), ...parts])
}

function lengthOf(length: number): Uint8Array {
  const bytes: number[] = []
  let rest = length
  for (; rest >= 0x80; rest >>>= 7) bytes.push((rest & 0x7f) | 0x80)
  bytes.push(rest)
  return Uint8Array.from(bytes)
}

function concat(parts: readonly Uint8Array[]): Uint8Array {
  const whole = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0))
  let at = 0
  for (const part of parts) {
    whole.set(part, at)
    at += part.length
  }
  return whole
}
