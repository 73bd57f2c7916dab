/**
 * Bounds the disk space that open files take on this node for changes that are not committed.
 *
 * Beyond the limit, the current state of a file becomes a hidden file of the cluster, in a part folder. Its
 * segments are spread and cooled like any others. The open file goes on as a change of that content, and its commit
 * shares the segments. See docs/decisions/0146-open-files-are-staged-in-the-cluster.md.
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
import { SharedLease } from './shared-lease.js'
import { LEASE_TTL_MS } from './small-files.js'

/** The part of the free space that open files may take. */
const SHARE = 1 / 8
/** A disk that is nearly full still stages this much, unless it is tiny. Otherwise files would get many small segments. */
const LIMIT_BYTES_MIN = 32 * 1024 * 1024

export interface StagingComponents extends PartFolderComponents {
  writes: Pick<Writes, 'begin'>
  store: Pick<ChunkStore, 'stats'>
  peerId: string
}

/** A state of an open file. Its blocks are on this disk, or in the sources. */
export interface StagedState {
  cid: CID
  sizeBytes: number
  sources: readonly CID[]
  /** Where the file will be committed. Undefined for a removed file. */
  place: Place | undefined
}

export class Staging {
  /** The bytes that all open files have on this disk. */
  usedBytes = 0
  /** As of the last call of {@link measure}. */
  limitBytes = LIMIT_BYTES_MIN
  readonly #components: StagingComponents
  readonly #signal: AbortSignal
  /** The names of this node's part folders begin with this. */
  readonly #prefix: string
  readonly #used = new Set<string>()
  /** True if hidden files may exist that no open file uses, as after a crash. */
  #hasStrays = true

  constructor(components: StagingComponents, { signal }: { signal: AbortSignal }) {
    this.#components = components
    this.#signal = signal
    this.#prefix = `open-${components.peerId}-`
  }

  /** Updates the limit. @throws the errors of the store */
  async measure(): Promise<void> {
    const { usedBytes, leftBytes } = await this.#components.store.stats()
    const wanted = Math.max(LIMIT_BYTES_MIN, SHARE * (leftBytes + this.usedBytes))
    this.limitBytes = Math.min(wanted, SHARE * (leftBytes + usedBytes))
  }

  /**
   * Resolves when the cluster has the content. It keeps it until the result is released, and at most for a week.
   *
   * @throws the errors of a write
   */
  async move(state: StagedState): Promise<SharedLease> {
    const name = this.#prefix + randomUUID()
    this.#used.add(name)
    try {
      const call = { signal: this.#signal }
      const view = await this.#components.metadata.read({ ...call, stale: true })
      // Not for the quota of the file, which counts the changes of its open files already.
      const file = placeOf(folderOf(name))
      const folder = { id: name, view, file, about: {}, ttlMs: LEASE_TTL_MS }
      await createPartFolder(this.#components, folder, call)
      await repeatIfGone(() => this.#put(name, state))
    } catch (error) {
      this.#used.delete(name)
      this.#hasStrays = true
      throw error
    }
    const release = async () => {
      this.#used.delete(name)
      // Not awaited, because it takes long without a quorum.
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
    // The caller's rights were checked for each write, and are checked again by the commit.
    const init = { wanted: copiesOfPut(view, policy), caller: undefined, signal }
    const write = await writes.begin(init)
    try {
      const file = write.beginFile({ isContinuation: true })
      const written = await write.addStored(cid, sizeBytes, { file, sources })
      const item = {
        place: placeOf(folderOf(`${name}/content`)),
        content: { kind: 'file' as const, fileId: cid.bytes, sizeBytes, policy },
        attributes: { ...unsetAttributes('file', nowNs()), mode: 0o600 },
      }
      const { version } = await write.commit(item, written)
      // The open file finds the content in this node's replica.
      await metadata.read({ index: version, signal })
    } finally {
      write.close()
    }
  }

  /** Removes the hidden files of this node that no open file uses. @throws UNAVAILABLE without a quorum */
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

function policyAt(view: View, place: Place | undefined): string {
  if (place === undefined) return DEFAULT_POLICY
  return policyOfParts(view, place, ownPolicy(entryIn(view, place.directoryId, place.names[0]!)))
}
