import { DpsError } from '../../base/index.js'
import type { RaftStart } from '../core/settings.js'
import type { Entry, SnapshotMeta } from '../core/types.js'
import type { LogContents, LogRemains, LogStore } from '../log/log-store.js'
import type { StateMachine } from '../state-machine.js'

export interface StartComponents {
  log: Pick<LogStore, 'save' | 'remains'>
  machine: Pick<StateMachine, 'appliedIndex' | 'snapshot'>
}

/**
 * Thrown when the log and the state machine contradict each other. No crash can cause this, so one
 * of them has lost data.
 */
export class MismatchError extends DpsError {
  /** Whether it is the log or the state machine that is missing entries. */
  readonly behind: 'log' | 'state'

  constructor(behind: 'log' | 'state', what: string) {
    super('DATA_LOSS', `raft: ${what}`, {
      hint: 'remove this node from the cluster, then add it again',
    })
    this.behind = behind
  }
}

/**
 * Determines a replica's starting state from the contents of its disk. If the state machine's data
 * has to replace a corrupt log, that is first recorded in the log store.
 *
 * @param nonce unique to this start, and used to identify its healing requests
 * @throws MismatchError if the log and the state machine contradict each other
 */
export async function raftStart(
  { log, machine }: StartComponents,
  contents: LogContents,
  nonce: string,
): Promise<RaftStart> {
  const applied = machine.appliedIndex
  if (!contents.corrupt) return startOf(contents, applied)
  const state = await metaOf(machine)
  const start = corruptStartOf(contents, state, nonce)
  if (start.snapshot !== contents.snapshot) {
    const { generation } = contents
    const entries = entriesAfter(state, log.remains?.tail ?? [])
    await log.save({ entries, snapshot: { meta: state, generation }, sync: true })
    start.entries = entries
  }
  if (!isComplete(start, state, log.remains)) return start
  const { healing: _, ...complete } = start
  await log.save({ hardState: start.hardState, entries: [], healed: true, sync: true })
  return complete
}

/**
 * Returns the intact entries of a corrupt log that directly follow the applied state. A gap before
 * them doesn't matter, because those entries have been applied.
 */
function entriesAfter({ index, term }: SnapshotMeta, tail: readonly Entry[]): Entry[] {
  const at = index - (tail[0]?.index ?? 0)
  return tail[at]?.term === term ? tail.slice(at + 1) : []
}

/**
 * Checks whether a cluster's only member has provably lost nothing, because it still has the entry
 * at which its log was closed. A member of a larger cluster needs no such proof, because its leader
 * confirms that it has caught up.
 */
function isComplete(
  { snapshot, entries }: RaftStart,
  { configuration }: SnapshotMeta,
  remains: LogRemains | undefined,
): boolean {
  const isAlone = configuration.voters.length + configuration.learners.length === 1
  const { index, term } = entries.at(-1) ?? snapshot
  return isAlone && index === remains?.closedAt?.index && term === remains.closedAt.term
}

/** The parts of the log store's contents that determine the starting state. */
type Found = Pick<LogContents, 'hardState' | 'snapshot' | 'entries'>

/**
 * Computes the starting state from an intact log, without side effects.
 * @throws MismatchError if the log and the applied index contradict each other
 */
export function startOf({ hardState, snapshot, entries }: Found, applied: number): RaftStart {
  const last = lastOf(snapshot, entries)
  checkState(applied, snapshot)
  if (applied > last)
    throw new MismatchError(
      'log',
      `the log ends at entry ${last}, but entry ${applied} was already applied`,
    )
  if (hardState.commit > last) {
    throw new MismatchError(
      'log',
      `the log ends at entry ${last}, but entry ${hardState.commit} was already committed`,
    )
  }
  return { hardState, snapshot, entries, applied }
}

/**
 * Computes the starting state, in healing mode, from a corrupt log. Has no side effects.
 *
 * @param state describes what the state machine holds
 * @returns the starting state. Its snapshot is `state` if the log doesn't contain the applied
 *   entries
 */
export function corruptStartOf(
  { hardState, snapshot, entries }: Found,
  state: SnapshotMeta,
  nonce: string,
): RaftStart {
  const applied = state.index
  checkState(applied, snapshot)
  const healing = `heal/${nonce}`
  // Corruption may resurrect an older version of the log, from before its last entries were
  // replaced. The terms then differ from those of the applied entries.
  const term = entries[applied - (entries[0]?.index ?? 0)]?.term ?? snapshot.term
  if (applied > lastOf(snapshot, entries) || term !== state.term) {
    // Applied entries are committed, so the state can stand in for the lost entries.
    const commit = applied
    return { hardState: { ...hardState, commit }, snapshot: state, entries: [], applied, healing }
  }
  // The stored commit index may refer to lost entries. But applied entries are committed, and so is
  // every configuration change except the last, because each change waits for the previous one.
  const changes = entries.filter(({ kind }) => kind === 'config')
  const commit = Math.max(applied, changes.at(-2)?.index ?? 0)
  return { hardState: { ...hardState, commit }, snapshot, entries, applied, healing }
}

function lastOf(snapshot: SnapshotMeta, entries: readonly Entry[]): number {
  return Math.max(entries.at(-1)?.index ?? 0, snapshot.index)
}

function checkState(applied: number, { index }: SnapshotMeta): void {
  if (applied >= index) return
  throw new MismatchError(
    'state',
    `the state contains the entries up to ${applied}, but the log starts after entry ${index}`,
  )
}

async function metaOf(machine: Pick<StateMachine, 'snapshot'>): Promise<SnapshotMeta> {
  const snapshot = await machine.snapshot()
  await snapshot.close()
  return snapshot.meta
}
