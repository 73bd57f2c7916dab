/**
 * The ids of the protocols of members and devices contain the format, so peers of different formats open no stream.
 * This file finds out whether that is why a peer refuses one. It may also be still starting.
 */
import type { Connection, Libp2p, NewStreamOptions, Stream } from '@libp2p/interface'
import { DpsError, FORMAT, parseStamp, protocolId } from '../base/index.js'
import { messagesOf } from './frames/messages.js'

/** The node sends one message, `{"format":2}`. The same in all formats from 2 on. */
const FORMAT_PROTOCOL = '/dps/format/1.0.0'
const ANSWER_BYTES_MAX = 256
const ANSWER_MS = 5_000

/** Tells every peer the format, but not the commit. */
export function serveFormat(node: Pick<Libp2p, 'handle'>): Promise<void> {
  const answer = Buffer.from(JSON.stringify({ format: FORMAT }))
  return node.handle(FORMAT_PROTOCOL, async (stream) => {
    const signal = AbortSignal.timeout(ANSWER_MS)
    await messagesOf(stream, ANSWER_BYTES_MAX).write(answer, { signal })
    await stream.close({ signal })
  })
}

/**
 * Like `connection.newStream`.
 *
 * @throws also FAILED_PRECONDITION with the reason OTHER_FORMAT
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
    const format = await formatOf(connection, name, options).catch(() => undefined)
    if (format === undefined || format === FORMAT) throw cause
    throw new DpsError(
      'FAILED_PRECONDITION',
      `the node ${connection.remotePeer} has format ${format}, and this program has format ${FORMAT}`,
      {
        reason: 'OTHER_FORMAT',
        cause,
        hint: 'use the same version on both machines; compare: dps-node --version',
      },
    )
  }
}

async function formatOf(
  connection: Connection,
  name: string,
  { signal = AbortSignal.timeout(ANSWER_MS) }: NewStreamOptions,
): Promise<number | undefined> {
  const stream = await connection.newStream([FORMAT_PROTOCOL, protocolId(name, 1)], { signal })
  try {
    if (stream.protocol !== FORMAT_PROTOCOL) return 1
    const answer = await messagesOf(stream, ANSWER_BYTES_MAX).read({ signal })
    return parseStamp(Buffer.from(answer).toString())?.format
  } finally {
    stream.abort(new DpsError('CANCELLED', 'the stream is not needed'))
  }
}
