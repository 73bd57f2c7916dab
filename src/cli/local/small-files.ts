/** Reads many small files from the node in one call, which takes a fraction of the time of single downloads. */

/** The limits of `ReadSmallFiles`. */
export const SMALL_FILE_BYTES_MAX = 32 * 1024
export const SMALL_FILES_MAX = 64

interface Batch {
  cids: string[]
  contents: Promise<Uint8Array[]>
}

export class SmallFileReader {
  readonly #readAll: (cids: string[]) => Promise<Uint8Array[]>
  #next: Batch | undefined
  #hasFailed = false

  constructor(readAll: (cids: string[]) => Promise<Uint8Array[]>) {
    this.#readAll = readAll
  }

  /**
   * Reads that begin in the same turn of the event loop share a call.
   *
   * @returns undefined if a call has failed. A download of the single file then succeeds, for example from an older
   * node, or says what is wrong with it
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
