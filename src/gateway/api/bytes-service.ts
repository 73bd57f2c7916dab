/** API methods that stream the data of files in and out. */

import {
  type BytesService,
  CALL_BYTES_MAX,
  type WriteBytesRequest,
} from '../../api-protocol/index.js'
import { Deadline, DpsError } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { PutOptions } from '../../drive/index.js'
import { reserveForDownload } from '../http/body.js'
import { UPLOAD_BYTES } from '../limits/budget.js'
import type { NamespaceFiles } from '../services.js'
import type { ApiCall } from './api-call.js'
import { noPaths, requestPath, type ServiceMethods } from './methods.js'
import { versionFromWire } from './namespace-codec.js'
import { WRITTEN_SIZE } from './sizes.js'

/**
 * Idle timeout of an upload stream. A client that sends nothing for this long has probably
 * disappeared.
 */
const SILENCE_MS = 60_000

/** Implements the `BytesService`, which reads and writes files as streams of messages. */
export function bytesService(
  namespace: Pick<NamespaceFiles, 'open' | 'putFile'>,
): ServiceMethods<typeof BytesService> {
  return {
    readBytes: {
      verb: 'read',
      paths: requestPath,
      async *run({ path, at, ...request }, call) {
        const { options } = call
        const content = await namespace.open(path, { ...options, at })
        try {
          const { sizeBytes, info } = content
          const offset = Math.min(sizeBytes, request.offset)
          const wanted = request.length || sizeBytes
          const length = Math.min(sizeBytes - offset, wanted)
          yield { cid: formatCid(info.cid), sizeBytes, version: info.version }
          if (length === 0) return
          const hold = await reserveForDownload(content, call)
          for await (const data of content.stream({ ...options, offset, length })) {
            hold(data)
            yield { data }
          }
        } finally {
          content.close()
        }
      },
    },
    writeBytes: {
      // The path arrives in the first message of the stream, and is authorized before anything is
      // stored.
      verb: 'write',
      paths: noPaths,
      // Reserve memory for two messages of gRPC's default maximum size, because the next one
      // arrives while one is being processed.
      size: { ...WRITTEN_SIZE, workBytes: UPLOAD_BYTES + 2 * CALL_BYTES_MAX },
      async run(requests, call) {
        const { options } = call
        const messages = requests[Symbol.asyncIterator]()
        const first = (await withinSilence(messages, call)).value
        if (first === undefined || first.path === '') {
          throw new DpsError(
            'INVALID_ARGUMENT',
            'api: the first message of WriteBytes must include a path',
          )
        }
        call.usePaths([first.path])
        const source = dataOf(first, messages, call)
        const file = await namespace.putFile(source, first.path, putOptions(first), options)
        const { path, cid, sizeBytes, version, replaced } = file
        return { path, cid: formatCid(cid), sizeBytes, version, replaced }
      },
    },
  }
}

function putOptions({ policy, mode, mtimeNs, version }: WriteBytesRequest): PutOptions {
  return {
    ...(policy !== '' && { policy }),
    ...versionFromWire(version),
    attributes: {
      ...(mode !== undefined && { mode }),
      ...(mtimeNs !== undefined && { mtimeNs }),
    },
  }
}

async function* dataOf(
  first: WriteBytesRequest,
  messages: AsyncIterator<WriteBytesRequest>,
  call: ApiCall,
): AsyncGenerator<Uint8Array> {
  if (first.data.length > 0) yield first.data
  while (true) {
    const { done, value } = await withinSilence(messages, call)
    if (done) return
    if (value.data.length > 0) yield value.data
  }
}

/**
 * Returns the next message from the client, subject to the idle timeout.
 *
 * @throws DEADLINE_EXCEEDED if the client sends nothing for too long
 */
async function withinSilence<T>(
  messages: AsyncIterator<T, undefined>,
  { options }: ApiCall,
): Promise<IteratorResult<T, undefined>> {
  const errorOf = () =>
    new DpsError('DEADLINE_EXCEEDED', `no message received for ${SILENCE_MS / 1000} seconds`)
  const silence = new Deadline(SILENCE_MS, { signal: options.signal, errorOf })
  try {
    return await silence.race(messages.next())
  } finally {
    silence.clear()
  }
}
