/**
 * Stores one batch of a folder that a client uploads. The entries follow the same rules as those of
 * a folder that the node reads itself (`put-run.ts`). They all go to the intake, where they share
 * bundles and commands with those of other batches.
 */

import { DpsError, toDpsError } from '../../base/index.js'
import { type Chunking, cidOfBytes, formatCid, type HashPool } from '../../content/index.js'
import { chunkingOf, smallTree } from '../../ingest/index.js'
import {
  type Caller,
  DEFAULT_POLICY,
  type EntryInfo,
  type MetadataClient,
  type PutItem,
  placeOf,
  plainPath,
  policyOfNew,
  readDirectory,
  type View,
} from '../../metadata/index.js'
import type { RequestIds } from '../../observability/index.js'
import {
  copiesOfPut,
  type SharedChange,
  type SmallPut,
  type WantedCopies,
  type Writes,
} from '../../write/index.js'
import { type Destination, folderDestinationOf } from './paths.js'
import { attributesOfPut, fileItem } from './put-file.js'
import { addedFile, copiesSummary } from './put-run.js'
import { allowanceAt, checkQuota, type GarbageBudget } from './quotas.js'
import { planAttempt, startIndexOf } from './repeated-put.js'
import { entryAt } from './sync-plan.js'
import type { BatchEntry, BatchOptions, BatchOutcome, PutAdded, Redundancy } from './types.js'

export interface BatchRunComponents {
  metadata: Pick<MetadataClient, 'status'>
  writes: Pick<Writes, 'isKept' | 'putSmall' | 'nodes' | 'copiesOnline'>
  hashes: HashPool
  garbageBudget: GarbageBudget
}

export interface BatchRunInit extends RequestIds {
  /** The size of the data of all entries. */
  sizeBytes: number
  view: View
  clusterId: string
  change: SharedChange
  caller: Caller | undefined
  signal: AbortSignal
}

/** Size, in bytes, from which a batch is probably not the last one of its folder. */
const FULL_BYTES = 1024 * 1024
const NEEDS_DATA = { needsData: true } as const
const NO_CONTENT = { type: 'added', cid: '', sizeBytes: 0, chunks: 0, newBytes: 0 } as const

/** Stores the entries of one batch. */
export class BatchRun {
  /** The redundancy of the file that has the fewest copies, or undefined if there was no file. */
  redundancy: Redundancy | undefined
  readonly #components: BatchRunComponents
  readonly #init: BatchRunInit
  readonly #options: BatchOptions
  readonly #chunking: Chunking
  readonly #since: number | undefined

  /** @throws if the options are invalid, and the errors of {@link startIndexOf} */
  constructor(components: BatchRunComponents, init: BatchRunInit, options: BatchOptions) {
    this.#components = components
    this.#init = init
    this.#options = options
    this.#chunking = chunkingOf(options)
    this.#since = startIndexOf(components.metadata, init.view, options)
    if (options.policy !== undefined) copiesOfPut(init.view, options.policy)
  }

  /**
   * Stores an entry. Folders are created in the order of the calls, so they can be inside a folder
   * of the same batch.
   */
  async put(entry: BatchEntry): Promise<BatchOutcome> {
    const at = { place: placeOf(entry.path), path: plainPath(entry.path) }
    return await (entry.kind === 'directory' ? this.#folder(entry, at) : this.#leaf(entry, at))
  }

  async #folder(entry: BatchEntry, { place, path }: Destination): Promise<BatchOutcome> {
    const { view } = this.#init
    const { version: expected, ttlMs } = entry
    const attributes = attributesOfPut(entry.attributes, {})
    const directoryId = entryAt(view, place.names)?.directoryId
    if (entry.restores) {
      if (directoryId === undefined)
        throw new DpsError('NOT_FOUND', `${path} was moved or removed during the upload`)
      const content = { kind: 'directory' as const, restore: true }
      return {
        added: await this.#putEmpty(
          { place: { directoryId, names: [] }, content, attributes },
          path,
        ),
      }
    }
    // This rejects the name of a bucket.
    if (place.names.length === 1) folderDestinationOf(view, path, '')
    const item = { place, content: { kind: 'directory' as const }, attributes, expected, ttlMs }
    const added = await this.#putEmpty(item, path)
    // An interrupted attempt may have created the folder, and the client has yet to hear of it.
    const isOwn =
      directoryId !== undefined &&
      readDirectory(view, directoryId)!.version > (this.#since ?? Infinity)
    return { added: { ...added, replaced: added.replaced && !isOwn } }
  }

  async #leaf(entry: BatchEntry, at: Destination): Promise<BatchOutcome> {
    const { view } = this.#init
    const { place, path } = at
    const { kind, target, data, cid, attributes, ttlMs } = entry
    const there = entryAt(view, place.names)
    const storedCid = there?.fileId && cidOfBytes(there.fileId)
    // Only the file at this path counts, so that nobody can probe for or claim other people's data.
    const isStored = storedCid !== undefined && formatCid(storedCid) === cid
    if (kind === 'file' && cid !== undefined && !isStored) return NEEDS_DATA
    const sizeBytes = isStored ? there!.sizeBytes : data.length
    const own = kind === 'symlink' ? { target } : { sizeBytes, mtimeNs: attributes.mtimeNs }
    // Recognizing an earlier attempt reveals the entry, so it requires the permission to read.
    const { done, version } = planAttempt(view, at, this.#options.mayRead ? own : UNMATCHED, {
      since: this.#since,
      version: entry.version,
    })
    if (done !== undefined) return this.#alreadyDone(done, at)
    if (kind === 'symlink') {
      const link = { place, content: { kind, target }, expected: version, ttlMs }
      return {
        added: await this.#putEmpty({ ...link, attributes: attributesOfPut(attributes, {}) }, path),
      }
    }
    const { policy: given = DEFAULT_POLICY } = this.#options
    const how = {
      policy: given,
      ...(version !== undefined && { version }),
      ...(ttlMs && { ttlMs }),
    }
    const itemOf = (file: Parameters<typeof fileItem>[0]) => fileItem(file, place, attributes, how)
    if (!isStored) return await this.#store(data, at, itemOf)
    const file = { cid: storedCid, sizeBytes, sha256: there!.sha256, chunks: 0, newBytes: 0 }
    const wanted = this.#wantedAt(at)
    if (!(await this.#components.writes.isKept(view, storedCid, wanted))) return NEEDS_DATA
    try {
      return {
        added: addedFile({
          ...(await this.#commit({ item: itemOf(file), wanted }, path)),
          ...file,
        }),
      }
    } catch (error) {
      if (toDpsError(error).reason === 'CONTENT_GONE') return NEEDS_DATA
      throw error
    }
  }

  #alreadyDone({ kind, fileId, sizeBytes, version }: EntryInfo, at: Destination): BatchOutcome {
    const added = { ...NO_CONTENT, path: at.path, kind, version, replaced: true, unchanged: true }
    if (fileId === undefined) return { added }
    const cid = cidOfBytes(fileId)
    this.#countCopies(
      this.#wantedAt(at),
      this.#components.writes.copiesOnline(this.#init.view, cid),
    )
    return { added: { ...added, cid: formatCid(cid), sizeBytes } }
  }

  async #store(
    data: Uint8Array,
    at: Destination,
    itemOf: (file: Parameters<typeof fileItem>[0]) => PutItem,
  ): Promise<BatchOutcome> {
    const { hashes, garbageBudget } = this.#components
    const { view, caller } = this.#init
    const allowance = allowanceAt(view, at.place, { caller })
    checkQuota(allowance, data.length)
    garbageBudget.takeWrite(allowance, data.length)
    const wanted = this.#wantedAt(at)
    const { blocks, digest: sha256, ...tree } = await smallTree(data, hashes, this.#chunking)
    const file = { ...tree, sha256 }
    const committed = await this.#commit({ item: itemOf(file), blocks, wanted }, at.path)
    return { added: addedFile({ ...file, ...committed }) }
  }

  /** Commits a folder or a link. */
  async #putEmpty(item: PutItem, at: string): Promise<PutAdded> {
    const { path, version, replaced, unchanged } = await this.#commit(
      { item, wanted: undefined },
      at,
    )
    const { kind } = item.content
    return { ...NO_CONTENT, path, kind, version, replaced, ...(unchanged && { unchanged }) }
  }

  async #commit(put: Pick<SmallPut, 'item' | 'blocks' | 'wanted'>, path: string) {
    const { view: _, sizeBytes, signal, ...call } = this.#init
    // A change that has no number yet may consist of a single file.
    const expectsMore = sizeBytes >= FULL_BYTES && call.change.number > 0 && !!put.blocks
    const committed = await this.#components.writes.putSmall(
      { ...call, ...put, expectsMore },
      { signal },
    )
    if (put.wanted !== undefined) this.#countCopies(put.wanted, committed.copies)
    return { ...committed, path: committed.path ?? path }
  }

  #wantedAt({ place }: Destination): WantedCopies {
    const { view } = this.#init
    return copiesOfPut(view, policyOfNew(view, place, this.#options.policy))
  }

  #countCopies(wanted: WantedCopies, copies = 1): void {
    if (this.redundancy !== undefined && this.redundancy.copies <= copies) return
    this.redundancy = copiesSummary(this.#components.writes, wanted, copies)
  }
}

/** Matches no entry. */
const UNMATCHED = { sizeBytes: 0, mtimeNs: undefined }
