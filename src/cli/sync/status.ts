/**
 * The `sync ls`, `sync status` and `sync conflicts` commands. They read the status that the last
 * pass saved, so they work offline.
 */
import { existsSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { isAlive, toDpsError } from '../../base/index.js'
import { findRunningNode } from '../../client/index.js'
import type { PairFiles, SyncPair, SyncStatus } from '../../sync/index.js'
import type { CliCommand, CommandContext, Operand } from '../api/context.js'
import { EXIT_PARTIAL, tilde } from '../output/errors.js'
import { count, grouped, localTime, shown } from '../output/format.js'
import {
  choicesOf,
  countsText,
  localPathOf,
  pairTitle,
  pairWord,
  settingsJson,
  settingsText,
} from './format.js'
import { ADD_HINT, pairFilesOf, selectPairs } from './select.js'

/**
 * Maximum number of problems that `sync status` lists per pair without `--verbose`. The same limit
 * applies to conflict copies.
 */
const EXAMPLES = 10
/**
 * Timeout for the sync daemon's response. It must exceed the three seconds that the daemon itself
 * waits for a pair.
 */
const DAEMON_MS = 6_000
/**
 * Maximum age of a progress report. An older report is ignored, because its sync pass has finished
 * or hung.
 */
const PROGRESS_MS = 15_000
const FROZEN = 'dps-node is running but not responding; restart it'

interface PairView {
  pair: SyncPair
  status: SyncStatus
  state: SyncStatus['state'] | 'paused' | 'not running'
}

async function viewsOf(context: CommandContext, folder?: Operand): Promise<PairView[]> {
  const files = pairFilesOf(context)
  const pairs = selectPairs(context, folder)
  const isRunning =
    pairs.length > 0 && (await findRunningNode(context.settings.dataDir)) !== undefined
  const daemon = isRunning ? await probeDaemon(files) : 'none'
  return pairs.map((pair) => {
    let status = files.readStatus(pair.id)
    if (daemon === 'silent')
      status = { ...status, state: 'stopped', halt: undefined, message: FROZEN }
    else if (status.halt !== undefined && files.readAnswer(pair.id) !== undefined)
      status = { ...status, state: 'syncing', halt: undefined, message: '' }
    // Hide the last error, which may be stale because a paused pair doesn't retry.
    else if (pair.isPaused && status.halt === undefined) status = { ...status, message: '' }
    // Also require recent progress, because the process id may have been reused by another program.
    const isFresh = Math.abs(Date.now() - (status.progressAtMs ?? 0)) < PROGRESS_MS
    const isInPass = !pair.isPaused && (daemon === 'answers' || (isFresh && isAlive(status.pid)))
    // Unless a process is watching the folder, we can't tell whether it is still in sync.
    const isWatched = daemon !== 'none' || (isRunning && status.pid === 0)
    const isKnown = isWatched || isInPass || status.halt !== undefined
    const state = pair.isPaused ? 'paused' : isKnown ? status.state : 'not running'
    return { pair, state, status: isInPass ? status : { ...status, progress: undefined } }
  })
}

/**
 * Probes the sync daemon, which responds once it has checked each pair and updated its status.
 * Resolves to `answers` if it responds, `silent` if it times out, and `none` if no daemon is
 * running.
 */
export function probeDaemon(files: PairFiles): Promise<'answers' | 'silent' | 'none'> {
  const daemon = files.readDaemon()
  return new Promise((resolve) => {
    if (daemon === undefined) return resolve('none')
    const socket = connect({ host: '127.0.0.1', port: daemon.port, timeout: DAEMON_MS })
    const finish = (result: Parameters<typeof resolve>[0]) => {
      socket.destroy()
      resolve(result)
    }
    socket.on('data', (id) => finish(String(id) === daemon.id ? 'answers' : 'none'))
    socket.on('timeout', () => finish('silent'))
    socket.on('error', () => {}).on('close', () => finish('none'))
  })
}

/**
 * Prints one row per pair for the `status` command. An error is printed as a row rather than
 * thrown.
 */
export async function showPairRows(context: CommandContext): Promise<void> {
  const row = (text: string) => context.line(`${'Folder'.padEnd(11)}${text}`)
  try {
    for (const { pair, status, state } of await viewsOf(context)) {
      const needsUser =
        status.message !== '' || status.problemCount + status.conflictCount + status.diverged > 0
      const more = needsUser ? `; ${context.hint('see: dps-node sync status')}` : ''
      row(`${pairTitle(pair)}: ${state}, ${countsText(status)}${more}`)
    }
  } catch (error) {
    row(shown(toDpsError(error).message))
  }
}

/** Implements `sync ls`: lists the pairs with their direction, state and settings. */
export const syncList: CliCommand = async (context) => {
  const views = await viewsOf(context)
  if (context.json)
    for (const { pair, state } of views) context.value({ ...settingsJson(pair), state })
  else if (views.length === 0) context.note(`no folders are being synced; ${ADD_HINT}`)
  else {
    const rows = views.map(({ pair, state }) => {
      return [
        shown(tilde(pair.local)),
        shown(pair.remote),
        pair.direction,
        state,
        settingsText(pair),
      ]
    })
    context.table([['LOCAL', 'IN THE DRIVE', 'DIRECTION', 'STATE', 'SETTINGS'], ...rows], 4)
  }
}

/**
 * Implements `sync status`: prints the state of each pair. Exits with 1 if a pair is waiting for a
 * decision or has stopped, 3 if one has problems or conflict copies, and 0 otherwise.
 */
export const syncStatus: CliCommand = async (context, [folder]) => {
  const views = await viewsOf(context, folder)
  if (views.length === 0 && !context.json) context.note(`no folders are being synced; ${ADD_HINT}`)
  for (const [at, { pair, status, state }] of views.entries()) {
    if (context.json) {
      context.value(statusJson(pair, status, state))
      continue
    }
    if (at > 0) context.line('')
    context.line(context.bold(pairTitle(pair)))
    const { syncedAtMs } = status
    const last = syncedAtMs === 0 ? 'never synced' : `last synced ${localTime(syncedAtMs)}`
    context.line(`  ${state}: ${countsText(status)}${state === 'synced' ? '' : `; ${last}`}`)
    if (state === 'not running')
      context.line(`  ${context.hint('to sync continuously, start it with: dps-node')}`)
    for (const line of detailsOf(context, pair, status)) context.line(`  ${line}`)
  }
  const statuses = views.filter(({ pair }) => !pair.isPaused).map(({ status }) => status)
  if (statuses.some(({ state }) => state === 'asking' || state === 'stopped')) return 1
  return statuses.some((one) => one.problemCount + one.conflictCount > 0) ? EXIT_PARTIAL : 0
}

/** Implements `sync conflicts`: lists the conflict copies of one pair or all pairs. */
export const syncConflicts: CliCommand = async (context, [folder]) => {
  const views = await viewsOf(context, folder)
  for (const { pair, status } of views) {
    for (const path of status.conflicts) {
      const remote = `${pair.remote.replace(/\/$/, '')}/${path}`
      const local = join(pair.local, path)
      // An upload-only pair creates its conflict copies in the drive. Don't touch the folder of a
      // stopped pair, because it could hang.
      const isHere =
        pair.direction !== 'upload-only' || (status.state !== 'stopped' && existsSync(local))
      if (context.json) context.value({ local: isHere ? local : null, remote })
      else context.line(isHere ? localPathOf(pair, path) : `${shown(remote)} (in the drive)`)
    }
    const more = status.conflictCount - status.conflicts.length
    if (more > 0) context.noteAsIs(`and ${grouped(more)} more in ${tilde(pair.local)}`)
  }
  if (context.json) return
  const hasAny = views.some(({ status }) => status.conflictCount > 0)
  context.note(
    hasAny
      ? 'keep what you need from each conflict copy, then remove or rename it'
      : 'there are no conflict copies',
  )
}

/** Converts a pair's status to its `--json` form. */
export function statusJson(pair: SyncPair, status: SyncStatus, state: string) {
  const { files, pending, diverged, problemCount, problems, conflictCount, conflicts, syncedAtMs } =
    status
  return {
    local: pair.local,
    remote: pair.remote,
    state,
    message: status.message || null,
    halt: status.halt ?? null,
    progress: status.progress ?? null,
    files,
    pending,
    diverged,
    problemCount,
    problems,
    conflictCount,
    conflicts,
    lastSynced: syncedAtMs === 0 ? null : new Date(syncedAtMs).toISOString(),
  }
}

/**
 * Returns the lines that describe everything in a pair that needs the user's attention: errors,
 * halts, unsynced files and conflict copies.
 */
export function detailsOf(context: CommandContext, pair: SyncPair, status: SyncStatus): string[] {
  const { message, halt, diverged, problems, problemCount, conflicts, conflictCount } = status
  const some = (lines: string[], total: number) => {
    const named = context.verbose ? lines : lines.slice(0, EXAMPLES)
    const more = `and ${grouped(total - named.length)} more${context.verbose ? '' : '; use --verbose to list them'}`
    return total > named.length ? [...named, more] : named
  }
  return [
    ...(message === '' ? [] : [shown(message)]),
    ...(halt ? choicesOf(context, pair, halt) : []),
    ...(diverged > 0 ? [divergedText(context, pair, diverged)] : []),
    ...some(
      problems.map(({ path, reason }) => shown(`not synced: ${path}: ${reason}`)),
      problemCount,
    ),
    ...some(
      conflicts.map((path) => shown(`conflict copy: ${path}`)),
      conflictCount,
    ),
  ]
}

function divergedText(context: CommandContext, pair: SyncPair, files: number): string {
  const where = pair.direction === 'upload-only' ? 'in the drive' : 'locally'
  const how = `to restore ${files === 1 ? 'it' : 'them'}, run: dps-node sync rm ${pairWord(pair)}, then add the folder again`
  return `${count(files, 'file')} changed or removed ${where}, which one-way sync does not undo; ${context.hint(how)}`
}
