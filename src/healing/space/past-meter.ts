/**
 * Tells how much of this node's space only the past needs: versions, the trash, and parts of unfinished uploads.
 *
 * Because of deduplication, the exact answer needs the manifests of all past versions. So a large past is only read
 * again when an eighth as much has changed. Until then, the last result follows the cluster's counters.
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
import { ImaginedRemovals } from './imagined-removals.js'

export interface PastMeterComponents {
  references: Pick<References, 'simulateUnplace'>
  /** Stores the last measurement of a large past. */
  table: Pick<Table, 'get' | 'put'>
  /** The cluster's time. */
  clock: WallClock
}

const KINDS = ['past', 'history', 'uploads'] as const

/** Bytes for each kind. `history` has the versions that only sealed states need, and `past` all others. */
export type PastBytes = Record<(typeof KINDS)[number], number>

/** Numbers that are known without reading anything. */
interface Counters {
  /** The sizes in the whole cluster, without deduplication. */
  cluster: PastBytes
  entries: number
  /** Grows with each new past version. */
  nextNumber: number
  /** The chunks on this node that something refers to. */
  referencedBytes: number
}

interface Measurement extends Counters {
  here: PastBytes
}

const KEY = 'past-space'
/** Work is counted in steps: one for each entry, and one for so many bytes, the usual size of a chunk. */
const STEP_BYTES = 256 * 1024
/** A past of at most so many steps is read each time. */
const SMALL_STEPS = 256
const CHANGED_SHARE = 1 / 8

export class PastMeter {
  readonly #components: PastMeterComponents
  readonly #peerId: string
  #last: Measurement | undefined

  constructor(components: PastMeterComponents, { peerId }: { peerId: string }) {
    this.#components = components
    this.#peerId = peerId
  }

  /** Lets the next measurement read the past. */
  async forget(): Promise<void> {
    this.#last = undefined
    await this.#components.table.put(KEY, Buffer.from('null'))
  }

  /** @param options.onPast called for each content that no current file needs, if the past is read */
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
    // A full disk may refuse this.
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
    const removals = new ImaginedRemovals({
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

/** The folder with the parts of unfinished S3 uploads, if there is one. */
function multipartFolder(view: View) {
  try {
    return statEntry(view, { directoryId: ROOT_DIRECTORY, names: [UPLOADS_FOLDER] })
  } catch (error) {
    if (error instanceof DpsError && error.code === 'NOT_FOUND') return undefined
    throw error
  }
}
