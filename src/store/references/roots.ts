/**
 * The roots: contents that this node stores for a reason of their own, with everything below
 * them.
 *
 * Kept roots must be complete on this node: pins, contents that the cluster placed here, and
 * contents that a former cluster had placed here. Verification, repair, garbage collection and
 * announcements all use this list. Shared copies were fetched from other peers and are announced;
 * they stay until the next collection.
 */
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  batches,
  CLOCK_TOLERANCE_MS,
  type Clock,
  confirmedNow,
  DpsError,
  EARLIEST_MS,
  isWrongDate,
} from '../../base/index.js'
import {
  cidOf,
  cidOfBytes,
  type Digest,
  digestOf,
  formatCid,
  kindOf,
  parseCid,
} from '../../content/index.js'
import { HeldContents } from './held-contents.js'
import { bothCopies, bytesTable, type MetaDb, textTable } from './meta.js'
import type { MetaBatch, RootDigest } from './reference-counts.js'

export interface Pin {
  cid: CID
  name: string
  /** Milliseconds since the epoch. */
  createdAt: number
  /** Milliseconds since the epoch. Absent when the pin never expires. */
  expiresAt?: number
}

export type PinRow = Omit<Pin, 'cid'>

/** A content that must be complete on this node. */
export interface KeptRoot {
  cid: CID
  /** `placed`: by the cluster. `former`: placed by a former cluster. `kept`: by `References.keep`. */
  reason: 'pinned' | 'placed' | 'former' | 'kept'
  /** Name of a pin, else empty. */
  name: string
  /** Whether peers outside of the cluster may read it. */
  isPublic: boolean
}

export interface KeptRootsOptions extends AbortOptions {
  /** Continues an earlier list after this root. */
  after?: Pick<KeptRoot, 'cid' | 'reason'> | undefined
}

/** How the cluster has placed a content on this node. */
export interface Placement {
  /** Whether peers outside of the cluster may read it. */
  isPublic: boolean
  /** Whether it is only a segment of other files. */
  isSegment: boolean
}

type ListOptions = AbortOptions & { after?: CID | undefined }

const EMPTY = new Uint8Array(0)
const FLAG = { public: 1, segment: 2 }
const LISTED_TOGETHER = 512
const COUNTED_TOGETHER = 10_000
/** The order in which {@link Roots.keptRoots} lists the roots. */
const REASONS = ['pinned', 'placed', 'former', 'kept'] as const
const CREATED = 'c'
const EXPIRES = 'e'
const TIME_DIGITS = 16
const FILES = 'files'

export class Roots {
  readonly former: HeldContents
  readonly kept: HeldContents
  readonly #meta: MetaDb
  readonly #clock: Clock
  readonly #pins: ReturnType<typeof textTable>
  /** The pins that expire, by the times at which they were created and expire; see {@link timeKeys}. */
  readonly #pinTimes: ReturnType<typeof textTable>
  /** False while there is no pin, which is the usual case: then no pin is looked up. */
  #hasPins = true
  readonly #flags: ReturnType<typeof textTable>
  /** Keys are CIDs in binary form. The value is one byte with the bits of {@link FLAG}, or empty if none is set. */
  readonly #placed: ReturnType<typeof bytesTable>
  /** The keys of `#placed` that are public. The values are empty. */
  readonly #placedPublic: ReturnType<typeof bytesTable>
  /** Keys are CIDs in binary form. The values are empty. */
  readonly #shared: ReturnType<typeof bytesTable>

  constructor(meta: MetaDb, clock: Clock) {
    this.#meta = meta
    this.#clock = clock
    this.#pins = textTable(meta, 'pins')
    this.#pinTimes = textTable(meta, 'pin-times')
    this.#flags = textTable(meta, 'refs-flags')
    this.#placed = bytesTable(meta, 'placed')
    this.#placedPublic = bytesTable(meta, 'placed-public')
    this.#shared = bytesTable(meta, 'shared')
    this.former = new HeldContents(meta, 'former')
    this.kept = new HeldContents(meta, 'kept')
  }

  async load(): Promise<void> {
    await Promise.all([this.former.load(), this.kept.load()])
    // A damaged table may hide the pins from the listing of one copy.
    const firsts = bothCopies(this.#meta, 'pins').map((pins) => pins.keys({ limit: 1 }).all())
    this.#hasPins = (await Promise.all(firsts)).flat().length > 0
  }

  /** Replaces, adds or removes a pin. @param before the result of {@link pinRow} */
  setPin(batch: MetaBatch, cid: CID, before: PinRow | undefined, row: PinRow | undefined): void {
    const times = { sublevel: this.#pinTimes }
    for (const key of before ? timeKeys(cid, before) : []) batch.del(key, times)
    if (row === undefined) return void batch.del(formatCid(cid), { sublevel: this.#pins })
    this.#hasPins = true
    batch.put(formatCid(cid), JSON.stringify(row), { sublevel: this.#pins })
    for (const key of timeKeys(cid, row)) batch.put(key, '', times)
  }

  putPlaced(batch: MetaBatch, cid: CID, { isPublic, isSegment }: Placement): void {
    const flags = (isPublic ? FLAG.public : 0) | (isSegment ? FLAG.segment : 0)
    batch.put(cid.bytes, flags === 0 ? EMPTY : Uint8Array.of(flags), { sublevel: this.#placed })
  }

  deletePlaced(batch: MetaBatch, cid: CID): void {
    batch.del(cid.bytes, { sublevel: this.#placed })
  }

  /** Call it with each change of a placement that is or was public. */
  notePublic(batch: MetaBatch, cid: CID, isPublic: boolean): void {
    if (isPublic) batch.put(cid.bytes, EMPTY, { sublevel: this.#placedPublic })
    else batch.del(cid.bytes, { sublevel: this.#placedPublic })
  }

  /** Lists the pins and the public placements. A content that is both comes twice. */
  async *announced(options: AbortOptions = {}): AsyncGenerator<CID> {
    for await (const { cid } of this.pins(options)) yield cid
    for await (const key of this.#placedPublic.keys()) {
      options.signal?.throwIfAborted()
      yield cidOfBytes(key)
    }
  }

  putShared(batch: MetaBatch, cid: CID): void {
    batch.put(cid.bytes, EMPTY, { sublevel: this.#shared })
  }

  deleteShared(batch: MetaBatch, cid: CID): void {
    batch.del(cid.bytes, { sublevel: this.#shared })
  }

  /** The row of a pin, also of an expired one. */
  async pinRow(cid: CID): Promise<PinRow | undefined> {
    const key = formatCid(cid)
    const text = await this.#pins.get(key)
    return text === undefined ? undefined : rowOf(key, text)
  }

  async pinOf(cid: CID): Promise<Pin | undefined> {
    const row = await this.pinRow(cid)
    return row === undefined || this.isExpired(row) ? undefined : { cid, ...row }
  }

  /** Whether each content has a pin, also an expired one. */
  async arePinned(cids: readonly CID[]): Promise<boolean[]> {
    return this.#hasPins ? this.#pins.hasMany(cids.map(formatCid)) : cids.map(() => false)
  }

  /** Lists pins in the order of the CIDs' text, including expired ones. */
  async *allPins({ signal, after }: ListOptions = {}): AsyncGenerator<Pin> {
    for await (const [key, text] of this.#pins.iterator(after ? { gt: formatCid(after) } : {})) {
      signal?.throwIfAborted()
      yield { cid: parseCid(key), ...rowOf(key, text) }
    }
  }

  async *pins(options: ListOptions = {}): AsyncGenerator<Pin> {
    for await (const pin of this.allPins(options)) if (!this.isExpired(pin)) yield pin
  }

  /** Lists the pins whose time may be over. */
  duePins(): AsyncGenerator<CID> {
    return this.#pinsBetween(EXPIRES, timeKey(EXPIRES, this.#clock.now() + 1))
  }

  /** Lists the pins that expire and may have been made while the clock was wrong. */
  async *misdatedPins(): AsyncGenerator<CID> {
    const nowMs = this.#clock.now()
    if (nowMs < EARLIEST_MS) return
    yield* this.#pinsBetween(CREATED, timeKey(CREATED, EARLIEST_MS))
    yield* this.#pinsBetween(timeKey(CREATED, nowMs + CLOCK_TOLERANCE_MS), EXPIRES)
  }

  async *#pinsBetween(gte: string, lt: string): AsyncGenerator<CID> {
    for await (const key of this.#pinTimes.keys({ gte, lt }))
      yield parseCid(key.slice(1 + TIME_DIGITS))
  }

  isExpired({ createdAt, expiresAt }: PinRow): boolean {
    if (expiresAt === undefined || isWrongDate(createdAt, this.#clock.now())) return false
    return expiresAt <= confirmedNow(this.#clock, createdAt)
  }

  /** Lists placed contents in byte order of their CIDs. */
  async *placed({
    signal,
    after,
  }: ListOptions = {}): AsyncGenerator<{ cid: CID; isPublic: boolean }> {
    for await (const [key, value] of this.#placed.iterator(after ? { gt: after.bytes } : {})) {
      signal?.throwIfAborted()
      yield { cid: cidOfBytes(key), isPublic: placementOf(value).isPublic }
    }
  }

  /** The saved number of files that are pinned or placed, without segments. A file that is both counts once. */
  async files(): Promise<number> {
    return Number((await this.#flags.get(FILES)) ?? 0)
  }

  setFiles(batch: MetaBatch, files: number): void {
    batch.put(FILES, String(Math.max(0, files)), { sublevel: this.#flags })
  }

  /** Counts the pinned contents that {@link countPlaced} leaves out. Reads all pins. */
  async countOnlyPinned(options: AbortOptions): Promise<number> {
    let count = 0
    for await (const pins of batches(this.allPins(options), COUNTED_TOGETHER)) {
      const placed = await this.placements(pins.map(({ cid }) => cid))
      count += placed.filter((placement) => !isFile(placement)).length
    }
    return count
  }

  /** Counts the files that are placed here at the time of the call, without segments. Reads all placements. */
  async countPlaced(): Promise<number> {
    const rows = this.#placed.values()
    try {
      for (let count = 0; ; ) {
        const page = await rows.nextv(COUNTED_TOGETHER)
        if (page.length === 0) return count
        count += page.filter((row) => isFile(placementOf(row))).length
      }
    } finally {
      await rows.close()
    }
  }

  /** One result for each CID; undefined when it is not placed here. */
  async placements(cids: readonly CID[]): Promise<(Placement | undefined)[]> {
    const rows = await this.#placed.getMany(cids.map(({ bytes }) => bytes))
    return rows.map((row) => row && placementOf(row))
  }

  /** Whether the content is placed here, and has no other reason to stay. */
  async isOnlyPlaced(cid: CID): Promise<boolean> {
    const [isPlaced] = await this.arePlaced([cid])
    if (!isPlaced || (await this.#pins.has(formatCid(cid)))) return false
    const notes = await Promise.all([this.former.notesOf([cid]), this.kept.notesOf([cid])])
    return !notes.flat().some(isThere)
  }

  arePlaced(cids: readonly CID[]): Promise<boolean[]> {
    return this.#placed.hasMany(cids.map(({ bytes }) => bytes))
  }

  areShared(cids: readonly CID[]): Promise<boolean[]> {
    return this.#shared.hasMany(cids.map(({ bytes }) => bytes))
  }

  async *shared({ signal }: AbortOptions = {}): AsyncGenerator<CID[]> {
    let cids: CID[] = []
    for await (const key of this.#shared.keys()) {
      signal?.throwIfAborted()
      cids.push(cidOfBytes(key))
      if (cids.length < LISTED_TOGETHER) continue
      yield cids
      cids = []
    }
    if (cids.length > 0) yield cids
  }

  /**
   * Lists everything that must be complete here. A content that is both pinned and placed comes
   * twice.
   */
  async *keptRoots({ after, ...abort }: KeptRootsOptions = {}): AsyncGenerator<KeptRoot> {
    for (const reason of REASONS.slice(after ? REASONS.indexOf(after.reason) : 0)) {
      const options = { ...abort, after: after?.reason === reason ? after.cid : undefined }
      if (reason === 'pinned') {
        for await (const { cid, name } of this.pins(options))
          yield { cid, reason, name, isPublic: true }
      } else if (reason === 'placed') {
        for await (const placed of this.placed(options)) yield { ...placed, reason, name: '' }
      } else {
        for await (const cids of this[reason].list(options))
          for (const cid of cids) yield { cid, reason, name: '', isPublic: false }
      }
    }
  }

  /** What {@link keptRoots} lists for these contents. */
  async keptAmong(cids: readonly CID[]): Promise<KeptRoot[]> {
    const [isPinned, placed, former, kept] = await Promise.all([
      this.arePinned(cids),
      this.placements(cids),
      this.former.notesOf(cids),
      this.kept.notesOf(cids),
    ])
    const roots: KeptRoot[] = []
    for (const [i, cid] of cids.entries()) {
      const add = (reason: KeptRoot['reason'], isPublic = false, name = '') =>
        roots.push({ cid, reason, name, isPublic })
      const pin = isPinned[i] ? await this.pinOf(cid) : undefined
      if (pin !== undefined) add('pinned', true, pin.name)
      if (isThere(placed[i])) add('placed', placed[i]!.isPublic)
      if (isThere(former[i])) add('former')
      if (isThere(kept[i])) add('kept')
    }
    return roots
  }

  /**
   * Whether each digest belongs to a kept root. Expired pins count, because their removal is a
   * change of its own.
   */
  async areKept(digests: readonly Digest[]): Promise<boolean[]> {
    const cids = bothKinds(digests)
    const [isPinned, placed, former, kept] = await Promise.all([
      this.arePinned(cids),
      this.placements(cids),
      this.former.notesOf(cids),
      this.kept.notesOf(cids),
    ])
    return eitherKind(digests, (at) => {
      return isPinned[at]! || [placed[at], former[at], kept[at]].some(isThere)
    })
  }

  /** Whether each digest belongs to a root that anybody may read. */
  async arePublic(digests: readonly Digest[]): Promise<boolean[]> {
    const cids = bothKinds(digests)
    const [pins, placed, shared] = await Promise.all([
      this.#pins.getMany(cids.map(formatCid)),
      this.placements(cids),
      this.#shared.getMany(cids.map(({ bytes }) => bytes)),
    ])
    const isPublic = (at: number) =>
      isThere(pins[at]) || placed[at]?.isPublic === true || isThere(shared[at])
    return eitherKind(digests, isPublic)
  }

  /**
   * Lists every root that keeps chunks, including expired pins, for a recount. Each comes twice: a damaged table may
   * hide it from the listing of one copy.
   */
  async *allKeptRoots(): AsyncGenerator<RootDigest> {
    for (const name of ['pins', 'placed', 'former', 'kept']) {
      for (const table of bothCopies(this.#meta, name)) {
        for await (const key of table.keys())
          yield rootDigest(
            name === 'pins' ? parseCid(Buffer.from(key).toString()) : cidOfBytes(key),
          )
      }
    }
  }

  /** Lists every root that anybody may read, for a recount. */
  async *allPublic(): AsyncGenerator<RootDigest> {
    for await (const { cid } of this.allPins()) yield rootDigest(cid)
    for await (const { cid, isPublic } of this.placed()) if (isPublic) yield rootDigest(cid)
    for await (const cids of this.shared()) yield* cids.map(rootDigest)
  }
}

export function isFile(placement: Placement | undefined): boolean {
  return placement?.isSegment === false
}

export function rootDigest(cid: CID): RootDigest {
  return { digest: digestOf(cid), kind: kindOf(cid) }
}

/**
 * A digest doesn't tell whether it is a chunk or a manifest, but the tables store CIDs, which do.
 * So both are tried.
 */
function bothKinds(digests: readonly Digest[]): CID[] {
  return digests.flatMap((digest) => [cidOf('manifest', digest), cidOf('chunk', digest)])
}

function eitherKind(digests: readonly Digest[], isSo: (at: number) => boolean): boolean[] {
  return digests.map((_, i) => isSo(2 * i) || isSo(2 * i + 1))
}

function placementOf(row: Uint8Array): Placement {
  const flags = row[0] ?? 0
  return { isPublic: (flags & FLAG.public) !== 0, isSegment: (flags & FLAG.segment) !== 0 }
}

function isThere(row: unknown): boolean {
  return row !== undefined
}

/** @throws DATA_LOSS */
export function rowOf(key: string, text: string): PinRow {
  try {
    const row = JSON.parse(text) as Partial<PinRow>
    const { name = '', createdAt = 0, expiresAt } = row
    return { name, createdAt, ...(expiresAt !== undefined && { expiresAt }) }
  } catch (error) {
    throw new DpsError('DATA_LOSS', `the pin of ${key} is damaged`, { cause: error })
  }
}

/** The keys of a pin in `pin-times`. A pin that never expires has none. */
function timeKeys(cid: CID, { createdAt, expiresAt }: PinRow): string[] {
  if (expiresAt === undefined) return []
  return [timeKey(CREATED, createdAt), timeKey(EXPIRES, expiresAt)].map(
    (key) => key + formatCid(cid),
  )
}

function timeKey(prefix: string, timeMs: number): string {
  return (
    prefix +
    Math.max(0, Math.floor(timeMs)).toString(16).padStart(TIME_DIGITS, '0').slice(-TIME_DIGITS)
  )
}
