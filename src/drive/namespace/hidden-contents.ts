/**
 * Keeps people who have the whole drive from reading its hidden past by CID. Everybody else who
 * doesn't see the whole past is limited to some folders, and can't read by CID at all.
 *
 * They may read what is public, and what the drive keeps outside of their hidden past. Any other
 * CID is refused, because it may be a chunk of a hidden file, data that awaits garbage collection,
 * or somebody's folder that lists those.
 *
 * The state has no index from a CID to its files, but it counts their references. A CID is
 * hidden if the caller's hidden past accounts for all of them.
 */
import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
import { DpsError } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import {
  type Caller,
  contentOf,
  type DirectoryId,
  detachedDirectories,
  endOf,
  namedReferences,
  pastAccess,
  pastKeyOf,
  pastVersions,
  type StateClient,
  seesWholePast,
  type View,
  walkEntries,
} from '../../metadata/index.js'
import type { FilesService } from '../../publishing/index.js'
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

interface HiddenContentsComponents {
  metadata: Pick<StateClient, 'read'>
  files: Pick<FilesService, 'isPublic'>
}

/** Decides which CIDs a caller may read, if part of the past is hidden from them. */
export class HiddenContents {
  readonly #components: HiddenContentsComponents
  readonly #cache = new LRUCache<string, HiddenCounts>({
    max: CACHED_MAX,
    ttl: CACHED_MS,
    ttlAutopurge: true,
    updateAgeOnGet: true,
  })

  constructor(components: HiddenContentsComponents) {
    this.#components = components
  }

  /**
   * Checks that a caller with access to the whole drive may read a CID.
   * @throws NOT_FOUND otherwise. The error doesn't reveal whether the hidden past contains it
   */
  async check(cid: CID, { caller, signal }: CallOptions): Promise<void> {
    if (caller === undefined) return
    const { metadata, files } = this.#components
    const local = await metadata.read({ stale: true, signal })
    if (seesWholePast(local, caller)) return
    const isVisible = async (view: View, leastIndex: number) => {
      const references = () => namedReferences(contentOf(view, cid.bytes))
      if (references() === 0) return false
      const counts = await this.#counts(view, caller, leastIndex)
      return references() > (counts.get(keyOf(cid.bytes)) ?? 0)
    }
    // The hidden past only shrinks, so outdated counts are good enough to allow a read.
    if ((await isVisible(local, 0)) || (await files.isPublic(cid, signal && { signal }))) return
    // The file may have just been stored through another member.
    const latest = await metadata.read({ signal, onStale: () => {} })
    if (await isVisible(latest, latest.appliedIndex)) return
    throw new DpsError('NOT_FOUND', `none of the files that you may read is ${formatCid(cid)}`, {
      hint: 'an admin can fetch it from other peers, or read it if it was removed before you had access',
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
  const folders = new Set<DirectoryId>()
  for await (const page of pastVersions(view)) {
    for (const version of page) {
      const { entry, path, isHistoryOnly } = version
      // An S3 version that only the history keeps no longer records when it ended.
      if (!isHistoryOnly && couldRead(path || '/', endOf(version))) continue
      if (entry.kind === 'file') add(entry.fileId)
      if (entry.kind === 'directory') folders.add(entry.directoryId)
    }
  }
  // A folder that was dropped from the trash keeps its files until the leader has pruned it.
  for (const id of await detachedDirectories(view, Number.POSITIVE_INFINITY)) folders.add(id)
  for (const id of folders) {
    for await (const { entries } of walkEntries(view, id, { isRemoved: true })) {
      for (const { fileId } of entries) if (fileId) add(fileId)
    }
  }
  return counts
}

function keyOf(fileId: Uint8Array): string {
  return Buffer.from(fileId).toString('latin1')
}
