/** Helpers shared by all routes that upload or download file data. */

import {
  ACCEPT_ERROR_HEADER,
  BODY_BYTES_HEADER,
  decodeParts,
  ERROR_TRAILER,
  errorToJson,
  errorToTrailer,
  UPLOAD_HEARTBEAT_MS,
  UPLOAD_IDLE_TIMEOUT_MS,
  type UploadPart,
  VERSION_HEADER,
} from '../../api-protocol/index.js'
import { Deadline, DpsError, handOver, timeoutError } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { ContentOpenOptions, OpenContent } from '../../read/index.js'
import type { ApiCall } from '../api/api-call.js'
import type { CallRecorder } from '../api/call-recorder.js'
import { throttleProgress } from '../api/progress.js'
import { ResponseWriter, requestBody, reserveForDownload } from '../http/body.js'
import {
  endEarly,
  type HttpCall,
  type HttpResponse,
  isClosed,
  matchesEtag,
  SANDBOXED,
} from '../http/http.js'
import { storedType } from '../http/media-types.js'
import {
  type BodyPart,
  type ByteRange,
  contentRange,
  multipartOf,
  parseRanges,
} from '../http/ranges.js'

type ContentToSend = Pick<OpenContent, 'cid' | 'sizeBytes' | 'stream' | 'close' | 'free'>

export interface SentContent {
  content: ContentToSend
  filename: string
  /** Whether browsers should download the file instead of displaying it. */
  isDownload?: boolean
  cacheControl: string
  /** Version of the namespace entry, if the file was opened by path. */
  version?: number
}

/** Streams file data to and from HTTP clients, and counts the transferred bytes for the metrics. */
export class ByteTransfer {
  readonly #recorder: Pick<CallRecorder, 'countBytes'>

  constructor(recorder: Pick<CallRecorder, 'countBytes'>) {
    this.#recorder = recorder
  }

  /**
   * Sends a file in response to a `GET` or `HEAD` request, and then closes it. Supports ranges,
   * ETags, and reporting errors that occur in the middle of the body.
   */
  async send(http: HttpCall, sent: SentContent, call: ApiCall): Promise<void> {
    try {
      await this.#send(http, sent, call)
    } finally {
      sent.content.close()
    }
  }

  async #send(http: HttpCall, sent: SentContent, call: ApiCall): Promise<void> {
    const { request, response } = http
    const { content, version, cacheControl } = sent
    const { sizeBytes } = content
    const { headers } = request
    const etag = `"${formatCid(content.cid)}"`
    const type = describeFile(response, sent)
    response.setHeader('etag', etag)
    response.setHeader('cache-control', cacheControl)
    if (version !== undefined) response.setHeader(VERSION_HEADER, version)
    response.setHeader('accept-ranges', 'bytes')
    if (headers['if-match'] !== undefined && !matchesEtag(headers['if-match'], etag)) {
      throw new DpsError('FAILED_PRECONDITION', 'the file has changed')
    }
    if (matchesEtag(headers['if-none-match'], etag)) {
      response.statusCode = 304
      response.end()
      return
    }
    const isSame = headers['if-range'] === undefined || headers['if-range'] === etag
    const ranges = parseRanges(isSame ? headers.range : undefined, sizeBytes)
    if (ranges === 'unsatisfiable') {
      response.statusCode = 416
      response.setHeader('content-range', `bytes */${sizeBytes}`)
      response.setHeader('content-length', 0)
      response.end()
      return
    }
    if (ranges !== undefined) response.statusCode = 206
    let parts: readonly BodyPart[] = ranges ?? [{ offset: 0, length: sizeBytes }]
    if (ranges?.length === 1) {
      response.setHeader('content-range', contentRange(ranges[0]!, sizeBytes))
    } else if (ranges !== undefined) {
      const multipart = multipartOf(ranges, type, sizeBytes)
      response.setHeader('content-type', multipart.type)
      parts = multipart.parts
    }
    const bodyBytes = parts.reduce((sum, { length }) => sum + length, 0)
    const acceptsErrorTrailer = headers[ACCEPT_ERROR_HEADER] === 'accept'
    if (acceptsErrorTrailer) response.setHeader(BODY_BYTES_HEADER, bodyBytes)
    if (!acceptsErrorTrailer || request.method === 'HEAD')
      response.setHeader('content-length', bodyBytes)
    if (request.method === 'HEAD') {
      response.end()
      return
    }
    if (acceptsErrorTrailer) {
      http.endWithError = (error) => {
        response.addTrailers({ [ERROR_TRAILER]: errorToTrailer(error) })
        response.end()
      }
    }
    const writer = new ResponseWriter(response, call.memory)
    for (const part of parts) {
      if (Buffer.isBuffer(part)) await writer.write(part, call.options)
      else await this.sendRange(content, part, writer, call)
    }
    response.end()
  }

  /**
   * Writes a byte range of a file to the response.
   * @throws DATA_LOSS if the number of bytes read differs from the length of the range
   */
  async sendRange(
    content: ContentToSend,
    { offset, length }: ByteRange,
    writer: ResponseWriter,
    call: ApiCall,
  ): Promise<void> {
    const { options } = call
    let sentBytes = 0
    try {
      if (length > 0) {
        const hold = await reserveForDownload(content, call)
        for await (const piece of content.stream({ offset, length, signal: options.signal })) {
          hold(piece)
          sentBytes += piece.byteLength
          if (sentBytes > length) break
          const ready = writer.write(piece, options, () => content.free?.(piece))
          if (ready !== undefined) await ready
        }
      }
    } finally {
      this.#recorder.countBytes('out', sentBytes)
    }
    if (sentBytes !== length) {
      const name = formatCid(content.cid)
      throw new DpsError('DATA_LOSS', `${name}: read ${sentBytes} bytes instead of ${length}`)
    }
  }

  /** Passes the request body to `work`, which doesn't have to read all of it. */
  async withBody<T>(
    { request }: HttpCall,
    work: (source: AsyncIterable<Uint8Array>) => Promise<T>,
  ): Promise<T> {
    const source = requestBody(request)
    try {
      return await work(source)
    } finally {
      await source.return()
      this.#recorder.countBytes('in', source.takenBytes)
    }
  }

  /**
   * Passes the request body to `work`, and responds with one line of JSON for each event that it
   * yields.
   */
  async receive<T extends { type: string }>(
    http: HttpCall,
    { options, memory }: ApiCall,
    progressHz: number,
    work: (source: AsyncIterable<Uint8Array>) => AsyncIterable<T>,
    toJson: (event: T) => unknown,
  ): Promise<void> {
    const { request, response } = http
    const writer = new ResponseWriter(response, memory)
    beginJsonLines(http, 'application/x-ndjson')
    await this.withBody(http, async (source) => {
      const events = throttleProgress(work(source), progressHz)
      for await (const event of events) await writer.write(lineOf(toJson(event)), options)
    })
    endEarly(request, response)
  }
}

/**
 * Returns the options for opening the requested file. If the response might have no body (HEAD or a
 * conditional request), the file is opened lazily so that it is not fetched from cold storage
 * unnecessarily.
 */
export function openOptionsOf({ request }: HttpCall, { options }: ApiCall): ContentOpenOptions {
  const { method, headers } = request
  const isLazy = method === 'HEAD' || headers['if-none-match'] || headers['if-modified-since']
  return isLazy ? { ...options, isLazy: true } : options
}

function lineOf(value: unknown): Buffer {
  return Buffer.from(`${JSON.stringify(value)}\n`)
}

/**
 * Prepares a response that consists of JSON lines. Once the first line has been sent, an error is
 * sent as another line.
 */
export function beginJsonLines(http: HttpCall, type: string): void {
  const { request, response } = http
  response.setHeader('content-type', type)
  response.setHeader('cache-control', 'no-store')
  http.endWithError = (error) => {
    // This bypasses `ResponseWriter`, because the node doesn't wait for the client to read the
    // error.
    ;(response as NodeJS.WritableStream).write(lineOf({ error: errorToJson(error) }))
    endEarly(request, response)
  }
}

/**
 * Reads the `draft` and `kept` query parameters of a resumable upload. If there is a draft, this
 * also starts a heartbeat of empty lines in the response, which shows the client that the node is
 * alive.
 */
export function beginDraft({ query, response }: HttpCall) {
  const name = query.get('draft')
  if (name === null) return undefined
  const beat = () => {
    if (response.writableEnded || isClosed(response)) clearInterval(timer)
    else (response as NodeJS.WritableStream).write('\n')
  }
  const timer = setInterval(beat, UPLOAD_HEARTBEAT_MS).unref()
  response.once('close', () => clearInterval(timer))
  return { name, token: query.get('kept') ?? '' }
}

/** Reads a log position from the `clusterId`, `index` and `epoch` query parameters. */
export function positionOf({ query }: HttpCall) {
  const clusterId = query.get('clusterId')
  const index = parseCount(query.get('index'), 'index') ?? 0
  return clusterId === null ? undefined : { clusterId, index, epoch: query.get('epoch') ?? '' }
}

/**
 * Decodes a request body into upload parts, and transfers ownership of their buffers to the caller.
 * For a resumable (draft) upload, iteration throws DEADLINE_EXCEEDED if the client is idle for too
 * long.
 */
export function partsOf(
  { query }: HttpCall,
  body: AsyncIterable<Uint8Array>,
): AsyncIterable<UploadPart> {
  const source = body[Symbol.asyncIterator]()
  const silent = () => timeoutError('the upload', UPLOAD_IDLE_TIMEOUT_MS)
  const hasDraft = query.has('draft')
  const next = async () => {
    const deadline = hasDraft
      ? new Deadline(UPLOAD_IDLE_TIMEOUT_MS, { errorOf: silent })
      : undefined
    try {
      const result = await (deadline?.race(source.next()) ?? source.next())
      if (!result.done) handOver(result.value)
      return result
    } finally {
      deadline?.clear()
    }
  }
  return decodeParts({ [Symbol.asyncIterator]: () => ({ next }) })
}

/** Rejects unknown query parameters, because a misspelt one would otherwise be silently ignored. */
export function allowOnly(query: URLSearchParams, known: readonly string[]): void {
  for (const key of query.keys()) {
    if (!known.includes(key)) {
      throw new DpsError('INVALID_ARGUMENT', `api: unknown parameter ${JSON.stringify(key)}`, {
        hint: `known parameters: ${known.join(', ')}`,
      })
    }
  }
}

/**
 * Parses a non-negative integer. Returns undefined if the text is missing or empty.
 * @throws INVALID_ARGUMENT if the text is not a non-negative safe integer
 */
export function parseCount(text: string | null | undefined, name: string): number | undefined {
  if (text === null || text === undefined || text === '') return undefined
  const value = /^\d+$/.test(text) ? Number(text) : Number.NaN
  if (Number.isSafeInteger(value)) return value
  throw new DpsError('INVALID_ARGUMENT', `api: ${name}=${text} is not a whole number`)
}

/**
 * Parses a boolean query parameter. A missing parameter is false, and an empty one is true.
 * @throws INVALID_ARGUMENT for any value other than `0`, `1`, `false` and `true`
 */
export function flag(text: string | null, name: string): boolean {
  if (text === null || text === '0' || text === 'false') return false
  if (text === '1' || text === 'true' || text === '') return true
  throw new DpsError('INVALID_ARGUMENT', `api: ${name}=${text} must be true or false`)
}

/** Splits the part of a URL path after `prefix` into percent-decoded segments. */
export function segments(path: string, prefix: string): string[] {
  const names = path.slice(prefix.length + 1).split('/')
  if (names.length > 1 && names.at(-1) === '') names.pop()
  return names.map((name) => {
    let decoded: string
    try {
      decoded = decodeURIComponent(name)
    } catch (cause) {
      throw new DpsError('INVALID_ARGUMENT', `api: ${name} has invalid percent-encoding`, { cause })
    }
    if (decoded === '' || decoded === '.' || decoded === '..' || decoded.includes('\0')) {
      throw new DpsError('INVALID_ARGUMENT', `api: ${JSON.stringify(decoded)} is not a valid name`)
    }
    return decoded
  })
}

const SELF_ONLY = "default-src 'none'; style-src 'unsafe-inline'; img-src 'self'; media-src 'self'"
/**
 * Matches exactly one audio, video or image type without parameters. To play or display such a
 * file, a browser requests it again with its cookies.
 */
const MEDIA_TYPE = /^(audio|video|image)\/[\w.-]+$/

/**
 * Returns the Content Security Policy for a stored file. No file may run scripts, because they
 * could use the web app's session. The media type may have been chosen by whoever wrote the file,
 * so any type that isn't recognised exactly gets the strictest policy.
 */
export function contentSecurityPolicyOf(type: string): string {
  // The PDF viewers of some browsers don't start in a sandbox.
  if (type === 'application/pdf') return SELF_ONLY
  return MEDIA_TYPE.test(type) ? `sandbox allow-same-origin; ${SELF_ONLY}` : SANDBOXED
}

/**
 * Sets the response headers for a stored file, so that browsers display it but never let it act as
 * a page of the web app. Returns the file's media type.
 */
export function describeFile(
  response: HttpResponse,
  { filename, isDownload = false }: Pick<SentContent, 'filename' | 'isDownload'>,
): string {
  const type = storedType(filename)
  response.setHeader('content-type', type)
  response.setHeader(
    'content-security-policy',
    `${contentSecurityPolicyOf(type)}; frame-ancestors 'self'`,
  )
  const plain = filename.replace(/[^\x20-\x7e]|["\\%]/g, '_')
  const exact = encodeURIComponent(filename).replace(
    /['()*]/g,
    (c) => `%${c.charCodeAt(0).toString(16).toUpperCase()}`,
  )
  const disposition = isDownload ? 'attachment' : 'inline'
  response.setHeader(
    'content-disposition',
    `${disposition}; filename="${plain}"; filename*=UTF-8''${exact}`,
  )
  return type
}
