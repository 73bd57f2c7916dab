/**
 * Limits the local disk space that open files use for uncommitted changes.
 *
 * When the limit is exceeded, the current state of a file is stored in the cluster as a hidden file
 * in a part folder. Its segments are distributed, and moved to cold storage, like any others. The
 * open file then continues as a modification of that hidden file, and its commit shares the
 * segments. See docs/internals/namespace.md#staging-open-files.
 */

import { randomUUID } from 'node:crypto'
import type { CID } from 'multiformats/cid'
import { type AbortOptions, nowNs, toDpsError, UPLOADS_FOLDER } from '../../base/index.js'
import {
  DEFAULT_POLICY,
  entryIn,
  listEntries,
  ownPolicy,
  type Place,
  placeOf,
  ROOT_DIRECTORY,
  unsetAttributes,
  type View,
} from '../../metadata/index.js'
import type { ChunkStore } from '../../store/index.js'
import { copiesOfPut, repeatIfGone, type Writes } from '../../write/index.js'
import {
  createPartFolder,
  folderOf,
  type PartFolderComponents,
  policyOfParts,
  removePart,
} from '../namespace/part-folders.js'
import { LEASE_TTL_MS, SharedLease } from './shared-lease.js'

/** Fraction of the free disk space that open files may use. */
const SHARE = 1 / 8
/**
 * Minimum staging limit in bytes. It applies even on a nearly full disk, unless the disk is tiny,
 * because files would otherwise be split into many small segments.
 */
const LIMIT_BYTES_MIN = 32 * 1024 * 1024

export interface StagingComponents extends PartFolderComponents {
  writes: Pick<Writes, 'begin'>
  store: Pick<ChunkStore, 'stats'>
  peerId: string
}

/**
 * A flushed version of an open file that is to be moved into the cluster. Each of its blocks is
 * either on the local disk or in one of `sources`.
 */
export interface StagedState {
  cid: CID
  sizeBytes: number
  sources: readonly CID[]
  /**
   * The location at which the file will be committed, or undefined if the file has been removed.
   */
  place: Place | undefined
  /** Called with the location of the hidden file once it exists. If it fails, so does the move. */
  onMoved?: ((staged: Place) => Promise<void>) | undefined
}

/**
 * Tracks the disk space used by the uncommitted changes of open files, and moves those changes into
 * the cluster on request.
 */
export class Staging {
  /** Number of bytes that all open files currently have staged on the local disk. */
  usedBytes = 0
  /** The staging limit in bytes, as computed by the last call to {@link measure}. */
  limitBytes = LIMIT_BYTES_MIN
  readonly #components: StagingComponents
  readonly #signal: AbortSignal
  /** Prefix of the names of this node's staging folders. */
  readonly #prefix: string
  readonly #used = new Set<string>()
  /** True if there may be hidden files that no open file uses, for example after a crash. */
  #hasStrays = true

  constructor(components: StagingComponents, { signal }: { signal: AbortSignal }) {
    this.#components = components
    this.#signal = signal
    this.#prefix = `open-${components.peerId}-`
  }

  /**
   * Recomputes the staging limit from the free space on the disk.
   *
   * @throws any error from the store
   */
  async measure(): Promise<void> {
    const { usedBytes, leftBytes } = await this.#components.store.stats()
    const wanted = Math.max(LIMIT_BYTES_MIN, SHARE * (leftBytes + this.usedBytes))
    this.limitBytes = Math.min(wanted, SHARE * (leftBytes + usedBytes))
  }

  /**
   * Stores a flushed version of an open file in the cluster as a hidden file. The cluster keeps it
   * until the returned lease is released, but for no longer than a week.
   *
   * @throws any error from the write
   */
  async move(state: StagedState): Promise<SharedLease> {
    const name = this.#prefix + randomUUID()
    this.#used.add(name)
    try {
      const call = { signal: this.#signal }
      const view = await this.#components.metadata.read({ ...call, stale: true })
      // Don't charge the file's quota, which already counts the changes to its open files.
      const file = placeOf(folderOf(name))
      const folder = { id: name, view, file, about: {}, ttlMs: LEASE_TTL_MS }
      await createPartFolder(this.#components, folder, call)
      await repeatIfGone(() => this.#put(name, state))
      await state.onMoved?.(contentPlaceOf(name))
    } catch (error) {
      this.#used.delete(name)
      this.#hasStrays = true
      throw error
    }
    const release = async () => {
      this.#used.delete(name)
      // Not awaited, because the removal takes a long time without a quorum.
      this.#remove(name).catch(() => {
        this.#hasStrays = true
      })
    }
    return new SharedLease({ release })
  }

  async #put(name: string, { cid, sizeBytes, sources, place }: StagedState): Promise<void> {
    const { metadata, writes } = this.#components
    const signal = this.#signal
    const view = await metadata.read({ stale: true, signal })
    const policy = policyAt(view, place)
    // No caller is needed, because permissions were checked for each write and the final commit
    // checks them again.
    const init = { wanted: copiesOfPut(view, policy), caller: undefined, signal }
    const write = await writes.begin(init)
    try {
      const file = write.beginFile({ isContinuation: true })
      const written = await write.addStored(cid, sizeBytes, { file, sources })
      const item = {
        place: contentPlaceOf(name),
        content: { kind: 'file' as const, fileId: cid.bytes, sizeBytes, policy },
        attributes: { ...unsetAttributes('file', nowNs()), mode: 0o600 },
      }
      const { version } = await write.commit(item, written)
      // Wait for the local replica to catch up, because the open file looks up the staged file
      // there.
      await metadata.read({ index: version, signal })
    } finally {
      write.close()
    }
  }

  /**
   * Deletes this node's hidden staging files that no open file uses.
   *
   * @throws UNAVAILABLE without a quorum
   */
  async removeStrays(options: AbortOptions): Promise<void> {
    if (!this.#hasStrays) return
    const { metadata } = this.#components
    const stale = await metadata.read({ ...options, stale: true })
    const folder = entryIn(stale, ROOT_DIRECTORY, UPLOADS_FOLDER)?.directoryId
    this.#hasStrays = false
    if (folder === undefined) return
    try {
      const view = await metadata.read(options)
      for await (const page of listEntries(view, folder, { ...options, after: this.#prefix })) {
        for (const { name } of page) {
          if (!name.startsWith(this.#prefix)) return
          if (!this.#used.has(name)) await this.#remove(name, options)
        }
      }
    } catch (error) {
      this.#hasStrays = true
      throw error
    }
  }

  async #remove(name: string, options: AbortOptions = { signal: this.#signal }): Promise<void> {
    await removePart(this.#components, name, options).catch((error) => {
      if (toDpsError(error).code !== 'NOT_FOUND') throw error
    })
  }
}

function contentPlaceOf(name: string): Place {
  return placeOf(folderOf(`${name}/content`))
}

function policyAt(view: View, place: Place | undefined): string {
  if (place === undefined) return DEFAULT_POLICY
  return policyOfParts(view, place, ownPolicy(entryIn(view, place.directoryId, place.names[0]!)))
}
