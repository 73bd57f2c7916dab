/**
 * Keeps people who have the whole drive from reading its hidden past by CID. Everybody else who
 * doesn't see the whole past is limited to some folders, and can't read by CID at all.
 *
 * The state has no index from a CID to its files, but it counts their references. A CID is
 * hidden if the caller's hidden past accounts for all of them.
 */
import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
import { DpsError } from '../../base/index.js'
import {
  type Caller,
  contentOf,
  namedReferences,
  pastAccess,
  pastKeyOf,
  pastVersions,
  type StateClient,
  seesWholePast,
  type View,
  walkEntries,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'

/** Number of people whose counts are cached. Each needs memory for every file hidden from them. */
const CACHED_MAX = 4
/** How long unused counts are cached, in milliseconds. */
const CACHED_MS = 10 * 60_000

interface HiddenCounts {
  /** The log index at which the counting began. */
  index: number
  /** The number of hidden files and versions for each content. */
  counts: Promise<ReadonlyMap<string, number>>
}

/** Decides whether a content exists only in the part of the past that is hidden from a caller. */
export class HiddenContents {
  readonly #metadata: Pick<StateClient, 'read'>
  readonly #cache = new LRUCache<string, HiddenCounts>({
    max: CACHED_MAX,
    ttl: CACHED_MS,
    ttlAutopurge: true,
    updateAgeOnGet: true,
  })

  constructor(metadata: Pick<StateClient, 'read'>) {
    this.#metadata = metadata
  }

  /**
   * Checks that a caller with access to the whole drive may read a CID.
   * @throws PERMISSION_DENIED if only the past from before they had access contains it
   */
  async check(cid: CID, { caller, signal }: CallOptions): Promise<void> {
    if (caller === undefined) return
    const view = await this.#metadata.read({ stale: true, signal })
    const references = () => namedReferences(contentOf(view, cid.bytes))
    if (seesWholePast(view, caller) || references() === 0) return
    const isHiddenAsOf = async (index: number) => {
      const counts = await this.#counts(view, caller, index)
      return (counts.get(keyOf(cid.bytes)) ?? 0) >= references()
    }
    // The hidden past only shrinks, so outdated counts are good enough to allow a read.
    if (!(await isHiddenAsOf(0)) || !(await isHiddenAsOf(view.appliedIndex))) return
    throw new DpsError('PERMISSION_DENIED', 'this file was removed before you had access', {
      hint: 'an admin can restore it',
    })
  }

  #counts(view: View, caller: Caller, leastIndex: number): HiddenCounts['counts'] {
    const key = pastKeyOf(view, caller)
    const cached = this.#cache.get(key)
    if (cached !== undefined && cached.index >= leastIndex) return cached.counts
    const counts = countHidden(view, caller)
    this.#cache.set(key, { index: view.appliedIndex, counts })
    counts.catch(() => this.#cache.delete(key))
    return counts
  }
}

async function countHidden(view: View, caller: Caller): Promise<Map<string, number>> {
  const couldRead = pastAccess(view, { ...caller, needs: 'read' })
  const counts = new Map<string, number>()
  const add = (fileId: Uint8Array) =>
    counts.set(keyOf(fileId), (counts.get(keyOf(fileId)) ?? 0) + 1)
  for await (const page of pastVersions(view)) {
    for (const { entry, path, untilIndex } of page) {
      if (couldRead(path || '/', untilIndex)) continue
      if (entry.kind === 'file') add(entry.fileId)
      if (entry.kind !== 'directory') continue
      for await (const { entries } of walkEntries(view, entry.directoryId, { isRemoved: true })) {
        for (const { fileId } of entries) if (fileId) add(fileId)
      }
    }
  }
  return counts
}

function keyOf(fileId: Uint8Array): string {
  return Buffer.from(fileId).toString('latin1')
}
