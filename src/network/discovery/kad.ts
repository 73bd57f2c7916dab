/**
 * Implements the subset of kad-dht's wire format that is needed to send many ADD_PROVIDER messages
 * on one stream. The format allows this because messages are independent and a server reads until
 * the stream ends. kad-dht's own client opens a new stream for each message.
 *
 * ADD_PROVIDER has no response, and libp2p resets a stream whose reader falls 4 MiB behind. Each
 * window of records is therefore followed by a FIND_NODE. A server handles the messages of a stream
 * in order, so its response proves that it has read the earlier records, and provides backpressure.
 * PING would be cheaper, but it is deprecated, and rust-libp2p closes the stream when it gets one.
 *
 * https://github.com/libp2p/specs/tree/master/kad-dht#rpc-messages
 */
import type { Stream } from '@libp2p/interface'
import { type LengthPrefixedStream, lpStream } from '@libp2p/utils'
import { reader } from 'protons-runtime'
import { type AbortOptions, DpsError, withDeadline } from '../../base/index.js'
import { peerError } from '../host/errors.js'

const TYPE_ADD_PROVIDER = 2
const TYPE_FIND_NODE = 4
// Tags: field number << 3 | wire type (0 varint, 2 bytes).
const FIELD_TYPE = 0x08
const FIELD_KEY = 0x12
const FIELD_PROVIDERS = 0x4a
const PEER_ID = 0x0a
const PEER_MULTIADDR = 0x12

/** Number of records sent before each FIND_NODE, about 35 KB in total. */
const WINDOW_RECORDS = 256
/**
 * Maximum number of unacknowledged windows (batches of records). Allowing two lets the peer store
 * one window while the next is in transit.
 */
const WINDOWS_IN_FLIGHT = 2
/** Timeout for a peer to store and acknowledge one window of records. */
const WINDOW_TIMEOUT_MS = 20_000
/** Maximum size of a response, in bytes. go-libp2p lists up to 21 peers with 8 KiB each. */
const RESPONSE_BYTES_MAX = 256 * 1024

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

/** Any key would do. This one is a sha2-256 multihash, which is also a valid peer id. */
const FIND_NODE = delimited([
  Uint8Array.of(FIELD_TYPE, TYPE_FIND_NODE),
  field(FIELD_KEY, Uint8Array.of(0x12, 32, ...new Uint8Array(32))),
])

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
  const timeoutMs = options.windowTimeoutMs ?? WINDOW_TIMEOUT_MS
  const windows = Math.ceil(records.length / WINDOW_RECORDS)
  let acknowledged = 0
  let stream: Stream | undefined
  try {
    stream = await openStream(options)
    const responses = lpStream(stream, { maxDataLength: RESPONSE_BYTES_MAX })
    for (let sent = 0, done = 0; done < windows; done++) {
      for (; sent < Math.min(windows, done + WINDOWS_IN_FLIGHT); sent++) {
        const at = sent * WINDOW_RECORDS
        stream.send(concat([...records.slice(at, at + WINDOW_RECORDS), FIND_NODE]))
      }
      const read = (signal: AbortSignal) => readAcknowledgement(responses, signal)
      await withDeadline(timeoutMs, 'the peer', read, options)
      acknowledged = Math.min(records.length, acknowledged + WINDOW_RECORDS)
    }
    await stream.close(options)
    return { acknowledged }
  } catch (thrown) {
    stream?.abort(thrown instanceof Error ? thrown : new DpsError('INTERNAL', String(thrown)))
    options.signal?.throwIfAborted()
    return { acknowledged, error: peerError(thrown, 'send provider records') }
  }
}

/**
 * Waits for the next response to a FIND_NODE. Other messages are skipped, because the specification
 * of the IPFS DHT lets a server echo each ADD_PROVIDER.
 */
async function readAcknowledgement(responses: LengthPrefixedStream, signal: AbortSignal) {
  for (;;) {
    const message = reader((await responses.read({ signal })).subarray())
    while (message.pos < message.len) {
      const tag = message.uint32()
      if (tag !== FIELD_TYPE) message.skipType(tag & 7)
      else if (message.uint32() === TYPE_FIND_NODE) return
    }
  }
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
