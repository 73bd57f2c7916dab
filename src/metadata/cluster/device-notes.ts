/**
 * Persists the device details that must survive a node restart or a laptop going to sleep. A
 * device's sync problems and version are written to the replicated state when they change, and its
 * last contact once a day. This makes them available to every member while still letting idle disks
 * spin down.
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
import type { ClusterMembers } from '../members/index.js'
import { PREFIX } from '../state-machine/index.js'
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
  /** The clock that provides the cluster time. */
  clock: Clock
}

/** A device that is being monitored, or a node that syncs folders itself. */
export interface WatchedDevice {
  id: string
  /**
   * Id of the original device in the chain of devices that added one another. Equals `id` if this
   * device was not added by another device.
   */
  firstId: string
  name: string
  /** Name of the user that the device belongs to, or an empty string for the owner. */
  user: string
  /**
   * Lower bound on the time since the device's last contact, in milliseconds. Always 0 for a node.
   */
  silentMs: number
  /** The sync pairs that need the user's attention. */
  pairs: readonly PairStatus[]
  /** Version of dps-node on the device. Undefined for other apps and for nodes. */
  version?: string | undefined
}

/**
 * Maximum number of updates to a device's record in one burst. After that, one update is allowed
 * per `PERIOD_MS`.
 */
const BURST = 20
const PERIOD_MS = 15 * MINUTE_MS
/** Delay for batching state changes, so that changes in quick succession cause only one reload. */
const GATHER_MS = 100
/** Maximum number of sync pairs in a device record. */
const PAIRS_MAX = 64

interface Saved extends Omit<WatchedDevice, 'silentMs' | 'pairs'> {
  /** The device's access token, or undefined for a node. */
  token: AccessToken | undefined
  record: DeviceRecord | undefined
}

interface Unsaved {
  /** Monotonic time of the contact. */
  heardMs: number
  /** The sync pairs that need attention, or undefined if no change has been reported. */
  pairs: readonly PairStatus[] | undefined
  /** The reported dps-node version, or an empty string if it has not changed. */
  version: string
}

/**
 * Background task that writes device contacts and sync problems to the replicated state, with a
 * rate limit for each device.
 */
export class DeviceNotes extends WorkerPart implements Part {
  readonly serviceId = 'device-notes'
  readonly #components: DeviceNotesComponents
  protected readonly worker: PacedWorker
  #saved = new Map<string, Saved>()
  #hasChanged = true
  readonly #unsaved = new Map<string, Unsaved>()
  /**
   * Rate limiter state: for each device, the monotonic time at which its full burst is available
   * again.
   */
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
      onError: (err) => log.debug({ err }, 'could not save the status of a device; retrying'),
    })
  }

  /**
   * Queues a contact with a device to be saved. If the contact was a report, pass all of the
   * device's sync pairs and its version.
   */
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

  /** Returns the cached record of a device, or undefined if none has been saved. */
  recordOf(id: string): DeviceRecord | undefined {
    return this.#saved.get(id)?.record
  }

  /**
   * Lists the monitored devices as of the local replica, except those whose token has expired. It
   * does not read from disk.
   */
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
      // Drop a report that changes nothing, so that it can't overwrite a newer one that another
      // member saves later.
      if (kindsOf(unsaved.pairs ?? []) === kindsOf(saved?.record?.pairs ?? []))
        unsaved.pairs = undefined
      if (unsaved.version === saved?.record?.programVersion) unsaved.version = ''
      const waitMs = this.#waitMs(id, unsaved)
      if (saved !== undefined && waitMs > 0) {
        // Wait an hour at most, because the date may change in the meantime.
        nextMs = Math.min(nextMs, waitMs, HOUR_MS)
        continue
      }
      if (saved !== undefined) {
        const nowMs = clock.monotonicMs()
        const pairs = unsaved.pairs ?? saved.record?.pairs ?? []
        const agoMs = Math.round(nowMs - unsaved.heardMs)
        // Move this device to the end of the queue, so that the others go first if saving it fails.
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

  /** Returns how many milliseconds to wait before saving this contact to the replicated state. */
  #waitMs(id: string, { pairs, version }: Unsaved): number {
    const { clock } = this.#components
    const { record, token } = this.#saved.get(id) ?? {}
    const restMs = (this.#restedMs.get(id) ?? 0) - BURST * PERIOD_MS - clock.monotonicMs()
    if (pairs || version) return restMs
    // A node's contacts are not saved, because other alerts cover nodes that go offline.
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

/**
 * Returns the sync pairs that need the user's attention. A pair that was halted still counts as
 * halted while it is offline or only scanning for changes.
 */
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

/**
 * Returns a fingerprint of the kinds of problems that the pairs have. It omits counts and messages,
 * which change too often to be worth saving.
 */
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
