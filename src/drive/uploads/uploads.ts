/**
 * Uploads that can be interrupted and continued, also after a restart of this node. They end like a
 * put: the file appears at its path, whole or not at all.
 */

import { randomUUID } from 'node:crypto'
import type { CID } from 'multiformats/cid'
import {
  type Clock,
  confirmedNow,
  DpsError,
  HOUR_MS,
  PacedWorker,
  type Part,
  RunningOperations,
  systemTimers,
  type Table,
  toDpsError,
} from '../../base/index.js'
import { MAX_CONTENT_BYTES, SlabPool } from '../../content/index.js'
import { SLAB_BYTES } from '../../ingest/index.js'
import {
  type Attributes,
  type CallerOptions,
  DEFAULT_POLICY,
  type MetadataClient,
  policyOf,
  quotasAbove,
  transactionOf,
  unsetAttributes,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import { type CallOptions, missingOf } from '../../read/index.js'
import type { Lease, References } from '../../store/index.js'
import { destinationOf } from '../namespace/paths.js'
import { checkRoom, folderOfPlace, type GarbageBudget, roomAt } from '../namespace/quotas.js'
import type { ExpectedVersion } from '../namespace/types.js'
import { decodeRecord, encodeRecord, type SavedUpload } from './record.js'
import {
  CLUSTER_WAIT_MS,
  ResumableUpload,
  type ResumableUploadComponents,
  type UploadChecksum,
} from './resumable-upload.js'

/** An interrupted upload can be continued for this long. */
const INTERRUPTED_MS = 24 * HOUR_MS
/** The result of a finished upload is kept for this long, for clients that lost the answer. */
const FINISHED_MS = HOUR_MS
/** An upload without a request for this long is removed from memory. It stays on disk. */
const IDLE_MS = 60_000
/** If there are more uploads, the parties with the most lose their least recently used ones. */
const UPLOADS_MAX = 50_000
/** A reservation outlasts its upload, whose expiry moves on while a long request runs. */
const RESERVATION_MS = 2 * INTERRUPTED_MS
/** Stands for a peer id, because a node closes its own transactions when it starts. */
const RESERVATION_HOLDER = 'resumable-upload'
const LEASE_PURPOSE = 'resumable upload'
/** Number of buffers of 4 MiB that all uploads share. They limit the memory. */
const SLABS = 8

export interface UploadsComponents extends Omit<ResumableUploadComponents, 'slabs'> {
  references: Pick<References, 'openLease' | 'suspendedLeases'>
  metadata: Pick<MetadataClient, 'read' | 'execute'>
  garbageBudget: GarbageBudget
  log: Log
  store: ResumableUploadComponents['store'] & Parameters<typeof missingOf>[1]
  table: Pick<Table, 'get' | 'put' | 'del' | 'iterator'>
  clock: Clock
}

export interface NewUpload extends ExpectedVersion {
  path: string
  /** Name of the file if the path is a directory. */
  name?: string
  sizeBytes: number
  /** @default 'default' */
  policy?: string
  attributes?: Partial<Attributes>
  /** The name of the party for whose share of all uploads it counts. */
  party?: string
}

type KnownUpload = Pick<SavedUpload, 'expiresMs' | 'party'>

export interface UploadState {
  id: string
  sizeBytes: number
  /** Number of bytes that need not be sent again. */
  storedBytes: number
  expires: Date
  /** The new entry, once the upload has ended. */
  put?: { path: string; version: number; cid: CID }
}

export class Uploads implements Part {
  readonly serviceId = 'uploads'
  readonly #components: UploadsComponents & Pick<ResumableUploadComponents, 'slabs'>
  readonly #slabs = new SlabPool({ slabBytes: SLAB_BYTES, slabs: SLABS })
  readonly #running = new RunningOperations()
  readonly #worker: PacedWorker
  readonly #uploadsMax: number
  /** All uploads by id. The least recently used one is first. */
  #expiries: Promise<Map<string, KnownUpload>> | undefined
  /** The reservations of unfinished uploads, by the ids of the uploads. Filled together with `#expiries`. */
  readonly #reservations = new Map<string, number>()
  /** The uploads in memory, with the time of their last request. */
  readonly #open = new Map<string, { upload: Promise<ResumableUpload>; usedMs: number }>()

  constructor(components: UploadsComponents, { uploadsMax = UPLOADS_MAX } = {}) {
    this.#components = { ...components, slabs: this.#slabs }
    this.#uploadsMax = uploadsMax
    const context = { clock: components.clock, timers: systemTimers, log: components.log }
    this.#worker = new PacedWorker(context, () => this.tidy(), {
      name: 'resumable-upload-expiry',
      retryMinMs: IDLE_MS,
    })
  }

  async start(): Promise<void> {
    this.#worker.start()
  }

  /** Interrupts all uploads. The bytes that have arrived stay. */
  async stop(): Promise<void> {
    await this.#worker.stop()
    await this.#running.stop()
    for (const { upload } of this.#open.values()) {
      await upload.then((each) => each.abandon()).catch(() => {})
    }
    this.#slabs.close()
  }

  /** @throws NOT_FOUND or FAILED_PRECONDITION when the directory doesn't exist, RESOURCE_EXHAUSTED if a quota has no room */
  async create(init: NewUpload, { signal, caller }: CallOptions = {}): Promise<UploadState> {
    const { path, name = '', sizeBytes, policy = DEFAULT_POLICY, version, party = '' } = init
    if (!(sizeBytes <= MAX_CONTENT_BYTES)) {
      throw new DpsError('INVALID_ARGUMENT', `content larger than ${MAX_CONTENT_BYTES} bytes`)
    }
    const view = await this.#components.metadata.read({ ...(signal && { signal }) })
    policyOf(view, policy)
    const { clock } = this.#components
    const mtimeNs = BigInt(clock.now()) * 1_000_000n
    const at = destinationOf(view, path, name)
    const room = roomAt(view, at.place, { caller })
    checkRoom(room, sizeBytes)
    const reservation =
      room.quotas && (await this.#reserve(folderOfPlace(view, at.place), sizeBytes, { caller }))
    const record: SavedUpload = {
      ...at,
      party,
      policy,
      attributes: { ...unsetAttributes('file', mtimeNs), ...init.attributes },
      ...(version !== undefined && { expected: version }),
      ...(reservation !== undefined && { reservation }),
      sizeBytes,
      storedBytes: 0,
      leaseId: '',
      expiresMs: 0,
    }
    const id = randomUUID()
    return stateOf(id, await this.#save(id, record))
  }

  /** Counts the whole size from the start, for all nodes. @throws RESOURCE_EXHAUSTED */
  async #reserve(directoryId: number, sizeBytes: number, options: CallerOptions): Promise<number> {
    const { transactionId } = await this.#components.metadata.execute(
      {
        type: 'openTransaction',
        holder: RESERVATION_HOLDER,
        ttlMs: RESERVATION_MS,
        reserved: { directoryId, sizeBytes },
      },
      options,
    )
    // The room may be that of uploads that were cancelled, and whose bytes are still here.
    await this.#removeCancelled()
    return transactionId
  }

  /** Without a quorum, the upload continues under the reservation as it is. @throws NOT_FOUND if it was cancelled */
  async #renew({ reservation: transactionId, put }: SavedUpload): Promise<void> {
    if (transactionId === undefined || put !== undefined) return
    const renew = { type: 'renewTransaction' as const, transactionId, ttlMs: RESERVATION_MS }
    await this.#components.metadata
      .execute(renew, { signal: AbortSignal.timeout(CLUSTER_WAIT_MS) })
      .catch((error) => {
        if (toDpsError(error).code === 'NOT_FOUND') throw notFound()
      })
  }

  /** If the cluster doesn't answer, the reservation expires by itself. */
  async #unreserve(id: string): Promise<void> {
    const reservation = this.#reservations.get(id)
    if (reservation === undefined) return
    this.#reservations.delete(id)
    const close = {
      type: 'closeTransactions' as const,
      transactionIds: [reservation],
      expiredOnly: false,
    }
    await this.#components.metadata
      .execute(close, { signal: AbortSignal.timeout(CLUSTER_WAIT_MS) })
      .catch(() => {})
  }

  /** Removes the uploads whose reservations have ended. */
  async #removeCancelled(): Promise<void> {
    await this.#known()
    if (this.#reservations.size === 0) return
    const view = await this.#components.metadata.read({ stale: true })
    for (const [id, reservation] of this.#reservations) {
      // The id of a transaction is a log index, which a replica may not have reached yet.
      if (view.appliedIndex < reservation || transactionOf(view, reservation) !== undefined)
        continue
      this.#reservations.delete(id)
      await (this.#open.has(id) ? this.remove(id) : this.#delete(id))
    }
  }

  /**
   * Returns how far an upload is, and ends the request that sends its bytes. If all bytes are there
   * and the file could not be put before, it tries that again.
   */
  state(id: string, options: CallerOptions = {}): Promise<UploadState> {
    return this.#with(id, options, async () => {})
  }

  /**
   * Stores the next bytes. After the last one, the file is at its path. If the source fails or the
   * signal aborts, the bytes until then are kept.
   *
   * @throws ABORTED if other bytes are next, or if the upload continues on another connection; DATA_LOSS if the bytes
   * have another checksum. Then none of them is kept
   */
  append(
    id: string,
    offset: number,
    source: AsyncIterable<Uint8Array>,
    options: CallerOptions & { signal: AbortSignal; checksum?: UploadChecksum | undefined },
  ): Promise<UploadState> {
    return this.#with(id, options, async (upload) => {
      const { storedBytes } = upload.record
      if (offset !== storedBytes) {
        throw new DpsError('ABORTED', `the upload continues at byte ${storedBytes}, not ${offset}`)
      }
      if (upload.record.put !== undefined) return
      const { metadata, garbageBudget } = this.#components
      const view = await metadata.read({ stale: true })
      const limits = { quotas: quotasAbove(view, folderOfPlace(view, upload.record.place)) }
      garbageBudget.takeWrite(limits)
      await upload.append(garbageBudget.within(limits, source), options)
    })
  }

  /** Returns where the file will be. @throws NOT_FOUND */
  async pathOf(id: string): Promise<string> {
    return (await this.#find(id)).record.path
  }

  /** Forgets an upload. If it has ended, its file stays. */
  async remove(id: string): Promise<void> {
    const upload = await this.#find(id)
    await upload.run(async () => {
      this.#open.delete(id)
      upload.abandon()
      await this.#delete(id)
      await upload.lease.release()
    })
  }

  #with(
    id: string,
    options: CallerOptions,
    work: (upload: ResumableUpload) => Promise<void>,
  ): Promise<UploadState> {
    const working = this.#find(id).then((upload) =>
      upload.run(async () => {
        // The upload may have been removed while this request waited.
        if (!(await this.#known()).has(id)) throw notFound()
        await this.#renew(upload.record)
        await work(upload)
        const { storedBytes, sizeBytes, stored, put } = upload.record
        const isWhole = storedBytes === sizeBytes && stored !== undefined
        if (isWhole && put === undefined) await upload.finish()
        return stateOf(id, upload.record)
      }, options),
    )
    return this.#running.track(working)
  }

  /** @throws NOT_FOUND when it has expired, or never existed */
  #find(id: string): Promise<ResumableUpload> {
    const open = this.#open.get(id) ?? { upload: this.#load(id), usedMs: 0 }
    open.usedMs = this.#components.clock.monotonicMs()
    this.#open.set(id, open)
    open.upload.catch(() => this.#open.delete(id))
    return open.upload
  }

  async #load(id: string): Promise<ResumableUpload> {
    const { references, table } = this.#components
    const bytes = await table.get(id)
    const found = bytes && decodeRecord(bytes)
    if (found === undefined || this.#hasExpired(found.expiresMs)) throw notFound()
    const init = { ttlMs: INTERRUPTED_MS, purpose: LEASE_PURPOSE, subject: found.path }
    const lease = await references.openLease(init)
    const record = { ...(await this.#checked(found, lease)), leaseId: lease.id }
    await lease.flush()
    const save = (changed: SavedUpload) => this.#save(id, changed)
    const saved = await save(record)
    await this.#releaseLease(found)
    const { signal } = this.#running
    return new ResumableUpload(this.#components, { record: saved, lease, signal, save })
  }

  /** Checks that the stored chunks still exist. If some were freed meanwhile, the upload begins again. */
  async #checked(record: SavedUpload, lease: Lease): Promise<SavedUpload> {
    const { stored, ...rest } = record
    if (stored === undefined || record.put !== undefined) return record
    const missing = await missingOf(stored, this.#components.store, { lease })
    return missing === undefined ? record : { ...rest, storedBytes: 0 }
  }

  async #releaseLease({ leaseId }: SavedUpload): Promise<void> {
    const leases = this.#components.references.suspendedLeases()
    await leases.find(({ id }) => id === leaseId)?.release()
  }

  async #save(id: string, record: SavedUpload): Promise<SavedUpload> {
    const { table, clock } = this.#components
    const ttlMs = record.put === undefined ? INTERRUPTED_MS : FINISHED_MS
    const saved = { ...record, expiresMs: clock.now() + ttlMs }
    const known = await this.#known()
    known.delete(id)
    known.set(id, { expiresMs: saved.expiresMs, party: saved.party })
    await table.put(id, encodeRecord(saved))
    if (saved.put !== undefined) await this.#unreserve(id)
    else if (saved.reservation !== undefined) this.#reservations.set(id, saved.reservation)
    return saved
  }

  #known(): Promise<Map<string, KnownUpload>> {
    this.#expiries ??= this.#readExpiries().catch((error) => {
      this.#expiries = undefined
      throw error
    })
    return this.#expiries
  }

  async #readExpiries(): Promise<Map<string, KnownUpload>> {
    const found: [id: string, upload: KnownUpload][] = []
    for await (const [id, bytes] of this.#components.table.iterator({})) {
      const { expiresMs, party, reservation, put } = decodeRecord(bytes)
      found.push([id, { expiresMs, party }])
      if (reservation !== undefined && put === undefined) this.#reservations.set(id, reservation)
    }
    return new Map(found.sort(([, a], [, b]) => a.expiresMs - b.expiresMs))
  }

  async #delete(id: string): Promise<void> {
    const { table } = this.#components
    const bytes = await table.get(id)
    await table.del(id)
    ;(await this.#known()).delete(id)
    if (bytes !== undefined) await this.#releaseLease(decodeRecord(bytes))
    await this.#unreserve(id)
  }

  #hasExpired(expiresMs: number): boolean {
    return expiresMs < confirmedNow(this.#components.clock, expiresMs - INTERRUPTED_MS)
  }

  /** Closes unused uploads, and removes expired ones and those beyond a party's share. @returns the milliseconds until the next run */
  async tidy(): Promise<number> {
    const nowMs = this.#components.clock.monotonicMs()
    for (const [id, open] of [...this.#open]) {
      const upload = await open.upload.catch(() => undefined)
      if (upload === undefined || upload.isBusy || nowMs - open.usedMs < IDLE_MS) continue
      this.#open.delete(id)
      upload.abandon()
      // A finished upload needs no lease.
      await (upload.record.put === undefined ? upload.lease.suspend() : upload.lease.release())
    }
    const known = await this.#known()
    for (const [id, { expiresMs }] of [...known]) {
      if (this.#hasExpired(expiresMs) && !this.#open.has(id)) await this.#delete(id)
    }
    for (const id of beyondShares(known, this.#uploadsMax)) {
      if (!this.#open.has(id)) await this.#delete(id)
    }
    await this.#removeCancelled()
    return IDLE_MS
  }
}

/** The ids of the uploads that don't fit into `room`. Parties get equal shares of what smaller ones leave (max-min fairness). */
function beyondShares(known: ReadonlyMap<string, KnownUpload>, room: number): string[] {
  const parties = new Map<string, string[]>()
  for (const [id, { party }] of known) {
    if (!parties.has(party)) parties.set(party, [])
    parties.get(party)!.push(id)
  }
  let left = room
  return [...parties.values()]
    .sort((a, b) => a.length - b.length)
    .flatMap((ids, at) => {
      const kept = Math.min(ids.length, Math.floor(left / (parties.size - at)))
      left -= kept
      return ids.slice(0, ids.length - kept)
    })
}

function stateOf(id: string, record: SavedUpload): UploadState {
  const { sizeBytes, storedBytes, expiresMs, stored: cid, put } = record
  const expires = new Date(expiresMs)
  return { id, sizeBytes, storedBytes, expires, ...(put && cid && { put: { ...put, cid } }) }
}

function notFound(): DpsError {
  const hint = 'begin it again'
  return new DpsError('NOT_FOUND', 'this upload does not exist, or has expired', { hint })
}
