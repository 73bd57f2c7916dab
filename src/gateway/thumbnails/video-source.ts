/**
 * Gives one file to ffmpeg. Phones write the index of a video at its end, so ffmpeg must seek, which a pipe can't.
 *
 * This is an HTTP proxy on loopback that answers every address with that file. So ffmpeg requests nothing from other
 * hosts, and the password is in its environment. Other users of the machine could read it in a command line.
 */
import { randomUUID, timingSafeEqual } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { pipeline } from 'node:stream/promises'
import { DpsError } from '../../base/index.js'
import { type ByteRange, contentRange, parseRanges } from '../http/ranges.js'
import { type MediaFile, readRange } from './media-file.js'

/** Enough for the index of a video of several hours, and a frame. */
const READ_BYTES_MAX = 96 * 2 ** 20
/** ffmpeg asks for the whole rest of the file, and hangs up when it has enough. So nothing is read far ahead. */
const PIECE_BYTES = 2 ** 20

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

  /** Whether a read has failed or still waits. Then a failure of ffmpeg says nothing about the video. */
  get lacksBytes(): boolean {
    return this.#unfinishedReads > 0
  }

  /** @returns the value for `http_proxy` */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    return `http://${this.#login}@127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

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
    // Most answers end because ffmpeg hangs up. `lacksBytes` tells about the other errors.
    pipeline(this.#pieces(range), response).catch(() => {})
  }

  async *#pieces(range: ByteRange): AsyncGenerator<Uint8Array> {
    const end = range.offset + range.length
    for (let offset = range.offset; offset < end; offset += PIECE_BYTES) {
      const length = Math.min(PIECE_BYTES, end - offset)
      this.#readBytes += length
      if (this.#readBytes > READ_BYTES_MAX)
        throw new DpsError('RESOURCE_EXHAUSTED', 'ffmpeg reads too much')
      this.#unfinishedReads++
      const piece = await readRange(this.#file, { offset, length, signal: this.#closing.signal })
      this.#unfinishedReads--
      yield piece
    }
  }
}
