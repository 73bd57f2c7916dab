/**
 * Contents that stay on this node until they are released, with a note about each: those that a former cluster
 * placed here, and the files of folders that a person wants here.
 */
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import { bothCopies, type MetaDb } from './meta.js'
import type { MetaBatch } from './reference-counts.js'

const LISTED_TOGETHER = 512

export class HeldContents {
  /** Maps the binary form of each CID to its note: the id of the cluster that placed it, or nothing. */
  readonly #rows: ReturnType<typeof rowsOf>
  readonly #copies: ReturnType<typeof bothCopies>
  /** False while the table is empty, which is the usual case: then no lookup is made. */
  #hasAny = false

  constructor(meta: MetaDb, name: string) {
    this.#rows = rowsOf(meta, name)
    this.#copies = bothCopies(meta, name)
  }

  async load(): Promise<void> {
    const firsts = await Promise.all(this.#copies.map((rows) => rows.keys({ limit: 1 }).all()))
    this.#hasAny = firsts.flat().length > 0
  }

  put(batch: MetaBatch, cid: CID, note: string): void {
    this.#hasAny = true
    batch.put(cid.bytes, note, { sublevel: this.#rows })
  }

  delete(batch: MetaBatch, cid: CID): void {
    batch.del(cid.bytes, { sublevel: this.#rows })
  }

  /** One note (or undefined) for each CID; an empty array when the whole table is empty. */
  async notesOf(cids: readonly CID[]): Promise<(string | undefined)[]> {
    return this.#hasAny ? this.#rows.getMany(cids.map(({ bytes }) => bytes)) : []
  }

  /** Lists the CIDs in batches: all, or only those with the note `of`. @param options.after begins after it */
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
