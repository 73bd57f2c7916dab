/**
 * Knows which pins on this node have missing or quarantined blocks, and fetches those again on request.
 * A storage proof samples only a few chunks, so it would pass for a copy that is known to be damaged.
 */
import { LRUCache } from 'lru-cache'
import { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  DAY_MS,
  HOUR_MS,
  PacedWorker,
  type Part,
  RunningOperations,
  SerialQueue,
  systemTime,
  type Table,
  toDpsError,
  withDeadline,
} from '../base/index.js'
import { type Digest, formatCid } from '../content/index.js'
import type { Fact } from '../health/index.js'
import type { Log } from '../observability/index.js'
import { missingOf } from '../read/index.js'
import type { ChunkStore, Disks, Lease, References } from '../store/index.js'

const KEY = 'scan'
/** Interval at which the incomplete pins are checked again, if anything has changed. */
const POLL_MS = 2_000
const CACHED_MAX = 100_000
/** How long a caller waits for the scan of a large pin before it gets the previous result. */
const SCAN_WAIT_MS = 5_000
/** Age at which a result is checked again although the disks have reported nothing. */
const INTACT_MS = 7 * DAY_MS

export interface PinIntegrityComponents {
  store: Pick<ChunkStore, 'get' | 'has' | 'barrier' | 'nextSequence'>
  disks: Pick<Disks, 'version' | 'quarantinedCount' | 'onChange'>
  references: Pick<References, 'pins' | 'pinOf' | 'changes' | 'openLease'>
  table: Pick<Table, 'get' | 'put'>
  /** Fetches the blocks below a CID that are not stored. */
  complete(cid: CID, options: { lease: Lease; signal: AbortSignal }): Promise<void>
  log: Log
}

/**
 * Compares pins with the chunk index: all of them whenever the set of working disks has changed, and a
 * single one before it is confirmed to a peer. A scan reads only manifests and the index. The incomplete
 * pins are saved, so that a start with the same disks checks only those.
 */
export class PinIntegrity implements Part {
  readonly serviceId = 'pin-integrity'
  readonly #components: PinIntegrityComponents
  readonly #worker: PacedWorker | undefined
  readonly #running = new RunningOperations()
  #incomplete = new Set<string>()
  /** The pins that were found intact, each with the {@link #damageVersion} before its scan. */
  readonly #intact = new LRUCache<string, string>({ max: CACHED_MAX, ttl: INTACT_MS })
  readonly #scans = new Map<string, Promise<boolean>>()
  readonly #listeners = new Set<(cid: CID) => void>()
  readonly #healQueue = new SerialQueue()
  readonly #healing = new Set<string>()
  /** The version of the disks on which all pins were last checked. */
  #checkedDisks = ''
  /** Identifies the chunks and the pins at the last check of the incomplete pins. */
  #checkedContents = ''
  #savedText = ''

  /** @param init.isOffline if true, only the saved result is reported */
  constructor(components: PinIntegrityComponents, { isOffline }: { isOffline: boolean }) {
    this.#components = components
    const context = { ...systemTime, log: components.log }
    const follow = (worker: PacedWorker) => [components.disks.onChange(() => worker.wake())]
    const init = {
      name: this.serviceId,
      share: 0.1,
      slowsWhenIdle: true,
      isBestEffort: true,
      follow,
    }
    if (!isOffline) this.#worker = new PacedWorker(context, (signal) => this.#step(signal), init)
  }

  /** Loads the saved result, and starts following the disks. */
  async start(): Promise<void> {
    try {
      const saved = await this.#components.table.get(KEY)
      if (saved !== undefined) {
        this.#savedText = Buffer.from(saved).toString()
        const { version, cids } = JSON.parse(this.#savedText)
        this.#incomplete = new Set(cids.map((cid: string) => formatCid(CID.parse(cid))))
        this.#checkedDisks = version
      }
    } catch (err) {
      this.#components.log.warn({ err }, 'could not read which pins are incomplete')
    }
    this.#worker?.start()
  }

  /** Cancels the running scans and repairs. */
  async stop(): Promise<void> {
    await Promise.all([this.#worker?.stop(), this.#running.stop()])
  }

  /**
   * Registers a listener for pins that turn out to be incomplete, or no longer are.
   *
   * @returns a function that removes the listener
   */
  onChange(listener: (cid: CID) => void): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  /** Checks whether the last scan of a pin found it incomplete. */
  isIncomplete(cid: CID): boolean {
    return this.#incomplete.has(formatCid(cid))
  }

  /** Reports the pins that are known to be incomplete. */
  facts(): Fact[] {
    const [cid] = this.#incomplete
    return cid === undefined ? [] : [{ code: 'pins-incomplete', count: this.#incomplete.size, cid }]
  }

  /** Checks whether every block of a pin is stored, and scans it unless that is known. */
  async isIntact(cid: CID, options: AbortOptions = {}): Promise<boolean> {
    if (this.#intact.get(formatCid(cid)) === this.#damageVersion) return true
    const scan = this.#scan(cid)
    return await withDeadline(SCAN_WAIT_MS, 'the disk', () => scan, options).catch((error) => {
      if (toDpsError(error).code !== 'DEADLINE_EXCEEDED') throw error
      return !this.isIncomplete(cid)
    })
  }

  /** Discards the cached result for a pin if one of these blocks is not stored. */
  async doubt(cid: CID, digests: readonly Digest[]): Promise<void> {
    if ((await this.#components.store.has(digests)).includes(false))
      this.#intact.delete(formatCid(cid))
  }

  /** Fetches the missing blocks of a pin in the background, one pin at a time. */
  heal(cid: CID): void {
    const { references, store, complete, log } = this.#components
    const key = formatCid(cid)
    if (this.#healing.has(key)) return
    this.#healing.add(key)
    const heal = async (signal: AbortSignal) => {
      const lease = await references.openLease({ ttlMs: HOUR_MS, purpose: 'repair' }, { signal })
      try {
        await complete(cid, { lease, signal })
        await store.barrier({ signal })
      } finally {
        await lease.release()
      }
      if (await this.isIntact(cid, { signal })) log.info({ cid: key }, 'repaired a damaged copy')
    }
    this.#running
      .run(undefined, (signal) => this.#healQueue.run(() => heal(signal)))
      .catch((err) => {
        if (!this.#running.signal.aborted)
          log.warn({ err, cid: key }, 'could not repair a damaged copy')
      })
      .finally(() => this.#healing.delete(key))
  }

  /** Changes when a chunk is quarantined, or a disk is lost. */
  get #damageVersion(): string {
    const { quarantinedCount, version } = this.#components.disks
    return `${quarantinedCount} ${version}`
  }

  /** Scans a pin and records whether it is intact, or joins the scan that is running. */
  #scan(cid: CID): Promise<boolean> {
    const { store, references } = this.#components
    const key = formatCid(cid)
    const scan = async (signal: AbortSignal) => {
      const version = this.#damageVersion
      const isIntact = (await missingOf(cid, store, { signal })) === undefined
      if (isIntact) this.#intact.set(key, version)
      else this.#intact.delete(key)
      this.#record(cid, !isIntact && (await references.pinOf(cid)) !== undefined)
      return isIntact
    }
    const running =
      this.#scans.get(key) ??
      this.#running.run(undefined, scan).finally(() => this.#scans.delete(key))
    this.#scans.set(key, running)
    // Its callers may have stopped waiting.
    running.catch(() => {})
    return running
  }

  #record(cid: CID, isIncomplete: boolean): void {
    if (isIncomplete === this.isIncomplete(cid)) return
    if (isIncomplete) this.#incomplete.add(formatCid(cid))
    else this.#incomplete.delete(formatCid(cid))
    this.#worker?.wake()
    for (const listener of this.#listeners) listener(cid)
  }

  async #step(signal: AbortSignal): Promise<number | undefined> {
    const { store, disks, references, table } = this.#components
    const { version } = disks
    const contents = `${store.nextSequence} ${references.changes}`
    const hasNewDisks = version !== this.#checkedDisks
    let hasPins = this.#savedText !== '' || this.#incomplete.size > 0
    if (hasNewDisks || (contents !== this.#checkedContents && this.#incomplete.size > 0)) {
      this.#worker?.noteChange()
      // A scan that is already running may have passed the blocks that have changed.
      await Promise.allSettled(this.#scans.values())
      const known = new Set(this.#incomplete)
      for (const cid of known) await this.#scan(CID.parse(cid))
      for await (const { cid } of hasNewDisks ? references.pins({ signal }) : []) {
        hasPins = true
        if (!known.has(formatCid(cid))) await this.#scan(cid)
      }
      // If the disks have changed during the check, it says nothing about either version.
      this.#checkedDisks = version === disks.version ? version : ''
      this.#checkedContents = contents
    }
    const text = JSON.stringify({ version: this.#checkedDisks, cids: [...this.#incomplete] })
    if (hasPins && text !== this.#savedText) {
      await table.put(KEY, Buffer.from(text))
      this.#savedText = text
    }
    return this.#incomplete.size > 0 ? POLL_MS : undefined
  }
}
