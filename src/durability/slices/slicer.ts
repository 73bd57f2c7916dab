/**
 * Erasure codes the extents whose policy is an erasure code.
 *
 * An extent begins with whole copies. One of the nodes that have it calculates the slices, stores them, and
 * names their holders. The holders fetch their slices like any other file and confirm them. Then the whole
 * copies are released. After a crash, the next look starts from the current state. Equal files give the same
 * slices again.
 */
import {
  type AbortOptions,
  type Clock,
  PacedWorker,
  type Part,
  type Timers,
  toDpsError,
} from '../../base/index.js'
import { type ErasureCode, encodeSlices, sliceCount } from '../../content/index.js'
import {
  type AuthorityClient,
  codeWanted,
  EXTENT_BYTES,
  type ExtentGroup,
  type ExtentNumber,
  type ExtentRecord,
  extentOf,
  groupHolder,
  isPastPolicy,
  isSameFile,
  type PlacedSlice,
  type PolicyLookup,
  policiesOf,
  type View,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import { layoutOf, place } from '../../placement/index.js'
import type { ChunkStore, Lease, References } from '../../store/index.js'
import { type CopyMember, countedMembers } from '../copies/members.js'
import type { ExtentOverview } from '../copies/overview.js'
import { canBeSliced, composedFileIn, type ExtentFiles, readExtent } from './extent-files.js'

/**
 * Largest number of extents whose slices are being sent at the same time. The slices take space on this node
 * until all holders have theirs.
 */
const SENDING_MAX = 8
/** Extents per look, for each group of extents. */
const LOOKED_AT_MAX = 10_000
const LOOK_MS = 2_000
/** An extent that isn't full is left alone while it still changes, because more small files may join it. */
const QUIET_MS = 5_000
/**
 * A composed file is left alone for this long, because it may be changed again. While it has whole copies, a change costs
 * a few chunks. See docs/decisions/0071-files-in-use-stay-whole.md.
 */
const IN_USE_MS = 60_000
/** A composed file that only past versions have is looked at again after this time, because it may have been restored. */
const PAST_MS = 10 * 60_000
const LEASE_TTL_MS = 3600 * 1000

export interface SlicerComponents {
  authority: Pick<AuthorityClient, 'read' | 'execute'>
  overview: Pick<ExtentOverview, 'index'>
  members(): ReadonlyMap<string, CopyMember>
  store: Pick<ChunkStore, 'get' | 'put' | 'barrier'>
  references: Pick<References, 'openLease'>
  clock: Pick<Clock, 'monotonicMs'>
  timers: Pick<Timers, 'after'>
  log: Log
}

type ExtentLike = Pick<ExtentGroup, 'holders' | 'policies'>

export interface SlicerInit {
  peerId: string
}

interface Seen {
  version: number
  /** When this version was first seen. */
  sinceMs: number
  /** The extent is left alone until this time. */
  dueMs: number
  /** True if the files of the extent are too small or too few to save space. */
  isUnsuitable: boolean
}

/** An extent that this node erasure codes next. */
interface NextExtent {
  extent: ExtentNumber
  record: ExtentRecord
  code: ErasureCode
  seen: Seen
}

export class Slicer implements Part {
  readonly serviceId = 'slicer'
  readonly #components: SlicerComponents
  readonly #peerId: string
  readonly #log: Log
  readonly #worker: PacedWorker
  #seen = new Map<ExtentNumber, Seen>()
  /** The number of extents that a look passes over, because earlier looks found nothing to do with them. */
  #skipped = 0
  /** The leases that protect the slices on this disk until all holders have theirs. */
  readonly #leases = new Map<ExtentNumber, Lease>()

  constructor(components: SlicerComponents, { peerId }: SlicerInit) {
    this.#components = components
    this.#peerId = peerId
    this.#log = components.log.child({ component: 'durability', service_id: this.serviceId })
    this.#worker = new PacedWorker(components, (signal) => this.#look({ signal }), {
      name: 'erasure-coding',
      onError: (err) => this.#log.debug({ err }, 'could not erasure code; trying again'),
    })
  }

  async start(): Promise<void> {
    this.#worker.start()
  }

  async stop(): Promise<void> {
    await this.#worker.stop()
    for (const lease of this.#leases.values()) await lease.suspend()
  }

  async #look(options: AbortOptions): Promise<number> {
    const { index } = this.#components.overview
    if (index === undefined) return LOOK_MS
    const view = await this.#components.authority.read({ ...options, stale: true })
    for (const [extent, lease] of this.#leases) {
      if (wholeHolders(extentOf(view, extent)).length > 0) continue
      this.#leases.delete(extent)
      await lease.release()
    }
    const before = this.#seen
    this.#seen = new Map()
    const policyOf = policiesOf(view)
    const groups = new Set(index.groups().filter((group) => codeOf(group, policyOf) !== undefined))
    const limit = groups.size * LOOKED_AT_MAX
    const extents = index.extentsIn(groups, limit, this.#skipped)
    for (const extent of extents) {
      const record = extentOf(view, extent)
      if (record === undefined || !this.#isOwn(extent, record)) continue
      const code = codeOfRecord(record, policyOf)
      if (code === undefined) continue
      const seen = this.#see(extent, record, before)
      if (!seen.isUnsuitable && this.#isDue(seen) && this.#leases.size < SENDING_MAX) {
        await this.#trySlice(view, { extent, record, code, seen }, options)
      }
    }
    if (![...this.#seen.values()].some((seen) => this.#isDueSoon(seen))) {
      this.#skipped = extents.length === limit ? this.#skipped + limit : 0
    }
    return LOOK_MS
  }

  /**
   * Returns whether this node calculates the slices of the extent. The nodes that have whole copies take
   * turns, by the number of the extent.
   */
  #isOwn(extent: ExtentNumber, record: ExtentRecord): boolean {
    if (this.#leases.has(extent)) return false
    const members = this.#components.members()
    const able = wholeHolders(record).filter((peerId) => members.get(peerId)?.answers)
    return able[extent % able.length] === this.#peerId
  }

  #see(extent: ExtentNumber, record: ExtentRecord, before: Map<ExtentNumber, Seen>): Seen {
    const { version, sizeBytes } = record
    const last = before.get(extent)
    const sinceMs = this.#components.clock.monotonicMs()
    const dueMs = sinceMs + (sizeBytes < EXTENT_BYTES ? QUIET_MS : 0)
    const seen = last?.version === version ? last : { version, sinceMs, dueMs, isUnsuitable: false }
    this.#seen.set(extent, seen)
    return seen
  }

  #isDue({ dueMs }: Seen): boolean {
    return this.#components.clock.monotonicMs() >= dueMs
  }

  #isDueSoon({ dueMs, isUnsuitable }: Seen): boolean {
    return !isUnsuitable && dueMs <= this.#components.clock.monotonicMs() + IN_USE_MS
  }

  /** An extent that can't be read on this disk must not hold up the others. */
  async #trySlice(view: View, of: NextExtent, options: AbortOptions): Promise<void> {
    try {
      await this.#slice(view, of, options)
    } catch (err) {
      const { code } = toDpsError(err)
      // Some slices would have too many short chunks.
      if (code === 'INVALID_ARGUMENT') of.seen.isUnsuitable = true
      else if (code !== 'DATA_LOSS') throw err
      of.seen.dueMs = this.#components.clock.monotonicMs() + QUIET_MS
      this.#log.debug({ err, extent: of.extent }, 'could not read an extent; trying again later')
    }
  }

  async #slice(view: View, of: NextExtent, options: AbortOptions): Promise<void> {
    const { authority, references, store, clock } = this.#components
    const { extent, record, code, seen } = of
    const peerIds = this.#holdersFor(extent, code)
    if (peerIds === undefined) return
    const composed = await composedFileIn(view, extent, record, store, options)
    if (composed !== undefined) {
      const isPast = composed.policies.every(({ policy }) => isPastPolicy(policy))
      seen.dueMs = isPast ? clock.monotonicMs() + PAST_MS : seen.sinceMs + IN_USE_MS
      if (!this.#isDue(seen)) return
    }
    const files = await readExtent(view, extent, record, store, options)
    if (!canBeSliced(files, code)) {
      seen.isUnsuitable = true
      return
    }
    const lease = await references.openLease({ ttlMs: LEASE_TTL_MS, purpose: 'slices' })
    let isNeeded = false
    try {
      const slices = await this.#encode(files, { extent, code, lease }, options)
      const placed = slices.map((slice, i): PlacedSlice => ({ ...slice, peerId: peerIds[i]! }))
      const known = record.coding?.slices ?? []
      // After a restart, holders that have begun to fetch the same slices continue.
      isNeeded = known.length > 0 && known.every((each, i) => isSameFile(each, slices[i]!.fileId))
      if (!isNeeded) {
        const { version } = record
        const command = { type: 'sliceExtent' as const, extent, version, needed: code.data }
        isNeeded = (await authority.execute({ ...command, slices: placed }, options)).sliced
      }
      if (isNeeded) this.#log.debug({ extent, holders: peerIds }, 'erasure coded an extent')
    } finally {
      if (isNeeded) this.#leases.set(extent, lease)
      else await lease.release()
    }
  }

  async #encode(
    files: ExtentFiles,
    { extent, code, lease }: { extent: ExtentNumber; code: ErasureCode; lease: Lease },
    options: AbortOptions,
  ): Promise<Omit<PlacedSlice, 'peerId'>[]> {
    const { store } = this.#components
    const slices = await encodeSlices(
      {
        ...files,
        extent,
        code,
        load: (chunk) => files.load(chunk.digest, options),
        emit: async (block) => {
          await store.put([block], { ...options, lease })
        },
      },
      options,
    )
    await store.barrier(options)
    return slices.map(({ cid, sizeBytes }) => ({ fileId: cid.bytes, sizeBytes }))
  }

  /** Returns undefined while there are not enough nodes for one slice each. */
  #holdersFor(extent: ExtentNumber, code: ErasureCode): string[] | undefined {
    const shards = sliceCount(code)
    const members = countedMembers(this.#components.members())
    const open = [...members.values()].filter(({ takes }) => takes)
    if (open.length < shards) return undefined
    const disks = open.map(({ peerId, ...disk }) => ({ ...disk, id: peerId, node: peerId }))
    const layout = layoutOf(disks, { shards, needed: code.data })
    const peerIds = layout === undefined ? [] : place(layout, extent).map(({ node }) => node)
    return new Set(peerIds).size === shards ? peerIds : undefined
  }
}

/** The nodes that have all files of an extent. */
function wholeHolders(record: ExtentRecord | undefined): string[] {
  const whole = (record?.holders ?? []).filter(({ state, slice, missing }) => {
    return state !== 'pending' && slice === undefined && missing.length === 0
  })
  return whole.map(({ peerId }) => peerId)
}

/** Returns the erasure code for extents that still have whole copies. */
function codeOf(
  { policies, holders }: ExtentLike,
  policyOf: PolicyLookup,
): ErasureCode | undefined {
  return holders.every(({ hasSlice }) => hasSlice) ? undefined : codeWanted(policies, policyOf)
}

function codeOfRecord(
  { policies, holders }: ExtentRecord,
  policyOf: PolicyLookup,
): ErasureCode | undefined {
  const names = policies.map(({ policy }) => policy)
  return codeOf({ policies: names, holders: holders.map(groupHolder) }, policyOf)
}
