/**
 * An in-memory index that groups all extents by their holders. There are only a few distinct
 * combinations of holders, so it takes just microseconds to determine how much redundancy the files
 * have and which extents need another holder. The index uses 16 bytes per extent.
 */

import { type AbortOptions, crc32c } from '../../base/index.js'
import type { ExtentRecord, Holder, HolderState, LedgerPage } from '../../wire/state/types.js'
import { type Getter, type KeyText, textOfKey, type View } from '../state-machine/index.js'
import { endOfPage, type LedgerPosition, ledgerKeysSince } from './changes.js'
import { EXTENTS } from './codec.js'
import { areSamePolicies } from './extents.js'
import { ALL_EXTENTS, extentOfKey } from './keys.js'
import { PolicyTable } from './policies.js'
import type { ExtentNumber } from './types.js'

export interface GroupHolder {
  peerId: string
  state: HolderState
  /**
   * True if the holder has all files of the extent, or its slice if the extent is erasure coded.
   */
  isComplete: boolean
  /**
   * The slice number. Within an extent group, it is set only if a holder is leaving, because only
   * then can two holders have the same slice.
   */
  slice?: number
  /** True if this is an extra slice stored on a spare node. */
  isSpare?: true
}

interface GroupKey {
  /** Sorted by peer id. */
  readonly holders: readonly GroupHolder[]
  readonly policies: readonly string[]
  /** The number of slices needed to read an erasure-coded extent, or 0 for full copies. */
  readonly needed: number
  /** True for erasure-coded extents that should be rewritten. */
  readonly isStale?: boolean
  /** True for erasure-coded extents whose slices contain removed files that are worth reclaiming. */
  readonly hasDeadBytes?: boolean
  /**
   * The largest number of holders that are missing the same file. It is set only if several holders
   * are missing files.
   */
  readonly lackingMax?: number
}

/** A group of extents that have the same holders, holder states and policies. */
export interface ExtentGroup extends GroupKey {
  /** The number of extents in the group. */
  extents: number
  sizeBytes: number
  /** Total size of the removed files in the slices, without redundancy. Set with `hasDeadBytes`. */
  deadBytes?: number
}

const PAGE_EXTENTS = 1024
/** Fraction of a coded extent below which its removed files don't justify rewriting the rest. */
const DEAD_SHARE_MIN = 0.01

interface Page {
  /** The group number of each extent, or 0 if the extent doesn't exist. */
  groups: Uint32Array
  sizes: Float64Array
  /** The result of {@link deadBytesOf} for each extent. */
  dead: Uint32Array
  extents: number
}

/** The JSON header of a serialized index. */
interface SavedHead {
  position: LedgerPosition
  /** The groups, indexed by group number. */
  groups: (ExtentGroup | null)[]
  pages: [at: number, extents: number][]
}

const PAGE_BYTES = 16 * PAGE_EXTENTS

/**
 * Groups all extents by their holders and policies, so that redundancy can be assessed without
 * scanning the extent records.
 */
export class ExtentIndex {
  /** The groups, indexed by group number. Number 0 is never used. */
  readonly #groups: (ExtentGroup | undefined)[] = [undefined]
  /** Maps the string form of a group's key to its group number. */
  readonly #numbers = new Map<string, number>()
  readonly #unused: number[] = []
  readonly #pages = new Map<number, Page>()
  /**
   * Extents that have changed since `load` started. `load` skips them, because its scan may return
   * stale records.
   */
  #changed: Set<ExtentNumber> | undefined
  /**
   * The extent record that was indexed most recently. It is cached because consecutive small files
   * are added to the same extent.
   */
  #last: { extent: ExtentNumber; record: ExtentRecord | undefined } | undefined
  /** The storage policies as of this replica's state. */
  readonly policies = new PolicyTable()
  /** Total number of bytes that new holders have confirmed since `load`. */
  copiedBytes = 0

  /**
   * Builds the index by scanning all extents. The caller must call `update` for every change from
   * the moment the scan starts.
   */
  async load(view: View, options: AbortOptions = {}): Promise<void> {
    const changed = new Set<ExtentNumber>()
    this.#changed = changed
    await this.policies.load(view, options)
    for await (const rows of view.range(ALL_EXTENTS, options)) {
      for (const [key, value] of rows) {
        const extent = extentOfKey(textOfKey(key))
        if (extent !== undefined && !changed.has(extent)) this.#set(extent, EXTENTS.decode(value))
      }
    }
    this.#changed = undefined
  }

  /**
   * Size of the index in memory, in bytes. The output of {@link toBytes} is about the same size.
   */
  get sizeBytes(): number {
    return this.#pages.size * PAGE_BYTES
  }

  /**
   * Serializes the index for {@link fromBytes}. See docs/internals/formats.md#meta.
   *
   * @param followed a ledger page whose last change has already been applied to the index
   */
  toBytes(followed: LedgerPage): Uint8Array {
    const head: SavedHead = {
      position: endOfPage(followed),
      groups: this.#groups.map((group) => group ?? null),
      pages: [...this.#pages].map(([at, { extents }]) => [at, extents]),
    }
    const arrays = [...this.#pages.values()].flatMap(arraysOf)
    const text = Buffer.from(`${JSON.stringify(head)}\n`)
    const bytes = Buffer.concat([Buffer.alloc(4), text, ...arrays.map(bytesOf)])
    bytes.writeUInt32BE(crc32c(bytes.subarray(4)))
    return bytes
  }

  /**
   * Restores a serialized index and applies the changes made to the state since it was saved. The
   * caller must still load `policies`, and must call `update` for all later changes.
   *
   * @returns undefined if the data is corrupt, or if its position is not in the state's change log
   */
  static fromBytes(saved: Uint8Array, state: Getter): ExtentIndex | undefined {
    const bytes = Buffer.from(saved.buffer, saved.byteOffset, saved.byteLength)
    if (bytes.length < 4 || bytes.readUInt32BE() !== crc32c(bytes.subarray(4))) return undefined
    let offset = bytes.indexOf('\n', 4) + 1
    const head = JSON.parse(bytes.toString('utf8', 4, offset)) as SavedHead
    const keys = ledgerKeysSince(state, head.position)
    if (keys === undefined) return undefined
    const index = new ExtentIndex()
    for (const [number, group] of head.groups.entries()) {
      index.#groups[number] = group ?? undefined
      if (group !== null) index.#numbers.set(textOf(group), number)
      else if (number > 0) index.#unused.push(number)
    }
    for (const [at, extents] of head.pages) {
      const page = { ...newPage(), extents }
      for (const array of arraysOf(page)) offset += bytes.copy(bytesOf(array), 0, offset)
      index.#pages.set(at, page)
    }
    index.update(keys, state)
    return index
  }

  /**
   * Updates the index after commands have been applied.
   *
   * @param keys the keys that the commands wrote
   * @returns whether any extent changed
   */
  update(keys: readonly KeyText[], state: Getter): boolean {
    let isChanged = false
    for (const key of keys) {
      this.policies.update(key, state)
      const extent = extentOfKey(key)
      if (extent === undefined) continue
      this.#changed?.add(extent)
      this.#set(extent, state.get(key)?.record(EXTENTS))
      isChanged = true
    }
    return isChanged
  }

  /** Returns all non-empty extent groups. */
  groups(): ExtentGroup[] {
    return [...this.#numbers.values()].map((number) => this.#groups[number]!)
  }

  /**
   * Returns up to `limit` extents that belong to the given groups.
   *
   * @param skipped the number of matching extents to skip first
   */
  extentsIn(groups: ReadonlySet<ExtentGroup>, limit: number, skipped = 0): ExtentNumber[] {
    let toSkip = skipped
    const wanted = this.#groups.map((group) => group !== undefined && groups.has(group))
    const found: ExtentNumber[] = []
    for (const [at, page] of this.#pages) {
      for (let slot = 0; slot < PAGE_EXTENTS; slot++) {
        if (found.length >= limit) return found
        if (wanted[page.groups[slot]!] && toSkip-- <= 0) found.push(at * PAGE_EXTENTS + slot)
      }
    }
    return found
  }

  /** Returns the numbers of all extents that are larger than `sizeBytes`. */
  extentsLargerThan(sizeBytes: number): ExtentNumber[] {
    const found: ExtentNumber[] = []
    for (const [at, { sizes }] of this.#pages) {
      for (let slot = 0; slot < PAGE_EXTENTS; slot++) {
        if (sizes[slot]! > sizeBytes) found.push(at * PAGE_EXTENTS + slot)
      }
    }
    return found
  }

  #set(extent: ExtentNumber, record: ExtentRecord | undefined): void {
    const at = Math.floor(extent / PAGE_EXTENTS)
    const slot = extent % PAGE_EXTENTS
    const page = this.#pages.get(at) ?? newPage()
    const before = page.groups[slot]!
    const last = this.#last?.extent === extent ? this.#last.record : undefined
    this.#last = { extent, record }
    if (last !== undefined && record !== undefined && keepsGroup(last, record)) {
      this.#groups[before]!.sizeBytes += record.sizeBytes - last.sizeBytes
      page.sizes[slot] = record.sizeBytes
      return
    }
    if (before !== 0) {
      if (record !== undefined) this.copiedBytes += copiedBytes(this.#groups[before]!, record)
      this.#leave(before, page.sizes[slot]!, page.dead[slot]!)
      page.extents--
    }
    page.groups[slot] = record === undefined ? 0 : this.#join(record)
    page.sizes[slot] = record?.sizeBytes ?? 0
    page.dead[slot] = record === undefined ? 0 : deadBytesOf(record)
    if (record !== undefined) page.extents++
    if (page.extents === 0) this.#pages.delete(at)
    else this.#pages.set(at, page)
  }

  #join(record: ExtentRecord): number {
    const key = keyOf(record)
    const text = textOf(key)
    let number = this.#numbers.get(text)
    if (number === undefined) {
      number = this.#unused.pop() ?? this.#groups.length
      this.#groups[number] = { ...key, extents: 0, sizeBytes: 0 }
      this.#numbers.set(text, number)
    }
    const group = this.#groups[number]!
    group.extents++
    group.sizeBytes += record.sizeBytes
    if (key.hasDeadBytes) group.deadBytes = (group.deadBytes ?? 0) + deadBytesOf(record)
    return number
  }

  #leave(number: number, sizeBytes: number, deadBytes: number): void {
    const group = this.#groups[number]!
    group.extents--
    group.sizeBytes -= sizeBytes
    if (deadBytes > 0) group.deadBytes! -= deadBytes
    if (group.extents > 0) return
    this.#numbers.delete(textOf(group))
    this.#groups[number] = undefined
    this.#unused.push(number)
  }
}

/**
 * Cheaply checks whether an extent stays in the same group, without building the much more
 * expensive group key. It may return false even if the group is the same.
 */
function keepsGroup(before: ExtentRecord, after: ExtentRecord): boolean {
  const hasSameHolders = before.holders === after.holders && !before.coding && !after.coding
  return hasSameHolders && areSamePolicies(before.policies, after.policies)
}

/** Returns the size of the removed files in an extent's slices, or 0 if it is negligible. */
function deadBytesOf({ coding, sizeBytes }: ExtentRecord): number {
  const bytes = (coding?.sizeBytes ?? 0) - sizeBytes
  return coding && bytes >= DEAD_SHARE_MIN * coding.sizeBytes ? Math.min(bytes, 2 ** 32 - 1) : 0
}

function arraysOf({ groups, sizes, dead }: Page) {
  return [groups, sizes, dead]
}

function copiedBytes({ holders }: ExtentGroup, after: ExtentRecord): number {
  const pending = holders.filter(({ state }) => state === 'pending').map(({ peerId }) => peerId)
  const isConfirmed = ({ peerId, state }: Holder) =>
    state === 'confirmed' && pending.includes(peerId)
  return after.sizeBytes * after.holders.filter(isConfirmed).length
}

function bytesOf({ buffer }: Uint32Array | Float64Array): Uint8Array {
  return new Uint8Array(buffer)
}

function newPage(): Page {
  return {
    groups: new Uint32Array(PAGE_EXTENTS),
    sizes: new Float64Array(PAGE_EXTENTS),
    dead: new Uint32Array(PAGE_EXTENTS),
    extents: 0,
  }
}

function keyOf(record: ExtentRecord): GroupKey {
  const { holders, policies, coding } = record
  // If every key included slice numbers, each permutation of the same nodes would form its own
  // group.
  const hasNumbers = holders.some(({ state }) => state === 'leaving')
  const all = holders.map(groupHolder).map((each) => (hasNumbers ? each : withoutNumber(each)))
  return {
    needed: coding?.needed ?? 0,
    ...(coding?.isStale && { isStale: true }),
    ...(deadBytesOf(record) > 0 && { hasDeadBytes: true }),
    holders: all.sort((a, b) => (a.peerId < b.peerId ? -1 : 1)),
    policies: policies.map(({ policy }) => policy),
    ...mostHoldersMissing(holders),
  }
}

/**
 * Computes `lackingMax`, the largest number of holders that are missing the same file. The field is
 * omitted unless several holders are missing files. It is needed because, after writes through
 * different nodes, each holder may be missing a different file even though every file has enough
 * copies.
 */
export function mostHoldersMissing(holders: readonly Holder[]): Pick<GroupKey, 'lackingMax'> {
  const lacking = holders.filter(({ missing }) => missing.length > 0)
  if (lacking.length < 2) return {}
  const counts = new Map<string, number>()
  for (const key of lacking.flatMap(({ missing }) => missing.map(textOfKey)))
    counts.set(key, (counts.get(key) ?? 0) + 1)
  return { lackingMax: Math.max(...counts.values()) }
}

/**
 * Converts a holder to a `GroupHolder`, which records whether the holder is missing any files but
 * not which ones.
 */
export function groupHolder({ peerId, state, missing, slice, isSpare }: Holder): GroupHolder {
  const isComplete = missing.length === 0
  return {
    peerId,
    state,
    isComplete,
    ...(slice !== undefined && { slice }),
    ...(isSpare && { isSpare }),
  }
}

function withoutNumber({ slice: _, ...holder }: GroupHolder): GroupHolder {
  return holder
}

/**
 * Returns a unique string for a group key. Policy names may contain any character, so they come
 * last and are length-prefixed.
 */
function textOf({
  holders,
  policies,
  needed,
  isStale,
  hasDeadBytes,
  lackingMax,
}: GroupKey): string {
  const texts = holders.map(({ peerId, state, isComplete, slice, isSpare }) => {
    return `${peerId} ${state} ${isComplete} ${slice} ${isSpare}`
  })
  return [
    needed,
    isStale,
    hasDeadBytes,
    lackingMax,
    ...texts,
    ...policies.map((policy) => `${policy.length}:${policy}`),
  ].join()
}
