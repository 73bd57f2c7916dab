/**
 * Serves a single file to ffmpeg. Phones write a video's index at the end of the file, so ffmpeg
 * has to seek, which rules out a pipe.
 *
 * The server is an HTTP proxy on the loopback interface that responds to every URL with that file.
 * As a result, ffmpeg can't request anything from other hosts, and the password can be passed in
 * its environment. On a command line, it would be visible to other users of the machine.
 */
import { randomUUID, timingSafeEqual } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { pipeline } from 'node:stream/promises'
import { DpsError } from '../../base/index.js'
import { type ByteRange, contentRange, parseRanges } from '../http/ranges.js'
import { type MediaFile, readRange } from './media-file.js'

/**
 * Maximum number of bytes that ffmpeg may read, which is enough for one frame and the index of a
 * video several hours long.
 */
const READ_BYTES_MAX = 96 * 2 ** 20
/**
 * Size, in bytes, of each read. ffmpeg requests the entire rest of the file and disconnects once it
 * has enough, so reading far ahead would be wasteful.
 */
const PIECE_BYTES = 2 ** 20

/** A password-protected HTTP proxy on loopback that serves byte ranges of one video to ffmpeg. */
export class VideoSource {
  readonly #file: MediaFile
  readonly #login = `ffmpeg:${randomUUID()}`
  readonly #server = createServer((request, response) => this.#answer(request, response))
  readonly #closing = new AbortController()
  #readBytes = 0
  #unfinishedReads = 0

  constructor(file: MediaFile) {
    this.#file = file
  }

  /**
   * Whether a read has failed or is still pending. If so, an ffmpeg failure doesn't mean that the
   * video is corrupt.
   */
  get hasUnfinishedReads(): boolean {
    return this.#unfinishedReads > 0
  }

  /**
   * Starts the proxy on a free port, and returns its URL with credentials, for use as `http_proxy`.
   */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    return `http://${this.#login}@127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  /** Stops the proxy, closes its connections and aborts pending reads. */
  close(): void {
    this.#closing.abort()
    this.#server.close()
    this.#server.closeAllConnections()
  }

  #answer({ headers }: IncomingMessage, response: ServerResponse): void {
    const given = Buffer.from(headers['proxy-authorization'] ?? '')
    const expected = Buffer.from(`Basic ${btoa(this.#login)}`)
    if (given.length !== expected.length || !timingSafeEqual(given, expected)) {
      response.writeHead(407, { 'proxy-authenticate': 'Basic realm="video"' }).end()
      return
    }
    const { sizeBytes } = this.#file
    const ranges = parseRanges(headers.range ?? 'bytes=0-', sizeBytes)
    const range = Array.isArray(ranges) ? ranges[0] : undefined
    if (range === undefined) {
      response.writeHead(416).end()
      return
    }
    response.writeHead(206, {
      'content-range': contentRange(range, sizeBytes),
      'content-length': range.length,
    })
    // Most responses end because ffmpeg disconnects. Other errors are reported through
    // `hasUnfinishedReads`.
    pipeline(this.#pieces(range), response).catch(() => {})
  }

  async *#pieces(range: ByteRange): AsyncGenerator<Uint8Array> {
    const end = range.offset + range.length
    for (let offset = range.offset; offset < end; offset += PIECE_BYTES) {
      const length = Math.min(PIECE_BYTES, end - offset)
      this.#readBytes += length
      if (this.#readBytes > READ_BYTES_MAX)
        throw new DpsError('RESOURCE_EXHAUSTED', 'ffmpeg exceeded its read limit')
      this.#unfinishedReads++
      const piece = await readRange(this.#file, { offset, length, signal: this.#closing.signal })
      this.#unfinishedReads--
      yield piece
    }
  }
}
