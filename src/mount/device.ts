/** Reads requests from a mounted `/dev/fuse` and writes replies to it. */
import { writeSync, writevSync } from 'node:fs'
import { ERRNO, type ErrnoName } from './protocol/numbers.js'
import { encodeHeader, encodeNotice } from './protocol/replies.js'
import { decodeRequest, type FuseRequest } from './protocol/request.js'
import { readRequests } from './request-reader.js'

/** Maximum size, in bytes, of the data in one `write` request from the kernel. */
export const WRITE_BYTES_MAX = 1024 * 1024
/** Buffer space, in bytes, for the header and fields of a request, in addition to its data. */
const HEAD_ROOM_BYTES = 4096
/**
 * Maximum number of possibly lost requests to fail with EIO after taking over from a crashed
 * server. The kernel has far fewer outstanding requests than this.
 */
const LOST_REQUESTS_MAX = 20_000

export interface FuseDeviceInit {
  /** File descriptor of `/dev/fuse`, which must already be mounted. */
  fd: number
  /**
   * A duplicate of `fd` for reading. The reader closes it on shutdown, when late replies may still
   * be written to `fd`.
   */
  readFd: number
  /** Called before each reply is written. */
  beforeAnswer(): void
  /** Called for each request. The request's data is only valid until this callback returns. */
  onRequest(request: FuseRequest): void
  /**
   * Called when no more requests can be read: without an argument after an unmount, otherwise with
   * the error.
   */
  onEnd(error?: Error): void
}

/**
 * The connection to the kernel for one mount. Decodes incoming FUSE requests and writes their
 * replies.
 */
export class FuseDevice {
  readonly #init: FuseDeviceInit
  #mustGiveUp = false
  #reader: ReturnType<typeof readRequests>

  constructor(init: FuseDeviceInit) {
    this.#init = init
  }

  /**
   * Asks the kernel to resend the requests that a previous server read but never replied to.
   * Kernels before Linux 6.9 can't resend, so those requests are failed with EIO as soon as the
   * first new request reveals their range of IDs.
   */
  takeOver(): void {
    try {
      writeSync(this.#init.fd, encodeNotice({ kind: 'resend' }))
    } catch {
      this.#mustGiveUp = true
    }
  }

  #giveUpBefore(newest: number): void {
    this.#mustGiveUp = false
    for (let id = newest - 2; id > 0 && id > newest - 2 * LOST_REQUESTS_MAX; id -= 2) {
      this.fail({ id, isResent: false }, 'EIO')
    }
  }

  /** Starts reading requests and passing them to `onRequest`. */
  start(): void {
    this.#reader = readRequests({
      fd: this.#init.readFd,
      bytesMax: WRITE_BYTES_MAX + HEAD_ROOM_BYTES,
      onRequest: (bytes) => {
        const request = decodeRequest(bytes)
        if (this.#mustGiveUp) this.#giveUpBefore(request.id)
        this.#init.onRequest(request)
      },
      onEnd: this.#init.onEnd,
    })
  }

  /** Leaves new requests in the kernel until {@link resume}. Returns false if that is impossible. */
  pause(): boolean {
    return this.#reader?.pause() !== undefined
  }

  /** Continues reading requests after {@link pause}. */
  resume(): void {
    this.#reader?.resume()
  }

  /** Replies to a request with success. `parts` are concatenated to form the body. */
  reply(request: Pick<FuseRequest, 'id' | 'isResent'>, ...parts: readonly Uint8Array[]): void {
    let bodyBytes = 0
    for (const part of parts) bodyBytes += part.byteLength
    this.#send([encodeHeader(request, 0, bodyBytes), ...parts])
  }

  /** Replies to a request with an errno. */
  fail(request: Pick<FuseRequest, 'id' | 'isResent'>, error: ErrnoName): void {
    this.#send([encodeHeader(request, -ERRNO[error], 0)])
  }

  /**
   * Sends a reply in a single write, as FUSE requires. The write is synchronous because the kernel
   * only copies the bytes.
   */
  #send(parts: Uint8Array[]): void {
    this.#init.beforeAnswer()
    try {
      if (parts.length === 1) writeSync(this.#init.fd, parts[0]!)
      // `writev` accepts at most 1024 parts.
      else if (parts.length <= 1000) writevSync(this.#init.fd, parts)
      else writeSync(this.#init.fd, Buffer.concat(parts))
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException
      // The caller was killed or the folder was unmounted, so nobody is waiting for the reply.
      if (code !== 'ENOENT' && code !== 'ENODEV') throw error
    }
  }
}
