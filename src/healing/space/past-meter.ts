/**
 * Measures how much of this node's space is used only by earlier versions, the trash, and the parts
 * of unfinished uploads.
 *
 * Because of deduplication, an exact result requires reading the manifests of all earlier versions.
 * A large history is therefore measured again only after an eighth of it has changed. Until then,
 * the last result is extrapolated from the cluster's counters.
 */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  DpsError,
  type Table,
  UPLOADS_FOLDER,
  type WallClock,
} from '../../base/index.js'
import {
  isOnlyForHistory,
  namespaceTotals,
  pastVersions,
  ROOT_DIRECTORY,
  statEntry,
  usageOf,
  type View,
} from '../../metadata/index.js'
import type { References } from '../../store/index.js'
import { SimulatedRemovals } from './simulated-removals.js'

export interface PastMeterComponents {
  references: Pick<References, 'simulateUnplace'>
  /** Persists the last measurement if the history is large. */
  table: Pick<Table, 'get' | 'put'>
  /** Clock that returns the cluster time. */
  clock: WallClock
}

const KINDS = ['past', 'history', 'uploads'] as const

/**
 * Bytes used per category. `history` covers the earlier versions that only retained states need,
 * and `past` covers all other earlier versions.
 */
export type PastBytes = Record<(typeof KINDS)[number], number>

/** Counters that are available without a scan. */
interface Counters {
  /** Sizes across the whole cluster, before deduplication. */
  cluster: PastBytes
  entries: number
  /** Sequence number that increases whenever a file version is replaced or deleted. */
  nextNumber: number
  /** Total size of the referenced chunks on this node. */
  referencedBytes: number
}

interface Measurement extends Counters {
  here: PastBytes
}

const KEY = 'past-space'
/**
 * Number of bytes that count as one unit of work ("step") when estimating the cost of a
 * measurement. It is the usual size of a chunk. Each entry also counts as one step.
 */
const STEP_BYTES = 256 * 1024
/**
 * Maximum cost, in steps (see `STEP_BYTES`), at which the history is measured exactly every time.
 */
const SMALL_STEPS = 256
const CHANGED_SHARE = 1 / 8

/**
 * Measures, or estimates from an earlier measurement, the local space used by earlier versions and
 * unfinished uploads.
 */
export class VersionSpaceMeter {
  readonly #components: PastMeterComponents
  readonly #peerId: string
  #last: Measurement | undefined

  constructor(components: PastMeterComponents, { peerId }: { peerId: string }) {
    this.#components = components
    this.#peerId = peerId
  }

  /** Discards the saved measurement, so that the next one reads all earlier versions. */
  async forget(): Promise<void> {
    this.#last = undefined
    await this.#components.table.put(KEY, Buffer.from('null'))
  }

  /**
   * Returns the bytes used on this node in each category. The result is an estimate if the history
   * is large and has changed little.
   * @param options.onPast called for each object that no current file needs, but only during an
   *   exact measurement
   */
  async measure(
    view: View,
    referencedBytes: number,
    options: AbortOptions & { onPast(cid: CID): void },
  ): Promise<PastBytes> {
    const { table } = this.#components
    const now = countersOf(view, referencedBytes)
    const steps = now.entries + sumOf(now.cluster) / STEP_BYTES
    if (steps <= SMALL_STEPS) return this.#read(view, options)
    this.#last ??= JSON.parse(Buffer.from((await table.get(KEY)) ?? 'null').toString()) ?? undefined
    const last = this.#last
    if (last !== undefined && stepsBetween(last, now) < steps * CHANGED_SHARE) {
      const share = Math.min(1, sumOf(last.here) / Math.max(1, sumOf(last.cluster)))
      const change = (kind: keyof PastBytes) => share * (now.cluster[kind] - last.cluster[kind])
      return bytesOf((kind) => Math.max(0, last.here[kind] + Math.round(change(kind))))
    }
    this.#last = { ...now, here: await this.#read(view, options) }
    // This write may fail on a full disk.
    await table.put(KEY, Buffer.from(JSON.stringify(this.#last))).catch(() => {})
    return this.#last.here
  }

  async #read(
    view: View,
    { onPast, ...options }: AbortOptions & { onPast(cid: CID): void },
  ): Promise<PastBytes> {
    const { references, clock } = this.#components
    const unplace = references.simulateUnplace()
    const simulateUnplace = () => (cid: CID) => {
      onPast(cid)
      return unplace(cid)
    }
    const removals = new SimulatedRemovals({
      view,
      references: { simulateUnplace },
      peerId: this.#peerId,
    })
    const sums = bytesOf(() => 0)
    const parts = multipartFolder(view)
    if (parts !== undefined) sums.uploads = await removals.remove(parts, options)
    for await (const page of pastVersions(view, options)) {
      for (const version of page) {
        const isHistory = isOnlyForHistory(view, version, clock.now())
        const bytes = await removals.remove(version.entry, options)
        sums[isHistory ? 'history' : 'past'] += bytes
      }
    }
    return sums
  }
}

function countersOf(view: View, referencedBytes: number): Counters {
  const usage = usageOf(view, ROOT_DIRECTORY)
  return {
    cluster: bytesOf((kind) => usage[kind].bytes),
    entries: sumOf(bytesOf((kind) => usage[kind].entries)),
    nextNumber: namespaceTotals(view).nextNumber,
    referencedBytes,
  }
}

function stepsBetween(a: Counters, b: Counters): number {
  const distance = (name: Exclude<keyof Counters, 'cluster'>) => Math.abs(a[name] - b[name])
  const clusterBytes = sumOf(bytesOf((kind) => Math.abs(a.cluster[kind] - b.cluster[kind])))
  const bytes = Math.max(clusterBytes, distance('referencedBytes'))
  return Math.max(distance('entries'), distance('nextNumber')) + bytes / STEP_BYTES
}

function bytesOf(of: (kind: keyof PastBytes) => number): PastBytes {
  return { past: of('past'), history: of('history'), uploads: of('uploads') }
}

function sumOf(bytes: PastBytes): number {
  return KINDS.reduce((sum, kind) => sum + bytes[kind], 0)
}

/** Returns the folder that holds the parts of unfinished S3 uploads, if it exists. */
function multipartFolder(view: View) {
  try {
    return statEntry(view, { directoryId: ROOT_DIRECTORY, names: [UPLOADS_FOLDER] })
  } catch (error) {
    if (error instanceof DpsError && error.code === 'NOT_FOUND') return undefined
    throw error
  }
}
