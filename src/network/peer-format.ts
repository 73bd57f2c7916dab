/**
 * Detects peers that use a different format version. The protocol ids of members and devices
 * include the format, so peers with different formats can't open streams to each other. When a peer
 * rejects a stream, this module checks whether that is the reason, since the peer might also just
 * be starting up.
 */
import type { Connection, Libp2p, NewStreamOptions, Stream } from '@libp2p/interface'
import { DpsError, FORMAT, parseStamp, protocolId, withDeadline } from '../base/index.js'
import { messagesOf } from './frames/messages.js'

/**
 * The protocol on which a node reports its format in a single message, such as `{"format":2}`. It
 * is the same in format 2 and all later formats.
 */
const FORMAT_PROTOCOL = '/dps/format/1.0.0'
const ANSWER_BYTES_MAX = 256
const ANSWER_MS = 5_000

/**
 * Serves the protocol that reports this node's format to any peer. The build's commit is not
 * disclosed.
 */
export function serveFormat(node: Pick<Libp2p, 'handle'>): Promise<void> {
  const answer = Buffer.from(JSON.stringify({ format: FORMAT }))
  return node.handle(FORMAT_PROTOCOL, (stream) =>
    withDeadline(ANSWER_MS, 'sending the format', async (signal) => {
      await messagesOf(stream, ANSWER_BYTES_MAX).write(answer, { signal })
      await stream.close({ signal })
    }),
  )
}

/**
 * Opens a stream like `connection.newStream`, but reports a clear error if the peer rejects the
 * protocol because it uses a different format.
 *
 * @throws FAILED_PRECONDITION with the reason OTHER_FORMAT in that case, in addition to the errors
 *   of `newStream`
 */
export async function openStreamOn(
  connection: Connection,
  protocol: string,
  options: NewStreamOptions,
): Promise<Stream> {
  try {
    return await connection.newStream(protocol, options)
  } catch (cause) {
    const [, , name = ''] = protocol.split('/')
    const isRefused = cause instanceof Error && cause.name === 'UnsupportedProtocolError'
    if (!isRefused || protocol !== protocolId(name)) throw cause
    const format = await withDeadline(
      ANSWER_MS,
      'the format',
      (signal) => formatOf(connection, name, signal),
      options,
    ).catch(() => undefined)
    if (format === undefined || format === FORMAT) throw cause
    throw new DpsError(
      'FAILED_PRECONDITION',
      `the node ${connection.remotePeer} has format ${format}, but this program uses format ${FORMAT}`,
      {
        reason: 'OTHER_FORMAT',
        cause,
        hint: 'use the same version on both machines; to check, run: dps-node --version',
      },
    )
  }
}

async function formatOf(
  connection: Connection,
  name: string,
  signal: AbortSignal,
): Promise<number | undefined> {
  const stream = await connection.newStream([FORMAT_PROTOCOL, protocolId(name, 1)], { signal })
  try {
    if (stream.protocol !== FORMAT_PROTOCOL) return 1
    const answer = await messagesOf(stream, ANSWER_BYTES_MAX).read({ signal })
    return parseStamp(Buffer.from(answer).toString())?.format
  } finally {
    stream.abort(new DpsError('CANCELLED', 'the stream is no longer needed'))
  }
}
