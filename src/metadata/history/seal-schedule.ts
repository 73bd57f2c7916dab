/** Runs on the leader: seals the metadata some time after it has changed, and releases old states. */
import { type Clock, confirmedNow, PacedWorker, type Timers } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { isLeading, type Metadata } from '../client/index.js'
import type { AppliedListener, Getter } from '../machine/index.js'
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

export interface SealScheduleComponents {
  metadata: Metadata
  clock: Clock
  timers: Timers
  log: Log
}

export interface SealScheduleInit {
  /** The longest time between a change and the block that contains it. 0: blocks are only made on demand. */
  intervalMs: number
}

/** After this many changes, the next block is made sooner. */
const CHANGES_MANY = 10_000
const RETRY_MS = 10_000
/** Interval at which the leader looks for unneeded states if `history.interval` is "never". */
const RELEASE_MS = 60_000
/** Interval at which the leader reports that the cluster is running, if the history is locked. */
const REPORT_MS = 10 * 60_000
/** Factor by which the next block is made sooner. */
const SOONER = 60
/**
 * Time in which the voters must sign a block. For the first block they read the whole state. The schedule
 * proposes no new seal before this time has passed, because it would replace the unsigned one.
 */
export const SIGNING_MS = 5 * 60_000
/** The time doubles for each further unsigned seal, so that a very large state gets a block too. This is the most. */
const SIGNING_MS_MAX = 32 * SIGNING_MS

export function sealSchedule(
  components: SealScheduleComponents,
  { intervalMs }: SealScheduleInit,
): PacedWorker {
  /** The index of the seal that the changes below follow. */
  let index: number | undefined
  let changes = 0
  /** When the first of these changes was applied. */
  let changedMs = 0
  /** When the seal was applied. */
  let sealedMs = 0
  let signingMs = SIGNING_MS
  /** When the running time was last reported. */
  let countedMs = 0
  /** Every member counts the changes, so that a new leader knows how old they are. */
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
    // A seal is the last of the entries with which it is applied, so it contains their changes.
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

  /** Every member follows the reports, so a new leader continues after the last one. */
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

/** After a start, it isn't known whether something has changed since the last seal. */
function unknownChanges(state: Getter): number {
  const { files, directories, symlinks } = namespaceTotals(state)
  return readSeal(state) === undefined && files + directories + symlinks === 0 ? 0 : 1
}
