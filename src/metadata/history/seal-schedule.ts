/**
 * The leader's schedule for sealing the metadata some time after it changes, and for releasing old
 * states.
 */
import { type Clock, confirmedNow, PacedWorker, type Timers } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { isLeading, type Metadata } from '../client/index.js'
import { namespaceTotals } from '../namespace/index.js'
import { isSealed } from '../replica/index.js'
import {
  agreedRoot,
  newSeal,
  RETENTION_KEY,
  readSeal,
  releasedBlocks,
  retainedBlocks,
  retentionOf,
  SEAL_KEY,
} from '../seals/index.js'
import type { AppliedListener, Getter } from '../state-machine/index.js'

export interface SealScheduleComponents {
  metadata: Metadata
  clock: Clock
  timers: Timers
  log: Log
}

export interface SealScheduleInit {
  /**
   * Maximum time between a change and the block that includes it. If 0, blocks are created only on
   * demand.
   */
  intervalMs: number
}

/** Number of changes after which the next block is created early. */
const CHANGES_MANY = 10_000
const RETRY_MS = 10_000
/**
 * Interval at which the leader checks for expired retained states if `history.interval` is "never".
 */
const RELEASE_MS = 60_000
/** Interval at which the leader records the cluster's running time while the history is locked. */
const REPORT_MS = 10 * 60_000
/** Factor by which the sealing interval is shortened after `CHANGES_MANY` changes. */
const SOONER = 60
/**
 * Timeout for the voters to sign a block. For the first block, they have to read the whole state.
 * The schedule proposes no new seal until this time has passed, because that would replace the
 * unsigned seal.
 */
export const SIGNING_MS = 5 * 60_000
/**
 * Upper limit for the signing timeout, which doubles after each unsigned seal so that even a very
 * large state eventually gets a block.
 */
const SIGNING_MS_MAX = 32 * SIGNING_MS

/**
 * Creates the worker that seals the metadata and releases expired states. It runs on every member,
 * but acts only on the leader.
 */
export function sealSchedule(
  components: SealScheduleComponents,
  { intervalMs }: SealScheduleInit,
): PacedWorker {
  /** Log index of the latest seal. `changes` counts the changes made since then. */
  let index: number | undefined
  let changes = 0
  /** When the first change since the latest seal was applied. */
  let changedMs = 0
  /** When the latest seal was applied. */
  let sealedMs = 0
  let signingMs = SIGNING_MS
  /** When the cluster's running time was last recorded. */
  let countedMs = 0
  /**
   * Counts the changes since the latest seal. This runs on every member, so that a new leader knows
   * how old the unsealed changes are.
   */
  const count: AppliedListener = (keys, state) => {
    const isSeal = keys === 'all' || keys.includes(SEAL_KEY)
    const newest = isSeal ? readSeal(state)?.block.index : index
    const added = keys === 'all' ? unknownChanges(state) : keys.filter(isSealed).length
    const nowMs = components.clock.monotonicMs()
    if (keys === 'all' || keys.includes(RETENTION_KEY)) countedMs = nowMs
    if (changes === 0 && added > 0) changedMs = nowMs
    changes += added
    if (newest === index) return
    index = newest
    sealedMs = nowMs
    // A seal is always the last entry in its batch, so it includes the batch's changes.
    if (keys !== 'all') changes = 0
  }
  return new PacedWorker(components, (signal) => step(signal), {
    name: 'seal-schedule',
    follow() {
      countedMs = components.clock.monotonicMs()
      return [components.metadata.onApplied(count)]
    },
    retryMinMs: RETRY_MS,
    onError: (err) =>
      components.log.debug({ component: 'history', err }, 'could not seal the metadata'),
  })

  /**
   * Records the time that the cluster has been running, if the history is locked. Every member
   * tracks these reports, so that a new leader continues from the last one.
   */
  async function countRunning(state: Getter, signal: AbortSignal): Promise<void> {
    const { metadata, clock } = components
    const ranMs = Math.floor(clock.monotonicMs() - countedMs)
    if (retentionOf(state).lockMs === 0 || ranMs < REPORT_MS) return
    await metadata.execute({ type: 'countRunning', ranMs }, { signal })
  }

  async function step(signal: AbortSignal): Promise<number> {
    const { metadata, clock } = components
    const soonMs = intervalMs === 0 ? RELEASE_MS : intervalMs / SOONER
    if (!isLeading(metadata)) return soonMs
    const state = await metadata.read({ stale: true })
    await countRunning(state, signal)
    const heights = releasedBlocks(retainedBlocks(state), confirmedNow(clock), retentionOf(state))
    if (heights.length > 0) await metadata.execute({ type: 'releaseBlocks', heights }, { signal })
    if (intervalMs === 0) return soonMs
    const seal = readSeal(state)
    const isUnfinished = seal !== undefined && agreedRoot(seal) === undefined
    if (!isUnfinished) signingMs = SIGNING_MS
    if (changes === 0 && !isUnfinished) return soonMs
    const waitMs = changes >= CHANGES_MANY ? soonMs : intervalMs
    const dueMs = isUnfinished ? sealedMs + signingMs : changedMs + waitMs
    if (clock.monotonicMs() < dueMs) return soonMs
    await metadata.execute(newSeal(), { signal })
    if (isUnfinished) signingMs = Math.min(SIGNING_MS_MAX, 2 * signingMs)
    return soonMs
  }
}

/**
 * Returns the number of unsealed changes to assume at startup, when it is unknown whether anything
 * has changed since the last seal.
 */
function unknownChanges(state: Getter): number {
  const { files, directories, symlinks } = namespaceTotals(state)
  return readSeal(state) === undefined && files + directories + symlinks === 0 ? 0 : 1
}
