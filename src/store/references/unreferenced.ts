/**
 * Knows the stored chunks that nothing refers to, so that no collection has to read the index.
 *
 * Each such chunk is in at least one of three places:
 * - behind the saved position in the chunk log, because it is new
 * - in the queue, because it has lost its last reference
 * - in a group. The name of the group says why the chunk is still there, and its totals say how much space that takes
 *
 * {@link UnreferencedChunks.sort} moves chunks from the first two places into groups. All of this only nominates: a
 * mistake can keep garbage for longer, but can't delete a chunk. See docs/decisions/0126-garbage-is-queued.md.
 */
import { type AbortOptions, batches } from '../../base/index.js'
import { DIGEST_BYTES, type Digest, digestKey } from '../../content/index.js'
import type { ChunkInfo, ChunkStore, SkipOptions } from '../chunks/chunk-store.js'
import { bytesTable, type MetaDb, type MetaRow, textTable } from './meta.js'

export interface UnreferencedChunk extends ChunkInfo {
  /** The group in which it is now. */
  group: string | undefined
}

/** Chooses the group of a chunk. Names must not contain a zero byte. */
export type GroupOf = (chunk: UnreferencedChunk) => Promise<string>

export interface ChunkTotals {
  chunks: number
  bytes: number
}

export interface UnreferencedComponents {
  meta: MetaDb
  store: Pick<ChunkStore, 'info' | 'listStored' | 'nextSequence' | 'stats'>
  /** Brings the reference counts up to date. Throws if that isn't possible. */
  settle(options: AbortOptions): Promise<void>
  areReferenced(digests: readonly Digest[]): Promise<boolean[]>
  /** Runs `work` while no reference count can change. */
  exclusive<T>(work: () => Promise<T>): Promise<T>
  /** False while a disk is known to be away or to fail. The store tells which other answers lack a disk. */
  hasAllDisks(): boolean
}

/** How far the chunk log was read. */
interface Position {
  /** All chunks with a smaller sequence were read, as far as their disks were there. */
  next: number
  /** The same for all disks. Invariant: `nextOfAll <= next`. */
  nextOfAll: number
  /** The largest sequence that was found. A store that is not beyond it has stepped back. */
  largest: number
  /** At most so many of the chunks before `next` are stored. If there are more, some have come back. */
  chunksMax: number
}

/** The row of a chunk in a group. `sequence` is the one with which it came into the group. */
interface Member {
  group: string
  sequence: number
  sizeBytes: number
}

interface RegroupOptions extends AbortOptions {
  /** True if the chunks were stored a moment ago. If they are missing now, they are not on a disk that is away. */
  wereFreed?: boolean
}

const BEGINNING: Position = { next: 0, nextOfAll: 0, largest: 0, chunksMax: 0 }
const POSITION = 'log-position'
/** The group of chunks that were not found while a disk was away. */
const AWAY = 'away'
/** Number of chunks that are looked up and written together. */
const PAGE_CHUNKS = 512
/** The position is saved after each such range of sequences. */
const STEP_BYTES = 1024 ** 3
const EMPTY = new Uint8Array(0)

/** Only one call of `sort`, `regroup`, `noteFreed` and `recount` may run at a time. */
export class UnreferencedChunks {
  readonly #components: UnreferencedComponents
  readonly #queue: ReturnType<typeof bytesTable>
  /** The {@link Member} of each digest. */
  readonly #members: ReturnType<typeof bytesTable>
  /** The same by group and age; see {@link orderKey}. */
  readonly #order: ReturnType<typeof bytesTable>
  readonly #totals: ReturnType<typeof textTable>
  readonly #flags: ReturnType<typeof textTable>
  #position = BEGINNING
  /** Number of calls of {@link readAgain}. A sort that began before one of them must not save its position. */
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

  /** Call it after the store has started, and before anything is stored. */
  async load(): Promise<void> {
    const { store, hasAllDisks } = this.#components
    const saved = await this.#flags.get(POSITION)
    if (saved === undefined) return
    this.#position = JSON.parse(saved)
    const { next, nextOfAll, largest, chunksMax } = this.#position
    const end = store.nextSequence
    if (end >= next) return
    // The sequences from `end` on are used again. A disk that was restored also has chunks that were freed since.
    const isRestored = end <= largest && hasAllDisks()
    const rewound = { next: end, nextOfAll: Math.min(nextOfAll, end), largest: 0, chunksMax }
    // A full disk must not prevent the start.
    await this.#save(isRestored ? BEGINNING : rewound).catch(() => {})
  }

  /** Lets the next sort read the whole log. */
  readAgain(chunksMax = 0): Promise<void> {
    this.#restarts++
    return this.#save({ ...BEGINNING, chunksMax })
  }

  #save(position: Position): Promise<void> {
    this.#position = position
    return this.#flags.put(POSITION, JSON.stringify(position))
  }

  /** The rows to write together with reference counts, when digests lose their last reference or get their first one. */
  async rowsFor(released: readonly Digest[], referenced: readonly Digest[]): Promise<MetaRow[]> {
    const isMember = await this.#members.hasMany([...referenced])
    return [...released, ...referenced.filter((_, i) => isMember[i])].map(this.#queued)
  }

  readonly #queued = (key: Digest): MetaRow => {
    return { type: 'put', sublevel: this.#queue, key, value: EMPTY }
  }

  /** Queues those of these stored chunks that have neither a reference nor a group. For scrubbing. */
  async check(digests: readonly Digest[]): Promise<void> {
    const { meta, areReferenced } = this.#components
    const isReferenced = await areReferenced(digests)
    const unreferenced = digests.filter((_, i) => !isReferenced[i])
    const isMember = await this.#members.hasMany(unreferenced)
    await meta.batch(unreferenced.filter((_, i) => !isMember[i]).map(this.#queued), {})
  }

  /**
   * Puts the new and the queued chunks into groups. Yields the number of chunks of each page. A caller that stops early
   * loses little of the progress.
   */
  async *sort(groupOf: GroupOf, options: AbortOptions = {}): AsyncGenerator<number> {
    const { settle, hasAllDisks } = this.#components
    await settle(options)
    for await (const digests of batches(this.#queue.keys(), PAGE_CHUNKS)) {
      await this.#regroup(digests, groupOf, { ...options, areQueued: true })
      yield digests.length
    }
    if (hasAllDisks()) await this.regroup(this.list(AWAY), groupOf, options)
    // The second run is for chunks that have come back.
    if (!(yield* this.#sortLog(groupOf, options))) yield* this.#sortLog(groupOf, options)
  }

  /** @returns false if the log must be read again */
  async *#sortLog(groupOf: GroupOf, options: AbortOptions): AsyncGenerator<number, boolean> {
    const { store, hasAllDisks } = this.#components
    const restarts = this.#restarts
    // The chunks of the groups may be gone.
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
      // An idle node writes nothing.
      if (chunksMax > old.chunksMax) await this.#save(this.#position)
    }
    // The store may count chunks that it could not list.
    if (!isOfAll) return true
    // An index that is rebuilt lists records again that were freed. An old disk that is added has unknown chunks.
    const { chunksMax } = this.#position
    if (before.chunks <= chunksMax || (await store.stats(options)).chunks <= chunksMax) return true
    await this.readAgain(before.chunks)
    return false
  }

  /** Tries the disks where the log waits for one, so that the others aren't read again while it still fails. */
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

  /** Call it after a collection, so that a sort notices when the freed chunks come back. */
  async noteFreed(): Promise<void> {
    const { store, hasAllDisks } = this.#components
    const { chunks } = await store.stats()
    if (chunks >= this.#position.chunksMax || !hasAllDisks()) return
    await this.#save({ ...this.#position, chunksMax: chunks })
  }

  /** Lists the unreferenced chunks that are in no group yet. Writes nothing, so it works on a full disk. */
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

  /** Returns those of the chunks that the index has and the reference counts don't. */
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

  /** Chooses the groups of these chunks anew. Those that are gone or referenced leave their groups. */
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
    // A chunk of a group that has got a reference is in the queue.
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

  /** Returns the rows that move a chunk to another group, and adds the move to `changes`. */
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

  /** The totals of the groups that have chunks, by their names. */
  async totals(): Promise<Map<string, ChunkTotals>> {
    const rows = await this.#totals.iterator().all()
    const groups = rows.filter(([group]) => group !== AWAY)
    return new Map(groups.map(([group, text]) => [group, JSON.parse(text)]))
  }

  /** Lists the chunks of a group, the oldest first, until they have `bytes` together. */
  async *list(group: string, { bytes = Infinity } = {}): AsyncGenerator<Digest> {
    let leftBytes = bytes
    const range = { gt: Buffer.from(`${group}\0`), lt: Buffer.from(`${group}\x01`) }
    for await (const [key, value] of this.#order.iterator(range)) {
      if (leftBytes <= 0) return
      leftBytes -= Buffer.from(value).readUInt32BE()
      yield key.subarray(-DIGEST_BYTES)
    }
  }

  /** Corrects the totals, and queues the chunks of all groups, so that the next sort checks them. For scrubbing. */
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

/** Adds a chunk to the totals of its group, or with `by = -1` takes it away. */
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

/** u32 size ‖ f64 sequence ‖ group */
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

/** group ‖ 0 ‖ f64 sequence ‖ digest. The bytes of positive floats sort like their values. */
function orderKey(member: Member, digest: Digest): Uint8Array {
  const sequence = encodeMember(member).subarray(4, 12)
  return Buffer.concat([Buffer.from(`${member.group}\0`), sequence, digest])
}
