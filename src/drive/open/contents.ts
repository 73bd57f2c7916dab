/** The stored contents that an open file consists of. */
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../../base/index.js'
import type { ContentHandle } from '../../read/index.js'
import type { FilesService } from '../../sharing/index.js'
import type { StoredContent } from './layout.js'

interface Opened {
  readonly cid: CID
  readonly handle: Promise<ContentHandle>
  reads: number
  isUnused: boolean
}

/** Opens each content when it is first read. While it is open, the collector keeps its chunks. */
export class Contents {
  readonly #files: Pick<FilesService, 'open'>
  readonly #opened = new Map<string, Opened>()

  constructor(files: Pick<FilesService, 'open'>) {
    this.#files = files
  }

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

  /** Keeps the chunks of a content from now on. */
  async keep(content: StoredContent): Promise<void> {
    await this.#open(content).handle
  }

  /** Closes all other contents as soon as nothing reads them. */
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
    // The next read tries again.
    opened.handle.catch(() => this.#opened.delete(key))
    return opened
  }
}

/** The cluster may not know a changed file yet. So the holders of its base are asked, and no peer outside learns its CIDs. */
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
