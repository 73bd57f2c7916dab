/**
 * Classifies the objects that this node could not complete, and their corrupt chunks.
 *
 * What is left of a lost file stays on its holders, even while the file is in the trash. The cluster
 * no longer counts these copies, so their corrupt chunks cast no doubt on the node's other copies.
 * Once no current file needs them, the drive's `versions-unreadable` is the only problem to report.
 */
import { isDeepStrictEqual } from 'node:util'
import type { CID } from 'multiformats/cid'
import { dutyCyclePauseMs, systemClock } from '../../base/index.js'
import { digestKey, digestOfKey } from '../../content/index.js'
import {
  contentKey,
  contentOf,
  contentsOfExtents,
  type FileId,
  isOnlyPast,
  isSlice,
  type KeyText,
  type Metadata,
  type View,
} from '../../metadata/index.js'
import { missingOf } from '../../read/index.js'
import type { ChunkStore, References } from '../../store/index.js'

export interface RemainsComponents {
  metadata: Pick<Metadata, 'read'>
  references: Pick<References, 'changes' | 'settle' | 'areReferenced'>
  store: Pick<ChunkStore, 'get' | 'has' | 'corruptChunks'>
}

/** Tells for each digest key whether a current file needs the chunk (`current`) or not (`past`). */
export type IrreparableChunks = ReadonlyMap<string, 'current' | 'past'>

/** Maximum share of the time that is spent on checks. */
const CHECK_SHARE = 0.05

/** Remembers which incomplete objects no current file needs, and which corrupt chunks they have. */
export class Remains {
  readonly #components: RemainsComponents
  #objects = new Set<KeyText>()
  /** The corrupt chunks of the incomplete objects. The map is replaced when it changes. */
  chunks: IrreparableChunks = new Map()
  #checked = ''
  #nextMs = 0

  constructor(components: RemainsComponents) {
    this.#components = components
  }

  /** Checks whether an incomplete object is needed only by deleted files and earlier versions. */
  isPast({ bytes }: CID): boolean {
    return this.#objects.has(contentKey(bytes))
  }

  /**
   * Examines the incomplete objects again, unless that was done recently or nothing has changed.
   * Never rejects.
   *
   * @param unreplaced the digest keys of the corrupt chunks that no member has
   * @param version changes whenever `cids` or their missing blocks may have changed
   */
  async refresh(
    cids: readonly CID[],
    unreplaced: readonly string[],
    version: number,
  ): Promise<void> {
    const startMs = systemClock.monotonicMs()
    const count = cids.length + unreplaced.length + this.#objects.size + this.chunks.size
    if (startMs < this.#nextMs || count === 0) return
    this.#nextMs = Number.POSITIVE_INFINITY
    // After a failure, the last result stays until the next call.
    await this.#check(cids, unreplaced, version).catch(() => {})
    const endMs = systemClock.monotonicMs()
    this.#nextMs = endMs + dutyCyclePauseMs(endMs - startMs, CHECK_SHARE)
  }

  async #check(
    cids: readonly CID[],
    unreplaced: readonly string[],
    version: number,
  ): Promise<void> {
    const { metadata, references, store } = this.#components
    const view = await metadata.read({ stale: true })
    const checked = `${view.appliedIndex} ${references.changes} ${version} ${cids.length} ${unreplaced.length}`
    if (checked === this.#checked) return
    const objects = new Set<KeyText>()
    const chunks = new Map<string, 'current' | 'past'>()
    const corrupt = new Set<string>()
    for await (const { digest } of store.corruptChunks()) corrupt.add(digestKey(digest))
    for (const cid of cids) {
      const need = (await isPast(view, cid.bytes)) ? 'past' : 'current'
      if (need === 'past') objects.add(contentKey(cid.bytes))
      const onMissing = (digest: Uint8Array) => {
        const key = digestKey(digest)
        if (corrupt.has(key) && chunks.get(key) !== 'current') chunks.set(key, need)
      }
      if (corrupt.size > 0) await missingOf(cid, store, { onMissing })
    }
    // After a lost file has been deleted or uploaded again, its chunks wait for garbage collection.
    const others = [...new Set([...unreplaced, ...this.chunks.keys()])].filter(
      (key) => corrupt.has(key) && !chunks.has(key),
    )
    if (others.length > 0 && (await references.settle()).length === 0) {
      const areReferenced = await references.areReferenced(others.map(digestOfKey))
      for (const [i, key] of others.entries()) if (!areReferenced[i]) chunks.set(key, 'past')
    }
    this.#objects = objects
    if (!isDeepStrictEqual(chunks, this.chunks)) this.chunks = chunks
    this.#checked = checked
  }
}

/** Checks whether an object, or every file in a slice, is only a deleted file or earlier version. */
async function isPast(view: View, fileId: FileId): Promise<boolean> {
  const { extent, policies = [] } = contentOf(view, fileId) ?? {}
  if (!isSlice(view, fileId)) return isOnlyPast(policies.map(({ policy }) => policy))
  for await (const page of contentsOfExtents(view, [extent!])) {
    for (const each of page) if (!isSlice(view, each) && !(await isPast(view, each))) return false
  }
  return true
}
