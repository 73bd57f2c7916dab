/** Manages read handles on the stored objects that make up an open file. */
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../../base/index.js'
import type { FilesService } from '../../publishing/index.js'
import type { ContentHandle } from '../../read/index.js'
import type { StoredContent } from './layout.js'

interface Opened {
  readonly cid: CID
  readonly handle: Promise<ContentHandle>
  reads: number
  isUnused: boolean
}

/**
 * Opens each stored object the first time it is read, and caches the handle. Garbage collection
 * keeps an object's chunks while it is open.
 */
export class Contents {
  readonly #files: Pick<FilesService, 'open'>
  readonly #opened = new Map<string, Opened>()

  constructor(files: Pick<FilesService, 'open'>) {
    this.#files = files
  }

  /** Reads a byte range from a stored object, opening it first if necessary. */
  async read(
    content: StoredContent,
    offset: number,
    length: number,
    options: AbortOptions,
  ): Promise<Uint8Array> {
    const opened = this.#open(content)
    opened.reads++
    try {
      return await (await opened.handle).read(offset, length, options)
    } finally {
      opened.reads--
      closeUnused(opened)
    }
  }

  /** Opens a stored object now, which protects its chunks from garbage collection. */
  async keep(content: StoredContent): Promise<void> {
    await this.#open(content).handle
  }

  /** Keeps the given objects open, and closes all others as soon as their pending reads finish. */
  retain(cids: Iterable<CID>): void {
    const used = new Set([...cids].map(String))
    for (const [key, opened] of this.#opened) {
      if (used.has(String(opened.cid))) continue
      this.#opened.delete(key)
      opened.isUnused = true
      closeUnused(opened)
    }
  }

  #open({ cid, base }: StoredContent): Opened {
    const key = `${cid} ${base}`
    const known = this.#opened.get(key)
    if (known !== undefined) return known
    const opened = {
      cid,
      handle: this.#files.open(cid, fetchOptionsOf(base)),
      reads: 0,
      isUnused: false,
    }
    this.#opened.set(key, opened)
    // Forget a failed open, so that the next read retries it.
    opened.handle.catch(() => this.#opened.delete(key))
    return opened
  }
}

/**
 * Returns the fetch options for a modified file with the given base. The cluster may not know the
 * modified file yet, so its chunks are requested from the holders of the base, and its CIDs are
 * never revealed to peers outside the cluster.
 */
export function fetchOptionsOf(base: CID | undefined): { root?: CID; membersOnly?: boolean } {
  return base === undefined ? {} : { root: base, membersOnly: true }
}

function closeUnused({ handle, reads, isUnused }: Opened): void {
  if (!isUnused || reads > 0) return
  handle.then(
    (opened) => opened.close(),
    () => {},
  )
}
