/**
 * Tracks objects that are retained on this node until they are explicitly released, each with a
 * string note. It is used for objects that a former cluster placed here, and for the files in kept
 * folders.
 */
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import { bothCopies, type MetaDb } from './meta.js'
import type { MetaBatch } from './reference-counts.js'

const LISTED_TOGETHER = 512

/** A mirrored table in `meta/` that maps the CIDs of retained objects to a note. */
export class HeldContents {
  /**
   * Maps each CID, in binary form, to its note: the id of the cluster that placed the object, or an
   * empty string.
   */
  readonly #rows: ReturnType<typeof rowsOf>
  readonly #copies: ReturnType<typeof bothCopies>
  /** False while the table is empty, which is the usual case, so that lookups can be skipped. */
  #hasAny = false

  constructor(meta: MetaDb, name: string) {
    this.#rows = rowsOf(meta, name)
    this.#copies = bothCopies(meta, name)
  }

  /** Checks whether either copy of the table has any rows. Call it before the first lookup. */
  async load(): Promise<void> {
    const firsts = await Promise.all(this.#copies.map((rows) => rows.keys({ limit: 1 }).all()))
    this.#hasAny = firsts.flat().length > 0
  }

  /** Adds a write to `batch` that retains an object with the given note. */
  put(batch: MetaBatch, cid: CID, note: string): void {
    this.#hasAny = true
    batch.put(cid.bytes, note, { sublevel: this.#rows })
  }

  /** Adds a write to `batch` that releases an object. */
  delete(batch: MetaBatch, cid: CID): void {
    batch.del(cid.bytes, { sublevel: this.#rows })
  }

  /**
   * Returns the note for each CID, or undefined for a CID that is not in the table. Returns an
   * empty array if the table is empty.
   */
  async notesOf(cids: readonly CID[]): Promise<(string | undefined)[]> {
    return this.#hasAny ? this.#rows.getMany(cids.map(({ bytes }) => bytes)) : []
  }

  /**
   * Yields the CIDs in batches. If `of` is given, only CIDs with that note are included.
   *
   * @param options.after resumes the listing after this CID
   */
  async *list({
    of,
    after,
    signal,
  }: AbortOptions & { of?: string; after?: CID | undefined } = {}): AsyncGenerator<CID[]> {
    let cids: CID[] = []
    for await (const [key, note] of this.#rows.iterator(after ? { gt: after.bytes } : {})) {
      signal?.throwIfAborted()
      if (of !== undefined && note !== of) continue
      cids.push(cidOfBytes(key))
      if (cids.length < LISTED_TOGETHER) continue
      yield cids
      cids = []
    }
    if (cids.length > 0) yield cids
  }
}

function rowsOf(meta: MetaDb, name: string) {
  return meta.sublevel<Uint8Array, string>(name, { keyEncoding: 'view', valueEncoding: 'utf8' })
}
