/**
 * Stores the roots in `meta/`. A root is an object that this node stores in its own right, together
 * with everything reachable from it.
 *
 * Kept roots must be complete on this node. They are pins, objects that the current or a former
 * cluster placed here, and files from folders that the user wants to keep here. Verification,
 * repair, garbage collection and announcements all work from this list. Shared copies are not kept
 * roots: they were fetched from other peers and are announced, but stay only until the next garbage
 * collection.
 *
 * Each kind of root has its own table, so an object can be kept for several reasons and is released
 * only when the last one is removed. The tables of kept roots are mirrored, because a corrupt row
 * could cause needed chunks to be deleted. Secondary tables list the expiring pins by time and the
 * public placements, so that expiry and announcements don't have to scan all roots.
 *
 * Methods that modify roots only add rows to the caller's batch. This lets `References` write each
 * change atomically with the request to update its reference counts.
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
import { ENDED_AT, type PinClaim } from './pin-claims.js'
import type { MetaBatch, RootDigest } from './reference-counts.js'

export interface Pin {
  cid: CID
  name: string
  /** Creation time, in milliseconds since the epoch. */
  createdAt: number
  /** Expiry time, in milliseconds since the epoch. Absent if the pin never expires. */
  expiresAt?: number
  /**
   * Absent in pins from before 0.4.0, which may have made a private file public without anyone asking
   * for that.
   */
  isIntended?: boolean
  /** Who wants the pin. Absent if only the owner does, and in pins that 0.4.0 has written. */
  claims?: PinClaim[]
  /** When the owner last asked for the pin, in milliseconds since the epoch, if not at `createdAt`. */
  askedAt?: number
}

export type PinRow = Omit<Pin, 'cid'>

/** An object that must be complete on this node, and the reason why it is kept. */
export interface KeptRoot {
  cid: CID
  /**
   * Why the object is kept: it is `pinned`, `placed` by the cluster, placed by a `former` cluster,
   * or `kept` through `References.keep`.
   */
  reason: 'pinned' | 'placed' | 'former' | 'kept'
  /** The name of the pin, or an empty string for other kinds of roots. */
  name: string
  /** Whether peers outside the cluster may read the object. */
  isPublic: boolean
}

export interface KeptRootsOptions extends AbortOptions {
  /** Resumes an earlier listing after this root. */
  after?: Pick<KeptRoot, 'cid' | 'reason'> | undefined
}

/** Describes how the cluster has placed an object on this node. */
export interface Placement {
  /** Whether peers outside the cluster may read the object. */
  isPublic: boolean
  /** Whether the object is only a segment of other files, and not a file itself. */
  isSegment: boolean
}

type ListOptions = AbortOptions & { after?: CID | undefined }

const EMPTY = new Uint8Array(0)
const FLAG = { public: 1, segment: 2 }
const LISTED_TOGETHER = 512
const COUNTED_TOGETHER = 10_000
/** The kinds of kept roots, in the order in which {@link Roots.keptRoots} lists them. */
const REASONS = ['pinned', 'placed', 'former', 'kept'] as const
const CREATED = 'c'
const EXPIRES = 'e'
const TIME_DIGITS = 16
const FILES = 'files'

/**
 * Reads and writes the tables of pins, placements, retained objects and shared copies in `meta/`.
 */
export class Roots {
  readonly former: HeldContents
  readonly kept: HeldContents
  readonly #meta: MetaDb
  readonly #clock: Clock
  readonly #pins: ReturnType<typeof textTable>
  /**
   * Secondary index of the expiring pins, by creation time and by expiry time. See
   * {@link timeKeys}.
   */
  readonly #pinTimes: ReturnType<typeof textTable>
  /** False while there are no pins, which is the usual case, so that pin lookups can be skipped. */
  #hasPins = true
  readonly #flags: ReturnType<typeof textTable>
  /**
   * The placements. Keys are CIDs in binary form. The value is one byte of {@link FLAG} bits, or
   * empty if none is set.
   */
  readonly #placed: ReturnType<typeof bytesTable>
  /**
   * Secondary index of the public placements. It has the same keys as `#placed`, and empty values.
   */
  readonly #placedPublic: ReturnType<typeof bytesTable>
  /** The shared copies. Keys are CIDs in binary form, and values are empty. */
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

  /**
   * Determines which tables are empty, so that lookups in them can be skipped. Call it at startup.
   */
  async load(): Promise<void> {
    await Promise.all([this.former.load(), this.kept.load()])
    // Check both copies, because a corrupt table may hide the pins in one of them.
    const firsts = bothCopies(this.#meta, 'pins').map((pins) => pins.keys({ limit: 1 }).all())
    this.#hasPins = (await Promise.all(firsts)).flat().length > 0
  }

  /**
   * Adds the writes that create, replace or remove a pin to `batch`.
   *
   * @param before the current row, as returned by {@link pinRow}
   */
  setPin(batch: MetaBatch, cid: CID, before: PinRow | undefined, row: PinRow | undefined): void {
    const times = { sublevel: this.#pinTimes }
    for (const key of before ? timeKeys(cid, before) : []) batch.del(key, times)
    if (row === undefined) return void batch.del(formatCid(cid), { sublevel: this.#pins })
    this.#hasPins = true
    batch.put(formatCid(cid), JSON.stringify(row), { sublevel: this.#pins })
    for (const key of timeKeys(cid, row)) batch.put(key, '', times)
  }

  /** Adds a write to `batch` that creates or updates a placement. See also {@link notePublic}. */
  putPlaced(batch: MetaBatch, cid: CID, { isPublic, isSegment }: Placement): void {
    const flags = (isPublic ? FLAG.public : 0) | (isSegment ? FLAG.segment : 0)
    batch.put(cid.bytes, flags === 0 ? EMPTY : Uint8Array.of(flags), { sublevel: this.#placed })
  }

  /** Adds a write to `batch` that removes a placement. See also {@link notePublic}. */
  deletePlaced(batch: MetaBatch, cid: CID): void {
    batch.del(cid.bytes, { sublevel: this.#placed })
  }

  /**
   * Updates the index of public placements in `batch`. Call it for every change to a placement that
   * is or was public.
   */
  notePublic(batch: MetaBatch, cid: CID, isPublic: boolean): void {
    if (isPublic) batch.put(cid.bytes, EMPTY, { sublevel: this.#placedPublic })
    else batch.del(cid.bytes, { sublevel: this.#placedPublic })
  }

  /** Lists the CIDs of all pins and public placements. An object that is both is listed twice. */
  async *announced(options: AbortOptions = {}): AsyncGenerator<CID> {
    for await (const { cid } of this.pins(options)) yield cid
    for await (const key of this.#placedPublic.keys()) {
      options.signal?.throwIfAborted()
      yield cidOfBytes(key)
    }
  }

  /** Adds a write to `batch` that marks a fetched copy as shared with peers outside the cluster. */
  putShared(batch: MetaBatch, cid: CID): void {
    batch.put(cid.bytes, EMPTY, { sublevel: this.#shared })
  }

  /** Adds a write to `batch` that stops sharing a fetched copy. */
  deleteShared(batch: MetaBatch, cid: CID): void {
    batch.del(cid.bytes, { sublevel: this.#shared })
  }

  /** Returns the stored row of a pin, even if it has expired, or undefined if there is none. */
  async pinRow(cid: CID): Promise<PinRow | undefined> {
    const key = formatCid(cid)
    const text = await this.#pins.get(key)
    return text === undefined ? undefined : rowOf(key, text)
  }

  /** Returns the pin of a CID, or undefined if it is not pinned or its pin has expired. */
  async pinOf(cid: CID): Promise<Pin | undefined> {
    const row = await this.pinRow(cid)
    return row === undefined || this.isExpired(row) ? undefined : { cid, ...row }
  }

  /** Checks whether each CID has a pin, including an expired one. */
  async arePinned(cids: readonly CID[]): Promise<boolean[]> {
    return this.#hasPins ? this.#pins.hasMany(cids.map(formatCid)) : cids.map(() => false)
  }

  /** Lists all pins, including expired ones, sorted by the string form of their CIDs. */
  async *allPins({ signal, after }: ListOptions = {}): AsyncGenerator<Pin> {
    for await (const [key, text] of this.#pins.iterator(after ? { gt: formatCid(after) } : {})) {
      signal?.throwIfAborted()
      yield { cid: parseCid(key), ...rowOf(key, text) }
    }
  }

  /** Lists the unexpired pins, sorted by the string form of their CIDs. */
  async *pins(options: ListOptions = {}): AsyncGenerator<Pin> {
    for await (const pin of this.allPins(options)) if (!this.isExpired(pin)) yield pin
  }

  /**
   * Lists the pins whose expiry time has passed according to the local clock. Use {@link isExpired}
   * to confirm. Ended pins are not included.
   */
  duePins(): AsyncGenerator<CID> {
    const nowMs = this.#clock.now()
    return this.#pinsBetween(timeKey(EXPIRES, ENDED_AT + 1), timeKey(EXPIRES, nowMs + 1))
  }

  /** Lists the pins that have been ended. See {@link ENDED_AT}. */
  endedPins(): AsyncGenerator<CID> {
    return this.#pinsBetween(EXPIRES, timeKey(EXPIRES, ENDED_AT + 1))
  }

  /** Returns the earliest expiry time of a pin that has not been ended, or infinity. */
  async nextExpiry(): Promise<number> {
    const range = { gte: timeKey(EXPIRES, ENDED_AT + 1), limit: 1 }
    const [key] = await this.#pinTimes.keys(range).all()
    return key === undefined ? Infinity : Number.parseInt(key.slice(1, 1 + TIME_DIGITS), 16)
  }

  /**
   * Lists the expiring pins whose creation time suggests that the clock was wrong when they were
   * created.
   */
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

  /**
   * Checks whether a pin has expired. A pin that was created while the clock was wrong doesn't
   * count as expired.
   */
  isExpired({ createdAt, expiresAt }: Pick<PinRow, 'createdAt' | 'expiresAt'>): boolean {
    if (expiresAt === ENDED_AT) return true
    if (expiresAt === undefined || isWrongDate(createdAt, this.#clock.now())) return false
    return expiresAt <= confirmedNow(this.#clock, createdAt)
  }

  /** Lists the placed objects in byte order of their CIDs. */
  async *placed({
    signal,
    after,
  }: ListOptions = {}): AsyncGenerator<{ cid: CID; isPublic: boolean }> {
    for await (const [key, value] of this.#placed.iterator(after ? { gt: after.bytes } : {})) {
      signal?.throwIfAborted()
      yield { cid: cidOfBytes(key), isPublic: placementOf(value).isPublic }
    }
  }

  /**
   * Returns the saved count of pinned or placed files, excluding segments. A file that is both
   * counts once.
   */
  async files(): Promise<number> {
    return Number((await this.#flags.get(FILES)) ?? 0)
  }

  /**
   * Adds a write to `batch` that sets the count returned by {@link files}. Negative values are
   * stored as 0.
   */
  setFiles(batch: MetaBatch, files: number): void {
    batch.put(FILES, String(Math.max(0, files)), { sublevel: this.#flags })
  }

  /** Counts the pinned objects that {@link countPlaced} doesn't include. Scans all pins. */
  async countOnlyPinned(options: AbortOptions): Promise<number> {
    let count = 0
    for await (const pins of batches(this.allPins(options), COUNTED_TOGETHER)) {
      const placed = await this.placements(pins.map(({ cid }) => cid))
      count += placed.filter((placement) => !isFile(placement)).length
    }
    return count
  }

  /**
   * Counts the files that are placed on this node at the time of the call, excluding segments.
   * Scans all placements.
   */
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

  /** Returns the placement of each CID, or undefined for a CID that is not placed on this node. */
  async placements(cids: readonly CID[]): Promise<(Placement | undefined)[]> {
    const rows = await this.#placed.getMany(cids.map(({ bytes }) => bytes))
    return rows.map((row) => row && placementOf(row))
  }

  /** Checks whether an object is placed on this node and is not kept for any other reason. */
  async isOnlyPlaced(cid: CID): Promise<boolean> {
    const [isPlaced] = await this.arePlaced([cid])
    if (!isPlaced || (await this.#pins.has(formatCid(cid)))) return false
    const notes = await Promise.all([this.former.notesOf([cid]), this.kept.notesOf([cid])])
    return !notes.flat().some(isThere)
  }

  /** Checks whether the cluster has placed each CID on this node. */
  arePlaced(cids: readonly CID[]): Promise<boolean[]> {
    return this.#placed.hasMany(cids.map(({ bytes }) => bytes))
  }

  /** Checks whether each CID is a fetched copy that is shared with peers outside the cluster. */
  areShared(cids: readonly CID[]): Promise<boolean[]> {
    return this.#shared.hasMany(cids.map(({ bytes }) => bytes))
  }

  /** Yields the CIDs of the shared copies in batches. */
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
   * Lists every root that must be complete on this node. An object that is kept for several reasons
   * is listed once for each.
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

  /** Returns the entries that {@link keptRoots} would list for the given CIDs. */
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
   * Checks whether each digest is a kept root. Expired pins still count, because removing them is a
   * separate change.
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

  /**
   * Checks whether each digest is a public root: a pin that has not been ended, a public placement or
   * a shared copy.
   */
  async arePublic(digests: readonly Digest[]): Promise<boolean[]> {
    const cids = bothKinds(digests)
    const [pins, placed, shared] = await Promise.all([
      this.#pins.getMany(cids.map(formatCid)),
      this.placements(cids),
      this.#shared.getMany(cids.map(({ bytes }) => bytes)),
    ])
    const isPublic = (at: number) =>
      isServed(pins[at]) || placed[at]?.isPublic === true || isThere(shared[at])
    return eitherKind(digests, isPublic)
  }

  /**
   * Lists every root that keeps chunks, including expired pins, for a recount. Each root is listed
   * from both mirrored copies, because a corrupt table may hide it in one of them.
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

  /** Lists every public root, for a recount. */
  async *allPublic(): AsyncGenerator<RootDigest> {
    for await (const { cid, expiresAt } of this.allPins())
      if (expiresAt !== ENDED_AT) yield rootDigest(cid)
    for await (const { cid, isPublic } of this.placed()) if (isPublic) yield rootDigest(cid)
    for await (const cids of this.shared()) yield* cids.map(rootDigest)
  }
}

/** Checks whether a placement exists and is for a file, as opposed to a segment. */
export function isFile(placement: Placement | undefined): boolean {
  return placement?.isSegment === false
}

/** Splits a CID into the digest and kind that the reference counts use. */
export function rootDigest(cid: CID): RootDigest {
  return { digest: digestOf(cid), kind: kindOf(cid) }
}

/**
 * Returns the manifest CID and the chunk CID for each digest. The tables are keyed by CID, and a
 * digest doesn't indicate its kind, so both must be looked up.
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

/** A corrupt row counts as served, because throwing would stop the counting of all others. */
function isServed(text: string | undefined): boolean {
  try {
    return text !== undefined && rowOf('', text).expiresAt !== ENDED_AT
  } catch {
    return true
  }
}

function isThere(row: unknown): boolean {
  return row !== undefined
}

/**
 * Parses the stored JSON row of a pin.
 *
 * @throws DATA_LOSS if the row is corrupt
 */
export function rowOf(key: string, text: string): PinRow {
  try {
    const row = JSON.parse(text) as Partial<PinRow>
    const { name = '', createdAt = 0, expiresAt, isIntended, claims, askedAt } = row
    return {
      name,
      createdAt,
      ...(expiresAt !== undefined && { expiresAt }),
      ...(isIntended && { isIntended }),
      ...(claims && { claims }),
      ...(askedAt !== undefined && { askedAt }),
    }
  } catch (error) {
    throw new DpsError('DATA_LOSS', `the pin for ${key} is damaged`, { cause: error })
  }
}

/** Returns a pin's keys in the `pin-times` index. A pin that never expires has none. */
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
