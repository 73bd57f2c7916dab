/**
 * An empty local file that gets the bytes of a fetch while they arrive, so that nobody has to read them from the store
 * again.
 */
import { constants } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { writeSparse } from '../base/index.js'
import { localPath } from '../content/index.js'
import type { PublishSource } from '../ingest/index.js'

export class OutputFile {
  readonly #handle: FileHandle
  #writtenBytes = 0
  #hasFailed = false

  private constructor(handle: FileHandle) {
    this.#handle = handle
  }

  /** Returns undefined if this process doesn't see the same empty file, or may not write it. */
  static async open({ path, dev, ino }: PublishSource): Promise<OutputFile | undefined> {
    const flags = constants.O_WRONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK
    const handle = await open(localPath(path), flags).catch(() => undefined)
    if (handle === undefined) return undefined
    const stats = await handle.stat({ bigint: true })
    const isSame = String(stats.dev) === dev && String(stats.ino) === ino
    if (isSame && stats.isFile() && stats.size === 0n) return new OutputFile(handle)
    await handle.close()
    return undefined
  }

  /** Never rejects. After an error, for example on a full disk, the file stays incomplete. */
  async write(bytes: Uint8Array, offset: number): Promise<void> {
    if (this.#hasFailed) return
    try {
      await writeSparse(this.#handle, [bytes], offset)
      this.#writtenBytes += bytes.length
    } catch {
      this.#hasFailed = true
    }
  }

  /** Closes the file. Returns whether it has all bytes. */
  async close(sizeBytes: number): Promise<boolean> {
    const fail = () => {
      this.#hasFailed = true
    }
    if (this.#writtenBytes === sizeBytes) await this.#handle.truncate(sizeBytes).catch(fail)
    await this.#handle.close().catch(fail)
    return !this.#hasFailed && this.#writtenBytes === sizeBytes
  }
}
