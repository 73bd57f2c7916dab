/**
 * Tracks the stored chunks that have no references, so that garbage collection never has to scan
 * the whole index.
 *
 * Every unreferenced chunk is in at least one of three places:
 *
 * - after the saved position in the chunk log, because it is new
 * - in the queue, because it has lost its last reference. The queue row is written in the same
 *   batch as the reference count
 * - in a group. The group's name says why the chunk is still stored, and its totals say how much
 *   space its chunks take
 *
 * {@link UnreferencedChunks.sort} moves chunks from the first two places into groups. While a disk
 * is unavailable, a second log position stays behind, so that the disk's chunks are scanned when it
 * returns. If the store was rolled back or has gained unknown chunks, the log is scanned again from
 * the start.
 *
 * All of this only nominates candidates, which are checked again before deletion. A mistake here
 * can keep garbage around for longer, but can't delete a needed chunk. See
 * docs/internals/store.md#finding-garbage.
 */
import { type AbortOptions, batches } from '../../base/index.js'
import { DIGEST_BYTES, type Digest, digestKey } from '../../content/index.js'
import type { ChunkInfo, ChunkStore, SkipOptions } from '../chunks/chunk-store.js'
import { bytesTable, type MetaDb, type MetaRow, textTable } from './meta.js'

export interface UnreferencedChunk extends ChunkInfo {
  /**
   * Name of the group that records why the chunk is still stored, such as `cache` or `garbage`.
   * Undefined if the chunk has not been classified yet.
   */
  group: string | undefined
}

/**
 * Classifies an unreferenced chunk by returning the name of its group, such as `cache` or
 * `garbage`. Group names must not contain a zero byte.
 */
export type GroupOf = (chunk: UnreferencedChunk) => Promise<string>

export interface ChunkTotals {
  chunks: number
  bytes: number
}

export interface UnreferencedComponents {
  meta: MetaDb
  store: Pick<ChunkStore, 'info' | 'listStored' | 'nextSequence' | 'stats'>
  /** Brings the reference counts up to date, and throws if that isn't possible. */
  settle(options: AbortOptions): Promise<void>
  areReferenced(digests: readonly Digest[]): Promise<boolean[]>
  /** Runs `work` while changes to the reference counts are blocked. */
  exclusive<T>(work: () => Promise<T>): Promise<T>
  /**
   * Returns false while a disk is known to be unavailable or failing. The store reports any other
   * skipped disks through `onSkippedDisk`.
   */
  hasAllDisks(): boolean
}

/** Records how far the chunk log has been scanned. */
interface Position {
  /**
   * All chunks with a lower sequence number have been scanned, except on disks that were
   * unavailable.
   */
  next: number
  /**
   * All chunks with a lower sequence number have been scanned on every disk. Invariant:
   * `nextOfAll <= next`.
   */
  nextOfAll: number
  /**
   * The highest sequence number that the scan has seen. If the store's next sequence number is not
   * higher, the store was rolled back.
   */
  largest: number
  /**
   * Upper bound on the number of stored chunks before `next`. If the store has more, some chunks
   * have reappeared.
   */
  chunksMax: number
}

/**
 * The row that records which group an unreferenced chunk belongs to. `sequence` is the chunk's
 * sequence number at the time it was added to the group.
 */
interface Member {
  group: string
  sequence: number
  sizeBytes: number
}

interface RegroupOptions extends AbortOptions {
  /**
   * True if the chunks were in the store a moment ago, so that a missing chunk has been freed and
   * is not on an unavailable disk.
   */
  wereFreed?: boolean
}

const BEGINNING: Position = { next: 0, nextOfAll: 0, largest: 0, chunksMax: 0 }
const POSITION = 'log-position'
/** Name of the group for chunks that could not be found while a disk was unavailable. */
const AWAY = 'away'
/** Number of chunks that are looked up and written in one batch. */
const PAGE_CHUNKS = 512
/** Size, in bytes, of the log range that is scanned between saves of the scan position. */
const STEP_BYTES = 1024 ** 3
const EMPTY = new Uint8Array(0)

/**
 * Classifies unreferenced chunks into groups according to why they are still stored, and keeps
 * totals for each group. Calls to `sort`, `regroup`, `noteFreed` and `recount` must not overlap.
 */
export class UnreferencedChunks {
  readonly #components: UnreferencedComponents
  readonly #queue: ReturnType<typeof bytesTable>
  /** Maps each grouped chunk's digest to its {@link Member} row. */
  readonly #members: ReturnType<typeof bytesTable>
  /** Secondary index of the members, ordered by group and age. See {@link orderKey}. */
  readonly #order: ReturnType<typeof bytesTable>
  readonly #totals: ReturnType<typeof textTable>
  readonly #flags: ReturnType<typeof textTable>
  #position = BEGINNING
  /**
   * Number of calls to {@link resetScan} so far. A scan that started before the latest call must
   * not save its position.
   */
  #restarts = 0

  constructor(components: UnreferencedComponents) {
    const { meta } = components
    this.#components = components
    this.#queue = bytesTable(meta, 'unreferenced-queue')
    this.#members = bytesTable(meta, 'unreferenced')
    this.#order = bytesTable(meta, 'unreferenced-order')
    this.#totals = textTable(meta, 'unreferenced-totals')
    this.#flags = textTable(meta, 'refs-flags')
  }

  /**
   * Loads the saved scan position, and rewinds it if the store was rolled back. Call it after the
   * store has started and before anything is stored.
   */
  async load(): Promise<void> {
    const { store, hasAllDisks } = this.#components
    const saved = await this.#flags.get(POSITION)
    if (saved === undefined) return
    this.#position = JSON.parse(saved)
    const { next, nextOfAll, largest, chunksMax } = this.#position
    const end = store.nextSequence
    if (end >= next) return
    // The sequence numbers from `end` onwards will be reused. A disk restored from a backup also
    // has chunks that were freed since.
    const isRestored = end <= largest && hasAllDisks()
    const rewound = { next: end, nextOfAll: Math.min(nextOfAll, end), largest: 0, chunksMax }
    // Ignore errors, because a full disk must not prevent startup.
    await this.#save(isRestored ? BEGINNING : rewound).catch(() => {})
  }

  /** Resets the scan position, so that the next {@link sort} scans the whole chunk log. */
  resetScan(chunksMax = 0): Promise<void> {
    this.#restarts++
    return this.#save({ ...BEGINNING, chunksMax })
  }

  #save(position: Position): Promise<void> {
    this.#position = position
    return this.#flags.put(POSITION, JSON.stringify(position))
  }

  /**
   * Returns the queue rows to write in the same batch as the reference counts, for digests that
   * lose their last reference or gain their first one.
   */
  async rowsFor(released: readonly Digest[], referenced: readonly Digest[]): Promise<MetaRow[]> {
    const isMember = await this.#members.hasMany([...referenced])
    return [...released, ...referenced.filter((_, i) => isMember[i])].map(this.#queued)
  }

  readonly #queued = (key: Digest): MetaRow => {
    return { type: 'put', sublevel: this.#queue, key, value: EMPTY }
  }

  /**
   * Queues for classification any of the given stored chunks that are unreferenced but not in any
   * group. Used by the scrubber.
   */
  async check(digests: readonly Digest[]): Promise<void> {
    const { meta, areReferenced } = this.#components
    const isReferenced = await areReferenced(digests)
    const unreferenced = digests.filter((_, i) => !isReferenced[i])
    const isMember = await this.#members.hasMany(unreferenced)
    await meta.batch(unreferenced.filter((_, i) => !isMember[i]).map(this.#queued), {})
  }

  /**
   * Classifies the new and queued unreferenced chunks into groups, and yields the number of chunks
   * in each page. Progress is saved along the way, so a caller that stops early loses little work.
   */
  async *sort(groupOf: GroupOf, options: AbortOptions = {}): AsyncGenerator<number> {
    const { settle, hasAllDisks } = this.#components
    await settle(options)
    for await (const digests of batches(this.#queue.keys(), PAGE_CHUNKS)) {
      await this.#regroup(digests, groupOf, { ...options, areQueued: true })
      yield digests.length
    }
    if (hasAllDisks()) await this.regroup(this.list(AWAY), groupOf, options)
    // Scan a second time if chunks have reappeared.
    if (!(yield* this.#sortLog(groupOf, options))) yield* this.#sortLog(groupOf, options)
  }

  /**
   * Scans the log from the saved position, and assigns the unreferenced chunks to groups.
   *
   * @returns false if the log must be scanned again
   */
  async *#sortLog(groupOf: GroupOf, options: AbortOptions): AsyncGenerator<number, boolean> {
    const { store, hasAllDisks } = this.#components
    const restarts = this.#restarts
    // When starting over, recheck the grouped chunks, because they may be gone.
    if (this.#position.next === 0) await this.regroup(this.#members.keys(), groupOf, options)
    let isOfAll = await this.#canListAll(options)
    const onSkippedDisk = () => {
      isOfAll = false
    }
    const before = await store.stats(options)
    const end = store.nextSequence
    while (this.#firstUnread(isOfAll) < end) {
      const from = this.#firstUnread(isOfAll)
      const to = Math.min(end, from + STEP_BYTES)
      const old = this.#position
      let { largest, chunksMax } = old
      const listed = store.listStored({ ...options, from, to, onSkippedDisk })
      for await (const page of batches(listed, PAGE_CHUNKS)) {
        await this.#regroup(digestsOf(page), groupOf, options)
        largest = Math.max(largest, ...page.map(({ sequence }) => sequence))
        chunksMax += page.length
        yield page.length
      }
      if (restarts !== this.#restarts) return false
      isOfAll &&= hasAllDisks()
      const nextOfAll = isOfAll ? to : old.nextOfAll
      this.#position = { next: Math.max(old.next, to), nextOfAll, largest, chunksMax }
      // Save only if chunks were found, so that an idle node writes nothing.
      if (chunksMax > old.chunksMax) await this.#save(this.#position)
    }
    // Skip the comparison, because the store may be counting chunks that it could not list.
    if (!isOfAll) return true
    // Detect unknown chunks: a rebuilt index lists freed records again, and an old disk that is
    // added back brings its own chunks.
    const { chunksMax } = this.#position
    if (before.chunks <= chunksMax || (await store.stats(options)).chunks <= chunksMax) return true
    await this.resetScan(before.chunks)
    return false
  }

  /**
   * Checks whether all disks can be listed. If the scan is waiting for a disk, it probes the disks
   * first, so that the healthy ones aren't rescanned while that disk is still failing.
   */
  async #canListAll(options: AbortOptions): Promise<boolean> {
    const { store, hasAllDisks } = this.#components
    const { next, nextOfAll: from } = this.#position
    let canList = hasAllDisks()
    if (!canList || from === next) return canList
    const onSkippedDisk = () => {
      canList = false
    }
    for await (const _ of store.listStored({ ...options, from, to: from + 1, onSkippedDisk }));
    return canList
  }

  #firstUnread(isOfAll: boolean): number {
    return isOfAll ? this.#position.nextOfAll : this.#position.next
  }

  /**
   * Lowers the expected chunk count to the store's current count. Call it after garbage collection,
   * so that a later {@link sort} notices if the freed chunks reappear.
   */
  async noteFreed(): Promise<void> {
    const { store, hasAllDisks } = this.#components
    const { chunks } = await store.stats()
    if (chunks >= this.#position.chunksMax || !hasAllDisks()) return
    await this.#save({ ...this.#position, chunksMax: chunks })
  }

  /**
   * Lists the unreferenced chunks that have not been assigned to a group yet. It writes nothing, so
   * it works on a full disk.
   */
  async *unsorted(options: AbortOptions = {}): AsyncGenerator<UnreferencedChunk> {
    const { store } = this.#components
    const range = {
      from: this.#firstUnread(await this.#canListAll(options)),
      to: store.nextSequence,
    }
    for await (const digests of batches(this.#queue.keys(), PAGE_CHUNKS)) {
      options.signal?.throwIfAborted()
      const chunks = await this.among(digests)
      yield* chunks.filter(({ group, sequence }) => group === undefined && sequence < range.from)
    }
    if (range.from >= range.to) return
    for await (const page of batches(store.listStored({ ...options, ...range }), PAGE_CHUNKS)) {
      yield* (await this.among(digestsOf(page))).filter(({ group }) => group === undefined)
    }
  }

  /** Returns the subset of the given chunks that is stored but unreferenced. */
  async among(digests: readonly Digest[]): Promise<UnreferencedChunk[]> {
    const isReferenced = await this.#components.areReferenced(digests)
    return this.#stored(digests.filter((_, i) => !isReferenced[i]))
  }

  async #stored(digests: Digest[], options: SkipOptions = {}): Promise<UnreferencedChunk[]> {
    if (digests.length === 0) return []
    const infos = await this.#components.store.info(digests, options)
    const rows = await this.#members.getMany(digests)
    return infos.flatMap((info, i) => (info ? { ...info, group: memberOf(rows[i])?.group } : []))
  }

  /**
   * Reclassifies the given unreferenced chunks. Chunks that have been deleted or have gained a
   * reference are removed from their groups.
   */
  async regroup(
    digests: AsyncIterable<Digest> | Iterable<Digest>,
    groupOf: GroupOf,
    options: RegroupOptions = {},
  ): Promise<void> {
    for await (const page of batches(digests, PAGE_CHUNKS))
      await this.#regroup(page, groupOf, options)
  }

  async #regroup(
    page: readonly Digest[],
    groupOf: GroupOf,
    { areQueued, wereFreed, ...options }: RegroupOptions & { areQueued?: boolean },
  ): Promise<void> {
    const { meta, settle, areReferenced, exclusive, hasAllDisks } = this.#components
    options.signal?.throwIfAborted()
    await settle(options)
    const digests = [...new Map(page.map((digest) => [digestKey(digest), digest])).values()]
    const wasReferenced = await areReferenced(digests)
    const unreferenced = digests.filter((_, i) => !wasReferenced[i])
    // A grouped chunk that has gained a reference is also in the queue, and is handled from there.
    if (unreferenced.length === 0 && !areQueued) return
    let hadAllDisks = hasAllDisks()
    const onSkippedDisk = () => {
      hadAllDisks = false
    }
    const found = new Map<string, Member>()
    for (const chunk of await this.#stored(unreferenced, { onSkippedDisk }))
      found.set(digestKey(chunk.digest), { ...chunk, group: await groupOf(chunk) })
    const ifAbsent =
      wereFreed || (hadAllDisks && hasAllDisks())
        ? undefined
        : { group: AWAY, sequence: 0, sizeBytes: 0 }
    await exclusive(async () => {
      const isReferenced = await areReferenced(digests)
      const members = await this.#members.getMany(digests)
      const rows: MetaRow[] = []
      const changes = new Map<string, ChunkTotals>()
      for (const [i, key] of digests.entries()) {
        if (isReferenced[i] !== wasReferenced[i]) {
          rows.push(this.#queued(key))
          continue
        }
        if (areQueued) rows.push({ type: 'del', sublevel: this.#queue, key })
        const to = isReferenced[i] ? undefined : (found.get(digestKey(key)) ?? ifAbsent)
        rows.push(...this.#move(key, memberOf(members[i]), to, changes))
      }
      await meta.batch([...rows, ...(await this.#addToTotals(changes))], {})
    })
  }

  /**
   * Returns the rows that move a chunk between groups, and adds the effect on the totals to
   * `changes`.
   */
  #move(
    key: Digest,
    from: Member | undefined,
    to: Member | undefined,
    changes: Map<string, ChunkTotals>,
  ): MetaRow[] {
    if (from?.group === to?.group) return []
    const rows: MetaRow[] = []
    if (from !== undefined) {
      addChunk(changes, from, -1)
      rows.push({ type: 'del', sublevel: this.#order, key: orderKey(from, key) })
    }
    if (to === undefined) return [...rows, { type: 'del', sublevel: this.#members, key }]
    addChunk(changes, to)
    const value = encodeMember(to)
    return [
      ...rows,
      { type: 'put', sublevel: this.#members, key, value },
      { type: 'put', sublevel: this.#order, key: orderKey(to, key), value: value.subarray(0, 4) },
    ]
  }

  async #addToTotals(changes: ReadonlyMap<string, ChunkTotals>): Promise<MetaRow[]> {
    const saved = await this.#totals.getMany([...changes.keys()])
    return [...changes].map(([key, change], i): MetaRow => {
      const { chunks = 0, bytes = 0 }: Partial<ChunkTotals> = JSON.parse(saved[i] ?? '{}')
      const sum = { chunks: chunks + change.chunks, bytes: bytes + change.bytes }
      if (sum.chunks <= 0) return { type: 'del', sublevel: this.#totals, key }
      return { type: 'put', sublevel: this.#totals, key, value: JSON.stringify(sum) }
    })
  }

  /**
   * Returns the number and total size of the unreferenced chunks in each non-empty group, keyed by
   * group name.
   */
  async totals(): Promise<Map<string, ChunkTotals>> {
    const rows = await this.#totals.iterator().all()
    const groups = rows.filter(([group]) => group !== AWAY)
    return new Map(groups.map(([group, text]) => [group, JSON.parse(text)]))
  }

  /** Lists the chunks in a group, oldest first, until their total size reaches `bytes`. */
  async *list(group: string, { bytes = Infinity } = {}): AsyncGenerator<Digest> {
    let leftBytes = bytes
    const range = { gt: Buffer.from(`${group}\0`), lt: Buffer.from(`${group}\x01`) }
    for await (const [key, value] of this.#order.iterator(range)) {
      if (leftBytes <= 0) return
      leftBytes -= Buffer.from(value).readUInt32BE()
      yield key.subarray(-DIGEST_BYTES)
    }
  }

  /**
   * Recomputes the totals of each group of unreferenced chunks, and queues all those chunks so that
   * the next {@link sort} rechecks them. Used by the scrubber.
   */
  async recount({ signal }: AbortOptions = {}): Promise<void> {
    const { meta } = this.#components
    const totals = new Map<string, ChunkTotals>()
    for await (const page of batches(this.#members.iterator(), PAGE_CHUNKS)) {
      signal?.throwIfAborted()
      for (const [, row] of page) addChunk(totals, memberOf(row)!)
      await meta.batch(
        page.map(([digest]) => this.#queued(digest)),
        {},
      )
    }
    const batch = this.#totals.batch()
    for (const group of await this.#totals.keys().all()) batch.del(group)
    for (const [group, sum] of totals) batch.put(group, JSON.stringify(sum))
    await batch.write()
  }
}

/** Adds a chunk to the totals of its group, or subtracts it if `by` is -1. */
export function addChunk(
  totals: Map<string, ChunkTotals>,
  { group, sizeBytes }: { group: string; sizeBytes: number },
  by = 1,
): void {
  const { chunks = 0, bytes = 0 } = totals.get(group) ?? {}
  totals.set(group, { chunks: chunks + by, bytes: bytes + by * sizeBytes })
}

function digestsOf(chunks: readonly ChunkInfo[]): Digest[] {
  return chunks.map(({ digest }) => digest)
}

/** Encodes a member row as u32 size ‖ f64 sequence ‖ group name. */
function encodeMember({ group, sequence, sizeBytes }: Member): Buffer {
  const row = Buffer.concat([Buffer.alloc(12), Buffer.from(group)])
  row.writeUInt32BE(sizeBytes)
  row.writeDoubleBE(sequence, 4)
  return row
}

function memberOf(value: Uint8Array | undefined): Member | undefined {
  if (value === undefined) return undefined
  const row = Buffer.from(value)
  return {
    sizeBytes: row.readUInt32BE(),
    sequence: row.readDoubleBE(4),
    group: row.toString('utf8', 12),
  }
}

/**
 * Encodes a key of the order index as group ‖ 0 ‖ f64 sequence ‖ digest. Positive big-endian floats
 * sort bytewise in numeric order.
 */
function orderKey(member: Member, digest: Digest): Uint8Array {
  const sequence = encodeMember(member).subarray(4, 12)
  return Buffer.concat([Buffer.from(`${member.group}\0`), sequence, digest])
}
