/**
 * Reads the metadata of a node that is no longer running, without writing to its disk. It uses the
 * first of these sources that works:
 *
 * 1. the state and the log,
 * 2. the checkpoint and the log,
 * 3. the readable rows of the state, with the lost rows filled in from the newest sealed state in
 *    the history.
 *
 * LevelDB is only allowed to open databases whose files have all been verified.
 */
import { mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError, systemTimers, toDpsError } from '../../base/index.js'
import { copyReadable, linkedCopy } from '../../leveldb/index.js'
import { silentLog } from '../../observability/index.js'
import { type Configuration, type Entry, peerOf } from '../../raft/index.js'
import type { HistoryKeys } from '../../signed-history/index.js'
import { CHECKPOINT_DIRECTORY, restoreState } from '../replica/index.js'
import type { MetadataMachine, View } from '../state-machine/index.js'
import { type Membership, readMember } from './member-dir.js'
import { foldersIn, patchState } from './patched-state.js'
import { openWithEntries, readLog } from './recover.js'

const PARTS = { timers: systemTimers, log: silentLog }

export interface SavedMetadata {
  peerId: string
  clusterId: string
  membership: Membership
  /** True if the end of the log may be missing. */
  isLogCorrupt: boolean
  /** True if the log is gone together with the record of its votes, so that the node can't start. */
  isLogLost: boolean
  /**
   * Position of the last log entry. Among the members of a cluster, the one with the highest term
   * and index has the newest metadata.
   */
  last: { term: number; index: number }
  /**
   * Returns the state after applying all log entries, including uncommitted ones, as
   * `cluster recover` does.
   *
   * @param keys returns the keys of an encrypted history. It is called only if the history is
   *   needed
   * @throws DATA_LOSS if no file names can be recovered
   */
  open(keys: () => HistoryKeys): Promise<SavedState>
}

export interface SavedState {
  view: View & Pick<MetadataMachine, 'mark' | 'close'>
  /**
   * Human-readable descriptions of what may be missing from the view. Empty if the view is
   * complete.
   */
  losses: string[]
  /** True if the state has holes, so that no node can start on it. */
  isPatched?: true
}

type SavedLog = Awaited<ReturnType<typeof readLog>>

/**
 * Reads the membership and the log from the `raft/` directory of a stopped node, without modifying
 * it.
 *
 * @param path the node's `raft/` directory
 * @param scratch a new directory for working copies. The caller must remove it after use
 * @returns undefined if the node has no metadata
 * @throws DATA_LOSS if the membership file is unreadable
 */
export async function readSavedMetadata(
  path: string,
  scratch: string,
): Promise<SavedMetadata | undefined> {
  const generations = [0]
  await mkdir(scratch, { recursive: true })
  for (const entry of await readdir(path, { withFileTypes: true }).catch(() => [])) {
    const { name } = entry
    const [from, to] = [join(path, name), join(scratch, name)]
    const isState = /^state-\d+$/.test(name)
    if (isState) generations.push(Number(name.slice('state-'.length)))
    if (isState || name === 'log') await linkedCopy(from, to)
    else if (entry.isFile()) await copyReadable(from, to)
  }
  const membership = await readMember(scratch)
  if (membership === undefined) return undefined
  const { boot, clusterId, nodeId, started } = membership
  const log = await readLog(scratch, boot).catch((error) => {
    if (toDpsError(error).code !== 'DATA_LOSS') throw error
    return undefined
  })
  // A log that was deleted together with its `log.promises` looks like a new one.
  const isLost = log === undefined || (started && log.hardState.term === 0)
  const found = isLost ? lostLog(boot, Math.max(...generations)) : log
  const { term, index } = entriesOf(found).at(-1) ?? found.snapshot
  return {
    peerId: peerOf(nodeId),
    clusterId,
    membership,
    isLogCorrupt: found.corrupt && found.remains?.closedAt === undefined,
    isLogLost: isLost,
    last: { term, index },
    open: (keys) => openSaved({ path, scratch, boot, log: found, keys }),
  }
}

function lostLog(boot: Configuration, generation: number): SavedLog {
  return {
    hardState: { term: 0, vote: undefined, commit: 0 },
    snapshot: { index: 0, term: 0, configuration: boot },
    entries: [],
    generation,
    corrupt: true,
    remains: undefined,
  }
}

/** Returns all readable log entries. If the log is corrupt, there may be a gap between them. */
function entriesOf({ entries, remains }: SavedLog): Entry[] {
  const last = entries.at(-1)?.index ?? 0
  return [...entries, ...(remains?.tail.filter(({ index }) => index > last) ?? [])]
}

interface Saved {
  path: string
  scratch: string
  boot: Configuration
  log: SavedLog
  keys(): HistoryKeys
}

async function openSaved({ path, scratch, boot, log, keys }: Saved): Promise<SavedState> {
  const failures: string[] = []
  const attempt = <T>(work: () => Promise<T>) =>
    work().catch((error) => {
      if (toDpsError(error).code !== 'DATA_LOSS') throw error
      failures.push(error.message.replaceAll(scratch, path))
      return undefined
    })
  /**
   * Opens a state and applies the log to it. It rejects a state that is older than the start of the
   * log, such as the empty state that replaces a missing directory.
   */
  const withLog = async (state: string, generation: number) => {
    const source = { state, generation, boot, entries: entriesOf(log) }
    const view = await openWithEntries(source, PARTS)
    const isBehind = view.appliedIndex < Math.max(log.snapshot.index, log.corrupt ? 1 : 0)
    if (!isBehind) return { view, losses: lossesOfLog(log, view) }
    await view.close()
    throw new DpsError('DATA_LOSS', `the state in ${path} is missing, or older than its log`)
  }
  const fromCheckpoint = async () => {
    const [from, to] = [join(path, CHECKPOINT_DIRECTORY), join(scratch, 'restored')]
    return withLog(to, await restoreState({ from, to, boot, log }))
  }
  const fromRemains = async () => {
    const to = join(scratch, 'patched')
    const state = join(scratch, `state-${log.generation}`)
    const lost = await patchState({ raft: path, state, to, boot, keys })
    const whole = lost.ranges.length === 0 && (await attempt(() => withLog(to, 0)))
    if (whole) return whole
    // Don't apply the log, because commands would produce wrong results on a state with holes.
    const view = await openWithEntries({ state: to, generation: 0, boot, entries: [] }, PARTS)
    const folders = await foldersIn(view, lost.ranges)
    const losses = [
      'the list of files is damaged, so the latest changes may be missing',
      ...folders.map(
        (folder) => `files in ${folder} may be missing or outdated, and deleted files may reappear`,
      ),
    ]
    return { view, losses, isPatched: true as const }
  }
  const saved =
    (await attempt(() => withLog(scratch, log.generation))) ??
    (await attempt(fromCheckpoint)) ??
    (await attempt(fromRemains))
  if (saved !== undefined) return saved
  throw new DpsError('DATA_LOSS', failures.join('; '))
}

function lossesOfLog({ corrupt, remains }: SavedLog, { appliedIndex }: MetadataMachine): string[] {
  const isComplete = !corrupt || appliedIndex === remains?.closedAt?.index
  return isComplete
    ? []
    : ['the log of recent changes is damaged, so the latest changes may be missing']
}
