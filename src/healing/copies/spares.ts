/**
 * Tracks how complete each spare's copy of the drive is.
 *
 * Only the spare itself can know that it has both the metadata and the data, so it records its own
 * completeness. It takes a timestamp, performs a linearizable read, waits until it has confirmed
 * every extent that it was missing at that point, and then writes the timestamp to its node record.
 * Any member can report the timestamp from there, even while the spare is offline.
 */
import {
  type AbortOptions,
  type Clock,
  DAY_MS,
  dutyCyclePauseMs,
  humanBytes,
  PacedWorker,
  type Part,
  plural,
  shellWord,
  WorkerPart,
} from '../../base/index.js'
import {
  type ExtentGroup,
  type ExtentNumber,
  extentKey,
  extentOf,
  filesMissingFrom,
  groupHolder,
  type KeyText,
  type Metadata,
  machineOf,
  type NodeRecord,
  PREFIX,
} from '../../metadata/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import type { CopyMember } from './members.js'
import type { ExtentOverview } from './overview.js'
import { bytesMissingOn, isCompleteOn, isFetching } from './spare-plan.js'

/**
 * Status of a spare's copy of the drive. The fields are described in `protos/dps/api/v1/api.proto`.
 */
export interface Spare {
  peerId: string
  name: string
  completeAtMs: number
  missingFiles?: number
  coldBytes?: number
  message: string
}

export interface SparesComponents extends WorkerComponents {
  metadata: Pick<Metadata, 'read' | 'execute' | 'onApplied'>
  overview: Pick<ExtentOverview, 'index'>
  records(): readonly NodeRecord[]
  members(): ReadonlyMap<string, CopyMember>
  /**
   * Subscribes to the loss of a disk or volume on this node. Returns a function that unsubscribes.
   */
  onLoss(listener: () => void): () => void
  /** Returns the total size of the files that are only in vaults, which no spare stores. */
  coldBytes(): number
  /** Returns false while this node has no leader, in which case its state may be stale. */
  hasQuorum(): boolean
  clock: Clock
}

/**
 * Prefixes of the state keys whose changes make a spare refresh its completeness timestamp. The
 * timestamp itself is not stored under any of them.
 */
const CONTENT_PREFIXES = [PREFIX.entries, PREFIX.extents, PREFIX.users, PREFIX.tokens]
const CHECK_MS = 1_000
/** Minimum interval between two updates of the completeness timestamp. */
const NOTE_MS = 3_000
/**
 * Maximum number of missing extents that a spare tracks. A spare that is missing more extents
 * catches up before it takes a completeness timestamp.
 */
const AWAITED_MAX = 1024
/**
 * How long an online spare may be incomplete before its status shows the missing data instead of
 * the time it was last complete.
 */
const BEHIND_MS = 60_000
/** Maximum fraction of time spent on counting missing files, which requires reading all entries. */
const COUNT_SHARE = 0.05

/**
 * Service that reports the status of all spares. If this node is a spare, it also records when its
 * own copy is complete.
 */
export class Spares extends WorkerPart implements Part {
  readonly serviceId = 'spares'
  readonly #components: SparesComponents
  readonly #peerId: string
  protected readonly worker: PacedWorker
  #hasChanged = true
  #hasLoss = false
  #nextNoteMs = 0
  /**
   * The pending completeness timestamp, which is recorded once this node has all the listed
   * extents.
   */
  #awaited: { atMs: number; extents: ExtentNumber[] } | undefined
  /**
   * Cached number of missing files per spare, with the number of bytes that were missing at the
   * time of the count.
   */
  readonly #counts = new Map<string, { files: number; missingBytes: number }>()
  #counting: Promise<void> | undefined
  #nextCountMs = 0

  constructor(components: SparesComponents, { peerId }: { peerId: string }) {
    super()
    this.#components = components
    this.#peerId = peerId
    const { metadata, log } = components
    const renew = () => {
      this.#hasChanged = true
      this.worker.wakeWithin(CHECK_MS)
    }
    this.worker = new PacedWorker(components, (signal) => this.#step({ signal }), {
      name: 'spare-copy',
      retryMinMs: CHECK_MS,
      retryMaxMs: BEHIND_MS,
      follow: () => [
        metadata.onApplied(() => this.#isSpare() && renew(), CONTENT_PREFIXES),
        metadata.onApplied((keys) => this.#isAwaited(keys) && this.worker.wake(), [PREFIX.extents]),
        metadata.onApplied(() => this.worker.wakeWithin(CHECK_MS), [PREFIX.nodes, PREFIX.meta]),
        components.onLoss(() => {
          this.#hasLoss = true
          renew()
        }),
      ],
      onError: (err) => log.debug({ err }, 'could not record that this spare is complete'),
    })
  }

  /**
   * Returns the status of each spare from in-memory state. The list is empty until the extent index
   * has been loaded.
   */
  list(): Spare[] {
    const { overview, clock, members, hasQuorum } = this.#components
    const groups = overview.index?.groups()
    if (groups === undefined) return []
    const nowMs = clock.now()
    const records = this.#spareRecords()
    const coldBytes = records.length === 0 ? 0 : this.#components.coldBytes()
    const cold = `${humanBytes(coldBytes)} of files that are only in cold storage`
    const statusOf = (record: NodeRecord): Spare => {
      const { peerId, completeAtMs: notedMs = 0, stateSinceMs } = record
      const name = record.name || peerId
      const missingBytes = bytesMissingOn(groups, peerId)
      const { answers, absence, freeBytes = 0 } = members().get(peerId) ?? {}
      const isCurrent = hasQuorum() && answers && missingBytes === 0 && notedMs >= stateSinceMs
      // Without a quorum, a spare can't catch up, and its last complete copy is what counts.
      const isBehind = hasQuorum() && answers && missingBytes > 0 && nowMs - notedMs > BEHIND_MS
      if (record.draining)
        return {
          peerId,
          name,
          completeAtMs: 0,
          message: `${name} is drained and no longer keeps a spare copy`,
        }
      if (notedMs > 0 && !isBehind && absence !== 'disk') {
        // Rounded down to the minute, so that dashboards don't receive an update every second.
        const completeAtMs = isCurrent ? Math.max(notedMs, nowMs - (nowMs % 60_000)) : notedMs
        const offline = hasQuorum() && !answers ? ', and is now offline' : ''
        const asOf = `as of ${timeText(completeAtMs, nowMs)}`
        const what =
          coldBytes === 0
            ? `a spare copy, complete ${asOf}`
            : `a partial spare copy ${asOf}, without ${cold}`
        const message = `${name} keeps ${what}${offline}`
        return { peerId, name, completeAtMs, message }
      }
      const spare = { peerId, name, completeAtMs: 0 }
      if (absence === 'disk') return { ...spare, message: `A disk on ${name} is not responding` }
      if (missingBytes === 0) {
        const what = coldBytes === 0 ? 'has a copy of every file' : `is missing ${cold}`
        return { ...spare, missingFiles: 0, message: `${name} ${what}` }
      }
      const missingFiles = this.#counts.get(peerId)?.files
      const size = humanBytes(missingBytes)
      const what = missingFiles ? `${plural(missingFiles, 'file')} (${size})` : size
      const isFull = freeBytes < missingBytes && !isFetching(groups, peerId)
      const why = !answers ? 'is offline' : isFull ? 'is full' : 'is still copying'
      const message = `${name} is missing ${what} and ${why}`
      return { ...spare, ...(missingFiles !== undefined && { missingFiles }), message }
    }
    return records.map((record) => ({ ...statusOf(record), ...(coldBytes > 0 && { coldBytes }) }))
  }

  /**
   * Recounts the files that each incomplete spare is missing, if a recount is due. Concurrent
   * callers share one count, and the promise never rejects.
   */
  count(): Promise<void> {
    const { clock, log } = this.#components
    const startMs = clock.monotonicMs()
    if (startMs < this.#nextCountMs) return Promise.resolve()
    this.#counting ??= this.#count()
      .catch((err) => log.debug({ err }, 'could not count the files that a spare is missing'))
      .finally(() => {
        const endMs = clock.monotonicMs()
        this.#nextCountMs = endMs + dutyCyclePauseMs(endMs - startMs, COUNT_SHARE)
        this.#counting = undefined
      })
    return this.#counting
  }

  async #count(): Promise<void> {
    const { metadata, overview } = this.#components
    for (const { peerId, completeAtMs } of this.list()) {
      const missingBytes = bytesMissingOn(overview.index?.groups() ?? [], peerId)
      if (completeAtMs > 0 || missingBytes === 0) this.#counts.delete(peerId)
      else if (this.#counts.get(peerId)?.missingBytes !== missingBytes) {
        const { count } = await filesMissingFrom(await metadata.read({ stale: true }), [peerId])
        this.#counts.set(peerId, { files: count, missingBytes })
      }
    }
  }

  /**
   * Returns a hint that suggests making spares full-time nodes, or an empty string if it does not
   * apply. It applies if the drive has at least three machines but would still stop when one of
   * them fails.
   */
  suggestion(): string {
    const members = this.#components.records().filter(({ state }) => state !== 'removed')
    const alwaysOn = new Set(members.filter(({ kind }) => kind !== 'part-time').map(machineOf))
    const spares = this.#spareRecords()
    if (alwaysOn.size >= 3 || alwaysOn.size + spares.length < 3) return ''
    const commands = spares.slice(0, 3 - alwaysOn.size).map(({ name, peerId }) => {
      const isUnique = name !== '' && members.filter((each) => each.name === name).length === 1
      return `: dps-node node set ${isUnique ? shellWord(name) : peerId} --full-time`
    })
    return `with three machines that are always on, the drive keeps running if any one of them fails${commands.join('; then')}`
  }

  #spareRecords(): NodeRecord[] {
    return this.#components
      .records()
      .filter(({ kind, state, leaving }) => kind === 'part-time' && state !== 'removed' && !leaving)
  }

  #isSpare(): boolean {
    return this.#spareRecords().some(({ peerId }) => peerId === this.#peerId)
  }

  /**
   * Checks whether the last of the awaited extents has changed, which may complete the copy. Waking
   * for each of them would cost a linearizable read per confirmation.
   */
  #isAwaited(keys: readonly KeyText[] | 'all'): boolean {
    const last = this.#awaited?.extents.at(-1)
    return last !== undefined && (keys === 'all' || keys.includes(extentKey(last)))
  }

  async #step(options: AbortOptions): Promise<number | undefined> {
    const { metadata, overview, clock } = this.#components
    const record = this.#components.records().find(({ peerId }) => peerId === this.#peerId)
    if (record === undefined || record.state === 'removed') return undefined
    const { peerId, incarnation, completeAtMs = 0, stateSinceMs } = record
    const note = (completeAtMs: number) =>
      metadata.execute({ type: 'noteSpareCopy', peerId, incarnation, completeAtMs }, options)
    // The timestamp is cleared, because this node's copies may be moved elsewhere.
    if (record.kind !== 'part-time' || record.draining) {
      if (completeAtMs > 0) await note(0)
      return undefined
    }
    if (this.#hasLoss) {
      this.#awaited = undefined
      if (completeAtMs > 0) await note(0)
      this.#hasLoss = false
      // The next update is delayed, because the state does not reflect the lost copies yet.
      this.#nextNoteMs = clock.monotonicMs() + BEHIND_MS
    }
    const isDue = this.#hasChanged || this.#awaited !== undefined || completeAtMs < stateSinceMs
    if (!isDue) return undefined
    if (clock.monotonicMs() < this.#nextNoteMs) return CHECK_MS
    const atMs = clock.now()
    const view = await metadata.read(options)
    const { index } = overview
    if (index === undefined) return CHECK_MS
    if (this.#awaited === undefined) {
      const isMissing = (group: ExtentGroup) => !isCompleteOn(group, peerId)
      const extents = index.extentsIn(new Set(index.groups().filter(isMissing)), AWAITED_MAX + 1)
      if (extents.length > AWAITED_MAX) return NOTE_MS
      this.#hasChanged = false
      this.#awaited = { atMs, extents }
    }
    const awaited = this.#awaited
    const records = awaited.extents.map((extent) => extentOf(view, extent))
    // If an extent no longer exists, its files may have moved to a newer one, so the check starts
    // over.
    if (records.includes(undefined)) {
      this.#awaited = undefined
      this.#hasChanged = true
      return 0
    }
    awaited.extents = awaited.extents.filter((_, at) => {
      const { holders, coding } = records[at]!
      return !isCompleteOn(
        { holders: holders.map(groupHolder), needed: coding?.needed ?? 0 },
        peerId,
      )
    })
    // The next confirmation wakes the worker.
    if (awaited.extents.length > 0) return undefined
    await note(awaited.atMs)
    this.#awaited = undefined
    this.#nextNoteMs = clock.monotonicMs() + NOTE_MS
    return NOTE_MS
  }
}

/**
 * Formats a time in this machine's time zone, as `14:02` for today or `2027-01-02 14:02` for any
 * other day.
 */
function timeText(timeMs: number, nowMs: number): string {
  const local = (ms: number) => new Date(ms - new Date(ms).getTimezoneOffset() * 60_000)
  const [time, now] = [local(timeMs), local(nowMs)]
  const isToday = Math.floor(+time / DAY_MS) === Math.floor(+now / DAY_MS)
  return time
    .toISOString()
    .slice(isToday ? 11 : 0, 16)
    .replace('T', ' ')
}
