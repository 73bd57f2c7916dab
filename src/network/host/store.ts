/**
 * The LevelDB database in which libp2p stores peers and provider records.
 *
 * Everything in it can be recovered from the swarm, so writes are delayed for a few milliseconds
 * and batched. libp2p rewrites a peer's record for every stream, so peer records are not flushed
 * until another write or a query occurs, which avoids waking the disk. While the disk is full,
 * peers are kept in memory. The number of provider records is limited, and a record is hidden once
 * its peer's addresses are no longer known.
 */
import { NotFoundError } from '@libp2p/interface'
import { LevelDatastore } from 'datastore-level'
import type { Level } from 'level'
import { type AbortOptions, DpsError, renamePath, systemRandom } from '../../base/index.js'
import { openScrubbed, reopeningLevel } from '../../leveldb/index.js'
import {
  PROVIDER_PREFIX,
  ProviderLimits,
  type ProviderLimitsInit,
  peerOfRecord,
  readVarint,
  varint,
} from './provider-limits.js'

type Key = Parameters<LevelDatastore['put']>[0]
type Query = Parameters<LevelDatastore['query']>[0]
type Batch = ReturnType<LevelDatastore['batch']>
interface Pair {
  key: Key
  value: Uint8Array
}

/** Lifetime of a provider record (kad-dht's PROVIDERS_VALIDITY). */
export const PROVIDER_VALIDITY_MS = 48 * 3_600_000

/** The key prefix of libp2p's peer store. */
const PEER_PREFIX = '/peers/'
/** Present once the provider records with plain CIDs have been deleted. */
const MIGRATED_KEY = '/dps/discovery-keys'

/**
 * Delay, in milliseconds, before pending writes are flushed. They are flushed sooner if there are
 * `PENDING_MAX` of them.
 */
const FLUSH_AFTER_MS = 20
const PENDING_MAX = 1024
/**
 * Interval between retries while writes are failing. Meanwhile, up to `UNWRITTEN_MAX` writes are
 * kept in memory.
 */
const RETRY_MS = 1000
const UNWRITTEN_MAX = 10_000
/**
 * Maximum number of providers in one kad-dht response. They are chosen at random, so that fake
 * providers can't hide the real ones.
 */
export const PROVIDERS_PER_RESPONSE = 20
const PROVIDERS_READ_MAX = 1000
/**
 * Maximum number of writes per turn of the event loop before yielding to other work. A full batch
 * takes a few milliseconds.
 */
const WRITES_PER_TURN = 16

/**
 * A libp2p datastore that batches writes, keeps working on a full disk, and limits the provider
 * records of other peers.
 */
export class HostStore extends LevelDatastore {
  /**
   * Pending writes: the latest value for each key, or `null` for a deletion. Reads check this map
   * first.
   */
  #pending = new Map<string, Uint8Array | null>()
  /** The batch that is being written. */
  #writing = new Map<string, Uint8Array | null>()
  #flushed: Promise<void> | undefined
  #timer: NodeJS.Timeout | undefined
  /** The error of the last write, if it failed. */
  #failure: unknown
  #isClosed = false
  /**
   * Number of writes in the current turn of the event loop. `#nextTurn` resolves when that turn
   * ends.
   */
  #writesThisTurn = 0
  #nextTurn: Promise<void> | undefined
  #self = ''
  #isReachable: ((peerId: string) => Promise<boolean>) | undefined
  readonly #limits: ProviderLimits

  constructor(db: Level<string, Uint8Array>, limits: ProviderLimitsInit = {}) {
    super(db)
    this.#limits = new ProviderLimits(db, limits)
  }

  /**
   * Sets this node's peer id and the check that is used to hide the records of unreachable peers.
   * Until this is called, all records are returned.
   * @param reachable checks whether the peer's addresses are known, and may restore them from
   *   another source
   */
  setPeers(self: string, reachable: (peerId: string) => Promise<boolean>): void {
    this.#self = self
    this.#limits.self = self
    this.#isReachable = reachable
  }

  /**
   * Queues a write of `value` under `key`. Reads see it immediately, but it reaches LevelDB only
   * with the next flush.
   */
  override async put(key: Key, value: Uint8Array, options?: AbortOptions): Promise<Key> {
    await this.#set(key.toString(), value, options)
    return key
  }

  /**
   * Queues the deletion of `key`. Reads see it immediately, but it reaches LevelDB only with the
   * next flush.
   */
  override async delete(key: Key, options?: AbortOptions): Promise<void> {
    await this.#set(key.toString(), null, options)
  }

  /**
   * Returns the value of `key`, including writes that have not been flushed yet.
   *
   * @throws NotFoundError if the key does not exist
   */
  override async get(key: Key, options?: AbortOptions): Promise<Uint8Array> {
    const waiting = this.#unwritten(key.toString())
    if (waiting instanceof Uint8Array) return waiting
    if (waiting === null) throw new NotFoundError()
    return super.get(key, options)
  }

  /** Checks whether `key` exists, taking unflushed writes into account. */
  override async has(key: Key, options?: AbortOptions): Promise<boolean> {
    const waiting = this.#unwritten(key.toString())
    return waiting === undefined ? super.has(key, options) : waiting !== null
  }

  /**
   * Returns a batch that queues its operations like individual writes when committed. The batch is
   * not atomic.
   */
  override batch(): Batch {
    const ops: [string, Uint8Array | null][] = []
    return {
      put: (key, value) => void ops.push([key.toString(), value]),
      delete: (key) => void ops.push([key.toString(), null]),
      commit: async (options) => {
        for (const [key, value] of ops) await this.#set(key, value, options)
      },
    }
  }

  /**
   * Yields the entries that match the query, after flushing any pending writes that it covers. A
   * query for the providers of one key omits expired records and unreachable peers, and a scan of
   * all provider records omits this node's own. The base class applies the query's filters and
   * ordering.
   */
  override async *query(query: Query, options?: AbortOptions): AsyncGenerator<Pair> {
    if (query.prefix === undefined || this.#hasUnwritten(query.prefix)) await this.#tryFlush()
    const pairs = super.query(query, options)
    if (`${query.prefix}/` === PROVIDER_PREFIX) yield* this.#withoutOwn(pairs)
    else if (isOneContent(query.prefix)) yield* this.#withoutUnreachable(pairs)
    else yield* pairs
  }

  /** Yields the keys that match the query, after flushing pending writes. */
  override async *queryKeys(
    query: Parameters<LevelDatastore['queryKeys']>[0],
    options?: AbortOptions,
  ): AsyncGenerator<Key> {
    await this.#tryFlush()
    yield* super.queryKeys(query, options)
  }

  /** Writes a provider record for `peerId` under each multihash, in kad-dht's format. */
  async putProvider(multihashTexts: Iterable<string>, peerId: string, atMs: number): Promise<void> {
    const value = varint(atMs)
    for (const text of multihashTexts) {
      await this.#set(`${PROVIDER_PREFIX}${text}/${peerId}`, value)
    }
  }

  /** Deletes the provider records of `peerId` for the given base32 multihashes. */
  async deleteProvider(multihashTexts: Iterable<string>, peerId: string): Promise<void> {
    for (const text of multihashTexts) await this.#set(`${PROVIDER_PREFIX}${text}/${peerId}`, null)
  }

  /** Flushes pending writes and closes the database. Later writes fail with CANCELLED. */
  override async close(): Promise<void> {
    // Reject later writes, because some libp2p timers keep running after it has stopped.
    this.#isClosed = true
    try {
      await this.flush()
    } finally {
      clearTimeout(this.#timer)
      await super.close()
    }
  }

  /** Flushes pending writes, and resolves when every write made before this call is in LevelDB. */
  async flush(): Promise<void> {
    while (this.#flushed !== undefined || this.#pending.size > 0) {
      this.#flushed ??= this.#write().finally(() => {
        this.#flushed = undefined
      })
      await this.#flushed
    }
  }

  /**
   * Flushes pending writes but ignores failures, so that data can still be read while the disk is
   * full.
   */
  async #tryFlush(): Promise<void> {
    await this.flush().catch(() => {})
  }

  #flushLater(ms: number): void {
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined
      void this.#tryFlush()
    }, ms)
  }

  async #set(key: string, value: Uint8Array | null, options?: AbortOptions): Promise<void> {
    options?.signal?.throwIfAborted()
    if (this.#isClosed) throw new DpsError('CANCELLED', 'the store is closed')
    if (this.#failure !== undefined) return this.#keepUnwritten(key, value)
    this.#pending.set(key, value)
    if (this.#pending.size >= PENDING_MAX) {
      return this.#isForeignRecord(key) ? this.flush() : this.#tryFlush()
    }
    if (!key.startsWith(PEER_PREFIX)) this.#flushLater(FLUSH_AFTER_MS)
    this.#nextTurn ??= new Promise((resolve) => {
      setImmediate(() => {
        this.#writesThisTurn = 0
        this.#nextTurn = undefined
        resolve()
      })
    })
    this.#writesThisTurn += 1
    // Without this pause, a peer that sends thousands of records at once would keep the process
    // busy until all of them are handled.
    if (this.#writesThisTurn > WRITES_PER_TURN) await this.#nextTurn
  }

  #isForeignRecord(key: string): boolean {
    return key.startsWith(PROVIDER_PREFIX) && peerOfRecord(key) !== this.#self
  }

  /**
   * Handles a write while the database is failing, for example because the disk is full. Peers are
   * kept in memory. Provider records from other peers are rejected, because they will be sent again
   * later.
   */
  #keepUnwritten(key: string, value: Uint8Array | null): void {
    if (value !== null && this.#isForeignRecord(key)) throw this.#failure
    this.#pending.delete(key)
    this.#pending.set(key, value)
    const [oldest = ''] = this.#pending.keys()
    if (this.#pending.size > UNWRITTEN_MAX) this.#pending.delete(oldest)
    this.#flushLater(RETRY_MS)
  }

  async #write(): Promise<void> {
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#writing = this.#pending
    this.#pending = new Map()
    try {
      const surplus = await this.#limits.surplus(this.#writing)
      const writes = [...this.#writing, ...surplus.map((key) => [key, null] as const)]
      await this.db.batch(
        writes.map(([key, value]) =>
          value === null ? ({ type: 'del', key } as const) : ({ type: 'put', key, value } as const),
        ),
      )
      this.#failure = undefined
    } catch (error) {
      this.#limits.reset()
      this.#failure = error
      // Values written meanwhile are newer and take precedence.
      this.#pending = new Map([...this.#writing, ...this.#pending])
      if (!this.#isClosed) this.#flushLater(RETRY_MS)
      throw error
    } finally {
      this.#writing = new Map()
    }
  }

  #unwritten(key: string): Uint8Array | null | undefined {
    const newest = this.#pending.get(key)
    return newest === undefined ? this.#writing.get(key) : newest
  }

  #hasUnwritten(prefix: string): boolean {
    for (const map of [this.#pending, this.#writing]) {
      for (const key of map.keys()) if (key.startsWith(prefix)) return true
    }
    return false
  }

  /**
   * Filters out expired records and records of peers with no known addresses. kad-dht looks up the
   * addresses of every provider, and fails the whole response if the peer store has forgotten one.
   */
  async *#withoutUnreachable(pairs: Iterable<Pair> | AsyncIterable<Pair>): AsyncGenerator<Pair> {
    const found: Pair[] = []
    for await (const pair of pairs) {
      if (!isExpired(pair.value)) found.push(pair)
      if (found.length === PROVIDERS_READ_MAX) break
    }
    // Any of the records may be forged by an attacker, so return a random selection.
    if (found.length > PROVIDERS_PER_RESPONSE) shuffle(found)
    let count = 0
    for (const pair of found) {
      if (count === PROVIDERS_PER_RESPONSE) return
      if (
        this.#isReachable !== undefined &&
        !(await this.#isReachable(peerOfRecord(pair.key.toString())))
      )
        continue
      count += 1
      yield pair
    }
  }

  /**
   * Hides this node's own records from kad-dht's hourly scan of all records. The scan is needed to
   * delete other peers' expired records, but it would also re-announce our own one by one, even
   * though only `Discovery` knows which are still needed.
   */
  async *#withoutOwn(pairs: Iterable<Pair> | AsyncIterable<Pair>): AsyncGenerator<Pair> {
    for await (const pair of pairs) {
      if (peerOfRecord(pair.key.toString()) !== this.#self) yield pair
      else if (isExpired(pair.value)) await this.#set(pair.key.toString(), null)
    }
  }
}

function isExpired(value: Uint8Array): boolean {
  return readVarint(value) < Date.now() - PROVIDER_VALIDITY_MS
}

function shuffle(pairs: Pair[]): void {
  for (let last = pairs.length - 1; last > 0; last--) {
    const other = Math.floor(systemRandom.next() * (last + 1))
    ;[pairs[last], pairs[other]] = [pairs[other]!, pairs[last]!]
  }
}

/**
 * Opens the DHT database at `path`. A corrupt database is moved aside and replaced with an empty
 * one, because its contents can be recovered from the swarm.
 */
export async function openHostStore(
  path: string,
  onCorruption: (movedTo: string, error: unknown) => void,
  limits: ProviderLimitsInit = {},
): Promise<HostStore> {
  const open = async () => {
    const encodings = { keyEncoding: 'utf8', valueEncoding: 'view' } as const
    const make = () => reopeningLevel<string, Uint8Array>(path, encodings)
    // Corruption found by the scrub is ignored, because the next start replaces the database. Until
    // then, bad records only cause a few failed dials.
    const db = await openScrubbed(make, path, { name: 'dht-scrub', onCorruption: () => {} })
    const store = new HostStore(db, limits)
    await store.open()
    // This fails on a full disk, which must not prevent a start. The next start tries again.
    await dropPlainRecords(db).catch(() => {})
    return store
  }
  try {
    return await open()
  } catch (error) {
    if (!(error instanceof DpsError) || error.code !== 'DATA_LOSS') throw error
    const movedTo = `${path}.damaged-${Date.now()}`
    await renamePath(path, movedTo)
    onCorruption(movedTo, error)
    return open()
  }
}

/** Deletes the provider records of version 0.5.0, whose keys were plain CIDs, once. */
async function dropPlainRecords(db: Level<string, Uint8Array>): Promise<void> {
  const [isMigrated] = await db.getMany([MIGRATED_KEY])
  if (isMigrated !== undefined) return
  await db.clear({ gt: PROVIDER_PREFIX, lt: `${PROVIDER_PREFIX}\xff` })
  await db.put(MIGRATED_KEY, new Uint8Array(0))
}

function isOneContent(prefix: string | undefined): boolean {
  if (prefix === undefined || !prefix.startsWith(PROVIDER_PREFIX)) return false
  const rest = prefix.slice(PROVIDER_PREFIX.length)
  return rest !== '' && !rest.includes('/')
}
