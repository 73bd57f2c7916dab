/**
 * Reads many small files from the node in one call, which is much faster than downloading them one
 * by one.
 */

/** Maximum size, in bytes, of a file that `ReadSmallFiles` returns. */
export const SMALL_FILE_BYTES_MAX = 32 * 1024
/** Maximum number of files in one `ReadSmallFiles` call. */
export const SMALL_FILES_MAX = 64

interface Batch {
  cids: string[]
  contents: Promise<Uint8Array[]>
}

/**
 * Coalesces concurrent reads of small files into batched calls. After the first failed call, it
 * stops batching.
 */
export class SmallFileReader {
  readonly #readAll: (cids: string[]) => Promise<Uint8Array[]>
  #next: Batch | undefined
  #hasFailed = false

  constructor(readAll: (cids: string[]) => Promise<Uint8Array[]>) {
    this.#readAll = readAll
  }

  /**
   * Reads a small file. Reads that start in the same event loop iteration share one call.
   *
   * @returns undefined if this or an earlier call failed. The caller should then download the file
   *   on its own, which either succeeds or reports the specific error
   */
  async read(cid: string): Promise<Uint8Array | undefined> {
    if (this.#hasFailed) return undefined
    if (this.#next === undefined || this.#next.cids.length === SMALL_FILES_MAX) {
      this.#next = this.#begin()
    }
    const { cids, contents } = this.#next
    const index = cids.push(cid) - 1
    return (await contents)[index]
  }

  #begin(): Batch {
    const cids: string[] = []
    const call = async () => {
      await new Promise((resolve) => setImmediate(resolve))
      if (this.#next?.cids === cids) this.#next = undefined
      return await this.#readAll(cids)
    }
    const contents = call().catch(() => {
      this.#hasFailed = true
      return []
    })
    return { cids, contents }
  }
}
