/** Runs the handlers of the namespace on a plain map, in the same way as a replica. */

import { isDeepStrictEqual } from 'node:util'
import { expect } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { cidOf, sha256 } from '../../src/content/index.js'
import { COMMANDS, type Command, type ResultOf } from '../../src/metadata/commands/table.js'
import {
  NEXT_EXTENT,
  OPEN_EXTENTS,
  POLICIES,
  POLICY_USES,
  SEGMENTS,
} from '../../src/metadata/contents/codec.js'
import { isPinPolicy, isPublicPolicy } from '../../src/metadata/contents/index.js'
import { PAGE_SEGMENTS } from '../../src/metadata/contents/limits.js'
import { tierKey } from '../../src/metadata/contents/tiers.js'
import {
  type Change,
  CONTENTS,
  EXTENT_BYTES,
  EXTENTS,
  type ExtentRecord,
  type FileId,
  isSegmentPolicy,
  type KeyRange,
  mustConfirm,
  type PageRange,
  type PlacedHolder,
  type Row,
  type Segment,
  segmentPolicy,
  segmentsOf,
  storagePolicies,
  type View,
  type WrittenExtent,
} from '../../src/metadata/index.js'
import { LOG_INDEX, NOTES, NOTES_KEPT } from '../../src/metadata/namespace/change-notes.js'
import {
  CHANGED_FOLDER,
  DIRECTORIES,
  ENTRIES,
  FOLDER_NUMBERS,
  FOLDER_POLICIES,
  PAST_VERSIONS,
  POSITIONS,
  TOTALS,
  TRANSACTIONS,
  UNDO_WINDOW,
} from '../../src/metadata/namespace/codec.js'
import { ADDED_SEGMENTS_MAX } from '../../src/metadata/namespace/commands/written.js'
import { USAGE } from '../../src/metadata/namespace/usage.js'
import { isRefusal } from '../../src/metadata/state-machine/apply.js'
import type { DoubtedTime } from '../../src/metadata/state-machine/codec.js'
import type { AnyHandler, RecordCodec } from '../../src/metadata/state-machine/index.js'
import { bytesOfKey, keyAfter, keyOf, textOfKey } from '../../src/metadata/state-machine/keys.js'
import { StateTransaction } from '../../src/metadata/state-machine/state-transaction.js'
import { StateValue } from '../../src/metadata/state-machine/state-value.js'
import type { Place } from '../../src/wire/state/types.js'

const HANDLERS = new Map(
  (COMMANDS as readonly unknown[] as readonly AnyHandler[]).map((each) => [each.type, each]),
)

/** A row is decoded once, as in a replica. */
const values = new WeakMap<Row, StateValue>()

export class NamespaceState implements View {
  readonly rows = new Map<string, Row>()
  #sorted: string[] | undefined
  appliedIndex = 0
  /** The keys that the latest command wrote. */
  written: string[] = []
  /** The changes that the latest command reported. */
  changes: readonly Change[] = []
  timeMs = 1_700_000_000_000
  /** What the leader says about the time of the next commands. */
  doubt: DoubtedTime | undefined
  voters: readonly string[] = []

  get(key: string): StateValue | undefined {
    const row = this.rows.get(key)
    if (row === undefined) return undefined
    let value = values.get(row)
    if (value === undefined) {
      value = StateValue.ofBytes(row[1])
      values.set(row, value)
    }
    return value
  }

  async *range({ gte, lt, limit, reverse }: KeyRange): AsyncGenerator<readonly Row[]> {
    // Sorted once after each command, because a scan asks for many short pages.
    this.#sorted ??= [...this.rows.keys()].sort()
    const [from, to] = [this.#firstAt(textOfKey(gte)), this.#firstAt(textOfKey(lt))]
    const names = this.#sorted.slice(from, reverse ? to : Math.min(to, from + (limit ?? to)))
    if (reverse) names.reverse()
    const rows = names.slice(0, limit).map((name) => this.rows.get(name)!)
    // Short pages, so that the tests cover the transitions between pages.
    for (let at = 0; at < rows.length; at += 3) yield rows.slice(at, at + 3)
  }

  /** The position of the first sorted key that isn't before `key`. */
  #firstAt(key: string): number {
    let [low, high] = [0, this.#sorted!.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#sorted![middle]! < key) low = middle + 1
      else high = middle
    }
    return low
  }

  async page<T>(
    { gte, lt, limit }: PageRange,
    use: (rows: readonly Row[], next: Uint8Array | undefined) => T,
  ): Promise<T> {
    const size = Math.min(limit, 3)
    const rows = []
    for await (const page of this.range({ gte, lt, limit: size })) rows.push(...page)
    return use(rows, rows.length < size ? undefined : keyAfter(rows.at(-1)![0]))
  }

  /**
   * Encodes and decodes the command, as the log does, and applies it. A refused command changes
   * nothing.
   */
  run<C extends Command>(command: C): ResultOf<C['type']> {
    const handler = HANDLERS.get(command.type)!
    const commandVersion = handler.version ?? 1
    this.appliedIndex++
    this.timeMs++
    this.written = []
    const draft = new StateTransaction(this)
    const decoded = handler.decode(handler.encode(command))
    const { appliedIndex: index, timeMs } = this
    const context = { view: draft, index, term: 1, voters: this.voters, timeMs, commandVersion }
    const result = onlyRefused(() => handler.apply({ ...context, ...this.doubt }, decoded))
    this.changes = draft.changes
    this.#sorted = undefined
    for (const [key, { value, fresh }] of draft.writes) {
      if (fresh && this.rows.has(key)) throw new TypeError(`${key} was there before`)
      this.written.push(key)
      if (value === undefined) this.rows.delete(key)
      else this.rows.set(key, [bytesOfKey(key), checked(key, value)])
    }
    return handler.decodeResult(handler.encodeResult(result)) as ResultOf<C['type']>
  }

  /**
   * Applies a command by taking the rows that it has written in another state. Undefined rows were
   * deleted.
   */
  follow(rows: readonly (readonly [key: string, row: Row | undefined])[]): void {
    this.appliedIndex++
    this.written = rows.map(([key]) => key)
    for (const [key, row] of rows) {
      if (this.#sorted !== undefined && this.rows.has(key) !== (row !== undefined)) {
        if (row === undefined) this.#sorted.splice(this.#firstAt(key), 1)
        else this.#sorted.splice(this.#firstAt(key), 0, key)
      }
      if (row === undefined) this.rows.delete(key)
      else this.rows.set(key, row)
    }
  }

  /** Copies another state, as a snapshot does. */
  install({ rows, appliedIndex, timeMs }: NamespaceState): void {
    this.rows.clear()
    for (const [key, row] of rows) this.rows.set(key, row)
    Object.assign(this, { appliedIndex, timeMs })
    this.#sorted = undefined
  }

  /** The code of the error with which the command was refused, or OK. */
  refusal(command: Command): string {
    try {
      this.run(command)
    } catch (error) {
      if (error instanceof DpsError) return error.code
      throw error
    }
    return 'OK'
  }

  keys(prefix: string): string[] {
    return [...this.rows.keys()].filter((key) => key.startsWith(prefix)).sort()
  }
}

const CODECS: Record<string, RecordCodec<unknown>> = {
  d: DIRECTORIES as RecordCodec<unknown>,
  e: ENTRIES as RecordCodec<unknown>,
  c: CONTENTS as RecordCodec<unknown>,
  u: TRANSACTIONS as RecordCodec<unknown>,
  v: PAST_VERSIONS as RecordCodec<unknown>,
  P: SEGMENTS as RecordCodec<unknown>,
  x: EXTENTS as RecordCodec<unknown>,
  o: OPEN_EXTENTS as RecordCodec<unknown>,
  l: POLICIES as RecordCodec<unknown>,
  q: POLICY_USES as RecordCodec<unknown>,
  'd/next': TOTALS as RecordCodec<unknown>,
  'x/next': NEXT_EXTENT as RecordCodec<unknown>,
  'm/undo': UNDO_WINDOW as RecordCodec<unknown>,
  'm/undo-folders': FOLDER_NUMBERS as RecordCodec<unknown>,
  'm/undo-moves': FOLDER_NUMBERS as RecordCodec<unknown>,
  'm/policies': FOLDER_POLICIES as RecordCodec<unknown>,
  k: CHANGED_FOLDER as RecordCodec<unknown>,
  B: USAGE as RecordCodec<unknown>,
  M: POSITIONS as RecordCodec<unknown>,
  N: NOTES as RecordCodec<unknown>,
  I: LOG_INDEX as RecordCodec<unknown>,
  'm/notes': NOTES_KEPT as RecordCodec<unknown>,
}

/**
 * The bytes of a value. Checks that decoding them gives the same record, because replicas may hold
 * either.
 */
function checked(key: string, value: StateValue): Uint8Array {
  const { bytes } = value
  const codec = CODECS[key] ?? CODECS[key[0]!]
  if (codec === undefined) return bytes
  const [decoded, record] = [codec.decode(bytes), value.record(codec)]
  // `expect` takes longer than most commands, so it only decides about the others.
  if (!isDeepStrictEqual(decoded, record)) expect(decoded).toEqual(record)
  if (!(bytes.byteLength <= value.bytesMax))
    expect(bytes.byteLength).toBeLessThanOrEqual(value.bytesMax)
  return bytes
}

/** Checks that contents, extents and the indexes of both are consistent with each other. */
export function checkLedger(state: NamespaceState): void {
  const extents = new Map<string, Omit<ExtentRecord, 'version' | 'holders'>>()
  const members = new Set<string>()
  const segmented: string[] = []
  const untidy: string[] = []
  const tiers: string[] = []
  /**
   * The references that files and transactions must have to segments, and those that the segments
   * count.
   */
  const [toSegments, counted]: [string[], string[]] = [[], []]
  for (const key of state.keys('u/')) {
    const { policy = '', segments = [] } = TRANSACTIONS.decode(state.rows.get(key)![1]).held ?? {}
    for (const each of segments)
      toSegments.push(`${segmentPolicy(policy, each)} ${keyOf(each.fileId)}`)
  }
  for (const key of state.keys('c/')) {
    const id = key.slice(2)
    const content = CONTENTS.decode(state.rows.get(key)![1])
    const tier = tierKey(bytesOfKey(id), content)
    if (tier !== undefined) tiers.push(tier)
    for (const { policy, references } of content.policies) {
      if (!isSegmentPolicy(policy)) continue
      expect(content.extent ?? content.vault, 'a segment has an extent or is cold').toBeDefined()
      counted.push(...Array(references).fill(`${policy} ${id}`))
    }
    if (content.vault !== undefined) {
      expect(content.extent, 'a cold content has no extent').toBeUndefined()
      expect(content.policies.some(({ policy }) => policy.startsWith('index:'))).toBe(false)
      continue
    }
    if (content.extent === undefined) {
      const mayBePublic = content.policies.some(
        ({ policy }) => isPinPolicy(policy) || isPublicPolicy(state, policy),
      )
      if (mayBePublic || segmentsOf(state, bytesOfKey(id))!.some((each) => each.usedPercent < 100))
        untidy.push(`Z/${id}`)
      for (const [at, segment] of segmentsOf(state, bytesOfKey(id))!.entries()) {
        if (at % PAGE_SEGMENTS === 0)
          segmented.push(`P/${id}${String.fromCharCode(at / PAGE_SEGMENTS)}`)
        for (const { policy } of content.policies) {
          toSegments.push(
            `${segmentPolicy(policy, { isIndex: at === 0 })} ${keyOf(segment.fileId)}`,
          )
        }
      }
      continue
    }
    const at = keyOf('x/', content.extent)
    members.add(`f/${at.slice(2)}/${id}`)
    // Slices are not counted.
    if (content.policies.some(({ policy }) => policy === 'slice')) continue
    const before = extents.get(at) ?? { contents: 0, sizeBytes: 0, policies: [] }
    const policies = new Map(before.policies.map((each) => [each.policy, each.references]))
    for (const policy of storagePolicies(content))
      policies.set(policy, 1 + (policies.get(policy) ?? 0))
    extents.set(at, {
      contents: before.contents + 1,
      sizeBytes: before.sizeBytes + content.sizeBytes,
      policies: [...policies].sort().map(([policy, references]) => ({ policy, references })),
    })
  }
  expect(state.keys('P/')).toEqual(segmented)
  expect(state.keys('R/')).toEqual(tiers.sort())
  expect(state.keys('Z/')).toEqual(untidy)
  expect(counted.sort()).toEqual(toSegments.sort())
  expect(state.keys('f/')).toEqual([...members].sort())
  const assigned: string[] = []
  const unconfirmed: string[] = []
  for (const key of state.keys('x/')) {
    if (key === 'x/next') continue
    const { version, holders, coding, ...record } = EXTENTS.decode(state.rows.get(key)![1])
    expect(record).toEqual(extents.get(key))
    if (coding === undefined) expect(holders.some((each) => each.state !== 'pending')).toBe(true)
    for (const { slice } of holders) expect(slice !== undefined).toBe(coding !== undefined)
    expect(version).toBeLessThanOrEqual(state.appliedIndex)
    const peerIds = new Set(holders.map(({ peerId }) => peerId))
    for (const peerId of peerIds) assigned.push(`a/${peerId}/${key.slice(2)}`)
    for (const peerId of peerIds)
      if (mustConfirm(holders, peerId)) unconfirmed.push(`z/${peerId}/${key.slice(2)}`)
    extents.delete(key)
  }
  expect([...extents.keys()]).toEqual([])
  expect(state.keys('a/')).toEqual(assigned.sort())
  expect(state.keys('z/')).toEqual(unconfirmed.sort())
}

export function place(path: string, directoryId = 0): Place {
  return { directoryId, names: path.split('/').filter((name) => name !== '') }
}

export function fileId(text: string): FileId {
  return cidOf('manifest', sha256(new TextEncoder().encode(text))).bytes
}

export const ATTRIBUTES = { mode: 0o644, uid: 1, gid: 2, mtimeNs: 3n }

/** Puts a file with this text. Missing folders are created. */
export function putText(
  state: NamespaceState,
  path: string,
  text: string,
  by: string | undefined = '12D3KooWnode',
): void {
  const { transactionId } = state.run({ type: 'openTransaction', holder: 'me', ttlMs: 1000 })
  const content = {
    kind: 'file' as const,
    fileId: fileId(text),
    sizeBytes: text.length,
    policy: 'default',
  }
  const items = [{ place: place(path), content, attributes: ATTRIBUTES, parents: true }]
  const result = state.run({ type: 'put', transactionId, items, closes: true, ...(by && { by }) })
  expect(result.items[0]).not.toHaveProperty('code')
}

/** Whole copies that these nodes have confirmed. */
export function copiesAt(peerIds: Iterable<string>): { holders: PlacedHolder[] } {
  return { holders: [...peerIds].map((peerId) => ({ peerId, state: 'confirmed' })) }
}

/**
 * Slices that these nodes have confirmed. Their file_ids are those of the texts `${name} 0` and so
 * on.
 */
export function slicesAt(
  peerIds: Iterable<string>,
  needed: number,
  { name = 'slice', sizeBytes = 3 } = {},
): WrittenExtent {
  const { holders } = copiesAt(peerIds)
  const slices = holders.map((_, i) => ({ fileId: fileId(`${name} ${i}`), sizeBytes }))
  return { holders, coding: { needed, slices } }
}

/** Adds the segments of a large file as a write does: a small index, and one for each 64 MiB. */
export function addSegmentsOf(
  state: Pick<NamespaceState, 'run'>,
  file: { name: string; sizeBytes: number; policy: string },
  { transactionId, written }: { transactionId: number; written: WrittenExtent },
): Segment[] {
  const sizes = [1]
  for (let left = file.sizeBytes; left > 0; left -= EXTENT_BYTES)
    sizes.push(Math.min(left, EXTENT_BYTES))
  const added = sizes.map((sizeBytes, at) => {
    return { fileId: fileId(`${file.name} segment ${at}`), sizeBytes, isIndex: at === 0, written }
  })
  for (let at = 0; at < added.length; at += ADDED_SEGMENTS_MAX) {
    const segments = added.slice(at, at + ADDED_SEGMENTS_MAX)
    state.run({ type: 'addSegments', transactionId, policy: file.policy, copies: 3, segments })
  }
  return added.map(({ fileId, sizeBytes }) => ({ fileId, sizeBytes, usedPercent: 100 }))
}

/**
 * An error that would stop all replicas must not look like an answer. Only damaged rows may cause
 * one.
 */
function onlyRefused<T>(apply: () => T): T {
  try {
    return apply()
  } catch (cause) {
    if (isRefusal(cause) || !(cause instanceof DpsError) || cause.code === 'DATA_LOSS') throw cause
    throw new TypeError(`the command would stop every replica: ${cause.message}`, { cause })
  }
}
