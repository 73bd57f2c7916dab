/**
 * Saves in the state what must outlast the restart of a node and the closing of a laptop: the trouble and the version
 * of each device when they change, and its last contact once a day. So every member knows both, and idle disks still rest.
 */
import {
  type Clock,
  confirmedNow,
  DAY_MS,
  HOUR_MS,
  MINUTE_MS,
  PacedWorker,
  type Part,
  WorkerPart,
} from '../../base/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import type { Metadata } from '../client/index.js'
import { PREFIX } from '../machine/index.js'
import type { ClusterMembers } from '../members/index.js'
import {
  type AccessToken,
  computerWithId,
  type DeviceRecord,
  listTokens,
  nodeAsDevice,
  type PairStatus,
  readDevice,
} from '../users/index.js'

export interface DeviceNotesComponents extends WorkerComponents {
  metadata: Pick<Metadata, 'read' | 'execute' | 'onApplied'>
  members: Pick<ClusterMembers, 'records'>
  /** The cluster's time. */
  clock: Clock
}

/** A device, or a node that syncs folders itself. */
export interface WatchedDevice {
  id: string
  /** The id of the first device among those that have added this one, or its own. */
  firstId: string
  name: string
  /** Empty for the owner. */
  user: string
  /** The time that has certainly passed since its last contact. 0 for a node. */
  silentMs: number
  /** The pairs that need a person. */
  pairs: readonly PairStatus[]
  /** Of its dps-node. Undefined for other apps, and for nodes. */
  version?: string | undefined
}

/** A device may change its trouble this often at once, and then once in each period. */
const BURST = 20
const PERIOD_MS = 15 * MINUTE_MS
/** Changes of the state within this time share one reading. */
const GATHER_MS = 100
/** The most pairs in a record. */
const PAIRS_MAX = 64

interface Saved extends Omit<WatchedDevice, 'silentMs' | 'pairs'> {
  /** Undefined for a node. */
  token: AccessToken | undefined
  record: DeviceRecord | undefined
}

interface Unsaved {
  /** Monotonic time of the contact. */
  heardMs: number
  /** Undefined without a report that has news. */
  pairs: readonly PairStatus[] | undefined
  /** Empty without a report that has another version. */
  version: string
}

export class DeviceNotes extends WorkerPart implements Part {
  readonly serviceId = 'device-notes'
  readonly #components: DeviceNotesComponents
  protected readonly worker: PacedWorker
  #saved = new Map<string, Saved>()
  #hasChanged = true
  readonly #unsaved = new Map<string, Unsaved>()
  /** For each device, the monotonic time at which its whole burst is available again. */
  readonly #restedMs = new Map<string, number>()

  constructor(components: DeviceNotesComponents) {
    super()
    this.#components = components
    const { metadata, log } = components
    const onApplied = () => {
      this.#hasChanged = true
      this.worker.wakeWithin(GATHER_MS)
    }
    const subjects = [PREFIX.devices, PREFIX.tokens, PREFIX.users, PREFIX.nodes]
    this.worker = new PacedWorker(components, (signal) => this.#step({ signal }), {
      name: this.serviceId,
      retryMaxMs: MINUTE_MS,
      follow: () => [metadata.onApplied(onApplied, subjects)],
      onError: (err) => log.debug({ err }, 'could not save the state of a device; trying again'),
    })
  }

  /** Notes a contact, with all pairs and the version if it was a report. Cheap. */
  heard(id: string, pairs?: readonly PairStatus[], version = ''): void {
    const before = this.#unsaved.get(id)
    const heardMs = this.#components.clock.monotonicMs()
    const former = before?.pairs ?? this.recordOf(id)?.pairs ?? []
    this.#unsaved.set(id, {
      heardMs,
      pairs: pairs ? troubledOf(pairs, former) : before?.pairs,
      version: version || (before?.version ?? ''),
    })
    if (before === undefined || pairs) this.worker.wakeWithin(GATHER_MS)
  }

  recordOf(id: string): DeviceRecord | undefined {
    return this.#saved.get(id)?.record
  }

  /** As this node's replica has them. Reads no disk. */
  watched(): WatchedDevice[] {
    const { clock } = this.#components
    const nowMs = clock.now()
    return [...this.#saved.values()].flatMap(({ token, record, ...device }) => {
      if (token?.expiresAtMs && token.expiresAtMs <= nowMs) return []
      const contactAtMs = record?.contactAtMs ?? token?.createdAtMs ?? 0
      const silentMs = token ? confirmedNow(clock, contactAtMs) - contactAtMs : 0
      return { ...device, silentMs, pairs: record?.pairs ?? [], version: record?.programVersion }
    })
  }

  async #step(options: { signal: AbortSignal }): Promise<number | undefined> {
    const { metadata, clock } = this.#components
    if (this.#hasChanged) await this.#load(options)
    let nextMs = Number.POSITIVE_INFINITY
    for (const [id, unsaved] of [...this.#unsaved]) {
      const saved = this.#saved.get(id)
      // An old report must not replace one that another member saves later.
      if (kindsOf(unsaved.pairs ?? []) === kindsOf(saved?.record?.pairs ?? []))
        unsaved.pairs = undefined
      if (unsaved.version === saved?.record?.programVersion) unsaved.version = ''
      const waitMs = this.#waitMs(id, unsaved)
      if (saved !== undefined && waitMs > 0) {
        // Not for longer, because the date may change meanwhile.
        nextMs = Math.min(nextMs, waitMs, HOUR_MS)
        continue
      }
      if (saved !== undefined) {
        const nowMs = clock.monotonicMs()
        const pairs = unsaved.pairs ?? saved.record?.pairs ?? []
        const agoMs = Math.round(nowMs - unsaved.heardMs)
        // If this fails, the others come first the next time.
        const latest = this.#unsaved.get(id)!
        this.#unsaved.delete(id)
        this.#unsaved.set(id, latest)
        const noted = {
          id,
          agoMs,
          pairs,
          ...(unsaved.version && { programVersion: unsaved.version }),
        }
        await metadata.execute({ type: 'noteDevice', ...noted }, options)
        this.#restedMs.set(id, Math.max(nowMs, this.#restedMs.get(id) ?? 0) + PERIOD_MS)
        saved.record = readDevice(await metadata.read(options), id)
      }
      if (this.#unsaved.get(id) === unsaved) this.#unsaved.delete(id)
      else nextMs = GATHER_MS
    }
    return Number.isFinite(nextMs) ? nextMs : undefined
  }

  /** The time until the state should get this contact. */
  #waitMs(id: string, { pairs, version }: Unsaved): number {
    const { clock } = this.#components
    const { record, token } = this.#saved.get(id) ?? {}
    const restMs = (this.#restedMs.get(id) ?? 0) - BURST * PERIOD_MS - clock.monotonicMs()
    if (pairs || version) return restMs
    // Other alerts tell of a silent node.
    if (token === undefined) return Number.POSITIVE_INFINITY
    return Math.max(restMs, record ? DAY_MS - Math.abs(clock.now() - record.notedAtMs) : 0)
  }

  async #load(options: { signal: AbortSignal }): Promise<void> {
    const { metadata, members } = this.#components
    this.#hasChanged = false
    try {
      const view = await metadata.read({ ...options, stale: true })
      const tokens = new Map((await listTokens(view, options)).map((token) => [token.id, token]))
      const saved = new Map<string, Saved>()
      for (const id of [
        ...tokens.keys(),
        ...members.records.map(({ peerId }) => nodeAsDevice(peerId)),
      ]) {
        const computer = computerWithId(view, id)
        if (computer === undefined) continue
        const token = tokens.get(id)
        let firstId = id
        for (let at = token; at !== undefined; at = tokens.get(at.parent))
          if (at.device) firstId = at.id
        saved.set(id, { id, firstId, ...computer, token, record: readDevice(view, id) })
      }
      this.#saved = saved
      for (const id of this.#restedMs.keys()) if (!saved.has(id)) this.#restedMs.delete(id)
    } catch (error) {
      this.#hasChanged = true
      throw error
    }
  }
}

function isHalted({ state }: PairStatus): boolean {
  return state === 'asking' || state === 'stopped'
}

/** The pairs that need a person. A halt lasts while its pair is offline or only looks for changes. */
function troubledOf(pairs: readonly PairStatus[], former: readonly PairStatus[]): PairStatus[] {
  return pairs
    .map((pair) => {
      const isUnknown = pair.state === 'offline' || (pair.state === 'syncing' && pair.pending === 0)
      return (isUnknown && former.find((old) => old.path === pair.path && isHalted(old))) || pair
    })
    .filter(
      (pair) => isHalted(pair) || (pair.state !== 'paused' && pair.conflicts + pair.problems > 0),
    )
    .slice(0, PAIRS_MAX)
}

/** Leaves out the numbers and messages, which change too often to be saved. */
function kindsOf(pairs: readonly PairStatus[]): string {
  const kinds = pairs.map((pair) =>
    JSON.stringify([
      pair.path,
      isHalted(pair) && pair.state,
      pair.conflicts > 0,
      pair.problems > 0,
    ]),
  )
  return kinds.sort().join()
}
