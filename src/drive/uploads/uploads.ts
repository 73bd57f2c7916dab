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
} from '../../base/index.js'
import { MAX_CONTENT_BYTES, SlabPool } from '../../content/index.js'
import { SLAB_BYTES } from '../../ingest/index.js'
import { type Attributes, DEFAULT_POLICY, policyOf } from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import { type CallOptions, missingOf } from '../../read/index.js'
import type { Lease, References } from '../../store/index.js'
import { destinationOf } from '../namespace/paths.js'
import { NEW_FILE_MODE } from '../namespace/put-run.js'
import { checkRoom, roomAt } from '../namespace/quotas.js'
import type { ExpectedVersion } from '../namespace/types.js'
import { decodeRecord, encodeRecord, type SavedUpload } from './record.js'
import {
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
/** If there are more uploads, the least recently used ones are removed. */
const UPLOADS_MAX = 50_000
const LEASE_PURPOSE = 'resumable upload'
/** Number of buffers of 4 MiB that all uploads share. They limit the memory. */
const SLABS = 8

export interface UploadsComponents extends Omit<ResumableUploadComponents, 'slabs'> {
  references: Pick<References, 'openLease' | 'suspendedLeases'>
  log: Log
  store: ResumableUploadComponents['store'] & Parameters<typeof missingOf>[1]
  table: {
    get(key: string): Promise<Uint8Array | undefined>
    put(key: string, value: Uint8Array): Promise<void>
    del(key: string): Promise<void>
    iterator(range: object): AsyncIterable<[string, Uint8Array]>
  }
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
}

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
  readonly #components: UploadsComponents & ResumableUploadComponents
  readonly #slabs = new SlabPool({ slabBytes: SLAB_BYTES, slabs: SLABS })
  readonly #running = new RunningOperations()
  readonly #worker: PacedWorker
  /** The time at which each upload expires, by id. The least recently used one is first. */
  #expiries: Promise<Map<string, number>> | undefined
  /** The uploads in memory, with the time of their last request. */
  readonly #open = new Map<string, { upload: Promise<ResumableUpload>; usedMs: number }>()

  constructor(components: UploadsComponents) {
    this.#components = { ...components, slabs: this.#slabs }
    const context = { clock: components.clock, timers: systemTimers, log: components.log }
    this.#worker = new PacedWorker(context, () => this.#tidy(), {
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

  /** @throws NOT_FOUND or FAILED_PRECONDITION when the directory doesn't exist */
  async create(init: NewUpload, { signal }: CallOptions = {}): Promise<UploadState> {
    const { path, name = '', sizeBytes, policy = DEFAULT_POLICY, version } = init
    if (!(sizeBytes <= MAX_CONTENT_BYTES)) {
      throw new DpsError('INVALID_ARGUMENT', `content larger than ${MAX_CONTENT_BYTES} bytes`)
    }
    const view = await this.#components.metadata.read({ ...(signal && { signal }) })
    policyOf(view, policy)
    const { clock } = this.#components
    const mtimeNs = BigInt(clock.now()) * 1_000_000n
    const at = destinationOf(view, path, name)
    checkRoom(roomAt(view, at.place), sizeBytes)
    const record: SavedUpload = {
      ...at,
      policy,
      attributes: { mode: NEW_FILE_MODE, uid: 0, gid: 0, mtimeNs, ...init.attributes },
      ...(version !== undefined && { expected: version }),
      sizeBytes,
      storedBytes: 0,
      leaseId: '',
      expiresMs: 0,
    }
    const id = randomUUID()
    return stateOf(id, await this.#save(id, record))
  }

  /**
   * Returns how far an upload is, and ends the request that sends its bytes. If all bytes are there
   * and the file could not be put before, it tries that again.
   */
  state(id: string): Promise<UploadState> {
    return this.#with(id, async () => {})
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
    options: { signal: AbortSignal; checksum?: UploadChecksum | undefined },
  ): Promise<UploadState> {
    return this.#with(id, async (upload) => {
      const { storedBytes } = upload.record
      if (offset !== storedBytes) {
        throw new DpsError('ABORTED', `the upload continues at byte ${storedBytes}, not ${offset}`)
      }
      if (upload.record.put === undefined) await upload.append(source, options)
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

  #with(id: string, work: (upload: ResumableUpload) => Promise<void>): Promise<UploadState> {
    const working = this.#find(id).then((upload) =>
      upload.run(async () => {
        // The upload may have been removed while this request waited.
        if (!(await this.#known()).has(id)) throw notFound()
        await work(upload)
        const { storedBytes, sizeBytes, stored, put } = upload.record
        const isWhole = storedBytes === sizeBytes && stored !== undefined
        if (isWhole && put === undefined) await upload.finish()
        return stateOf(id, upload.record)
      }),
    )
    const ended = () => {}
    this.#running.add(working.then(ended, ended))
    return working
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
    known.set(id, saved.expiresMs)
    await table.put(id, encodeRecord(saved))
    return saved
  }

  #known(): Promise<Map<string, number>> {
    this.#expiries ??= this.#readExpiries().catch((error) => {
      this.#expiries = undefined
      throw error
    })
    return this.#expiries
  }

  async #readExpiries(): Promise<Map<string, number>> {
    const found: [id: string, expiresMs: number][] = []
    for await (const [id, bytes] of this.#components.table.iterator({})) {
      found.push([id, decodeRecord(bytes).expiresMs])
    }
    return new Map(found.sort(([, a], [, b]) => a - b))
  }

  async #delete(id: string): Promise<void> {
    const { table } = this.#components
    const bytes = await table.get(id)
    await table.del(id)
    ;(await this.#known()).delete(id)
    if (bytes !== undefined) await this.#releaseLease(decodeRecord(bytes))
  }

  #hasExpired(expiresMs: number): boolean {
    return expiresMs < confirmedNow(this.#components.clock, expiresMs - INTERRUPTED_MS)
  }

  /** Closes unused uploads, and removes expired ones. */
  async #tidy(): Promise<number> {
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
    for (const [id, expiresMs] of [...known]) {
      const isTooMany = known.size > UPLOADS_MAX
      if ((isTooMany || this.#hasExpired(expiresMs)) && !this.#open.has(id)) await this.#delete(id)
    }
    return IDLE_MS
  }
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
