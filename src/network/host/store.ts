/**
 * The database in which libp2p stores peers and provider records: LevelDB with some changes. The
 * swarm can restore all of its content. So writes may be delayed for some milliseconds and written
 * in batches. libp2p rewrites the record of a peer for each stream, so these records wait for another
 * write or a query, and don't wake the disk. While the disk is full, peers are kept in memory. Provider records are limited, and a
 * record is hidden when the addresses of its peer are no longer known.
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

/** Lifetime of a record (kad-dht's PROVIDERS_VALIDITY). */
export const PROVIDER_VALIDITY_MS = 48 * 3_600_000

/** The keys of libp2p's peer store. */
const PEER_PREFIX = '/peers/'

/** Waiting writes are flushed after this time, or when there are this many. */
const FLUSH_AFTER_MS = 20
const PENDING_MAX = 1024
/** While writes fail: the time between attempts, and the number of writes kept in memory. */
const RETRY_MS = 1000
const UNWRITTEN_MAX = 10_000
/**
 * Number of providers in one answer of kad-dht. They are chosen at random, so that invented
 * providers can't hide the real ones.
 */
export const PROVIDERS_PER_ANSWER = 20
const PROVIDERS_READ_MAX = 1000
/** Writes in one turn of the event loop, before other work runs. They take some milliseconds. */
const WRITES_PER_TURN = 16

export class HostStore extends LevelDatastore {
  /** Waiting writes: the newest value by key, `null` for a deletion. Reads look here first. */
  #pending = new Map<string, Uint8Array | null>()
  /** The batch that is being written. */
  #writing = new Map<string, Uint8Array | null>()
  #flushed: Promise<void> | undefined
  #timer: NodeJS.Timeout | undefined
  /** The error of the last write, if it failed. */
  #failure: unknown
  #isClosed = false
  /** Number of writes in this turn of the event loop, and a promise that resolves at its end. */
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
   * Sets this node's id, and the check that hides records of unreachable peers. Before this call,
   * all records are returned.
   * @param reachable whether addresses of the peer are known; may restore them from another source
   */
  setPeers(self: string, reachable: (peerId: string) => Promise<boolean>): void {
    this.#self = self
    this.#limits.self = self
    this.#isReachable = reachable
  }

  override async put(key: Key, value: Uint8Array, options?: AbortOptions): Promise<Key> {
    await this.#set(key.toString(), value, options)
    return key
  }

  override async delete(key: Key, options?: AbortOptions): Promise<void> {
    await this.#set(key.toString(), null, options)
  }

  override async get(key: Key, options?: AbortOptions): Promise<Uint8Array> {
    const waiting = this.#unwritten(key.toString())
    if (waiting instanceof Uint8Array) return waiting
    if (waiting === null) throw new NotFoundError()
    return super.get(key, options)
  }

  override async has(key: Key, options?: AbortOptions): Promise<boolean> {
    const waiting = this.#unwritten(key.toString())
    return waiting === undefined ? super.has(key, options) : waiting !== null
  }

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

  // The base class declares a generator of pairs. `yield*` keeps its filters and orders.
  override async *query(query: Query, options?: AbortOptions): AsyncGenerator<Pair> {
    if (query.prefix === undefined || this.#hasUnwritten(query.prefix)) await this.#tryFlush()
    const pairs = super.query(query, options)
    if (`${query.prefix}/` === PROVIDER_PREFIX) yield* this.#withoutOwn(pairs)
    else if (isOneContent(query.prefix)) yield* this.#withoutUnreachable(pairs)
    else yield* pairs
  }

  override async *queryKeys(
    query: Parameters<LevelDatastore['queryKeys']>[0],
    options?: AbortOptions,
  ): AsyncGenerator<Key> {
    await this.#tryFlush()
    yield* super.queryKeys(query, options)
  }

  /** Writes provider records for this peer in the format of kad-dht. */
  async putProvider(multihashTexts: Iterable<string>, peerId: string, atMs: number): Promise<void> {
    const value = varint(atMs)
    for (const text of multihashTexts) {
      await this.#set(`${PROVIDER_PREFIX}${text}/${peerId}`, value)
    }
  }

  async deleteProvider(multihashTexts: Iterable<string>, peerId: string): Promise<void> {
    for (const text of multihashTexts) await this.#set(`${PROVIDER_PREFIX}${text}/${peerId}`, null)
  }

  override async close(): Promise<void> {
    // libp2p has timers that continue after its stop.
    this.#isClosed = true
    try {
      await this.flush()
    } finally {
      clearTimeout(this.#timer)
      await super.close()
    }
  }

  /** Resolves when every write before this call is in LevelDB. */
  async flush(): Promise<void> {
    while (this.#flushed !== undefined || this.#pending.size > 0) {
      this.#flushed ??= this.#write().finally(() => {
        this.#flushed = undefined
      })
      await this.#flushed
    }
  }

  /** Flushes, but ignores a failure, so that data can still be read while the disk is full. */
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
   * Peers are kept in memory while the disk is full. Provider records of other peers are refused,
   * because they are sent again later.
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
   * Hides expired records, and records of peers without known addresses. kad-dht looks up the
   * addresses of every provider, and fails the whole answer if the peer store has forgotten one.
   */
  async *#withoutUnreachable(pairs: Iterable<Pair> | AsyncIterable<Pair>): AsyncGenerator<Pair> {
    const found: Pair[] = []
    for await (const pair of pairs) {
      if (!isExpired(pair.value)) found.push(pair)
      if (found.length === PROVIDERS_READ_MAX) break
    }
    // Any of the records may be invented by an attacker, so a random selection is returned.
    if (found.length > PROVIDERS_PER_ANSWER) shuffle(found)
    let count = 0
    for (const pair of found) {
      if (count === PROVIDERS_PER_ANSWER) return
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
   * Hides this node's own records from kad-dht's hourly check of all records. The check should
   * delete expired records of other peers. But it would also provide our own again one by one,
   * although only Discovery knows which are still needed.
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
 * Opens the store. A damaged database is renamed and replaced by an empty one, because the swarm
 * restores its content.
 */
export async function openHostStore(
  path: string,
  onDamage: (movedTo: string, error: unknown) => void,
  limits: ProviderLimitsInit = {},
): Promise<HostStore> {
  const open = async () => {
    const encodings = { keyEncoding: 'utf8', valueEncoding: 'view' } as const
    const make = () => reopeningLevel<string, Uint8Array>(path, encodings)
    // The next start replaces it. Until then, wrong records cost only some failed dials.
    const db = await openScrubbed(make, path, { name: 'dht-scrub', onDamage: () => {} })
    const store = new HostStore(db, limits)
    await store.open()
    return store
  }
  try {
    return await open()
  } catch (error) {
    if (!(error instanceof DpsError) || error.code !== 'DATA_LOSS') throw error
    const movedTo = `${path}.damaged-${Date.now()}`
    await renamePath(path, movedTo)
    onDamage(movedTo, error)
    return open()
  }
}

function isOneContent(prefix: string | undefined): boolean {
  if (prefix === undefined || !prefix.startsWith(PROVIDER_PREFIX)) return false
  const rest = prefix.slice(PROVIDER_PREFIX.length)
  return rest !== '' && !rest.includes('/')
}
