/**
 * The `sync log` and `sync trash` commands. They work whether or not the sync daemon is running.
 */
import { isAbsolute, join, parse, relative, resolve, sep } from 'node:path'
import { DpsError } from '../../base/index.js'
import type { SyncActivity, SyncPair, TrashedFile } from '../../sync/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { EXIT_PARTIAL, tilde, usageError } from '../output/errors.js'
import {
  columns,
  count,
  humanBytes,
  localMinute,
  localTime,
  shown,
  someOf,
} from '../output/format.js'
import { confirmLoss } from '../questions.js'
import { localPathOf, pairWord, stepVerb } from './format.js'
import { ADD_HINT, allPairs, isWithin, pairFilesOf, realPath, selectPairs } from './select.js'

const LINES = 50
const EXAMPLES = 5

/**
 * Implements `sync log`: prints the most recent sync activity of one pair or all pairs, oldest
 * first.
 */
export const syncLog: CliCommand = async (context, [folder], { limit = LINES, since = 0 }) => {
  const { ActivityLog } = await import('../../sync/index.js')
  const files = pairFilesOf(context)
  const pairs = selectPairs(context, folder)
  const all = pairs
    .flatMap((pair) => new ActivityLog(files, pair.id).read().map((entry) => ({ pair, entry })))
    .filter(({ entry }) => entry.atMs >= Number(since))
  // Sort only when merging several pairs. A single pair's entries are already in order, even if the
  // clock was wrong.
  if (pairs.length > 1) all.sort((a, b) => a.entry.atMs - b.entry.atMs)
  const last = all.slice(-Number(limit))
  if (context.json) {
    for (const { pair, entry } of last) {
      const { atMs, ...rest } = entry
      context.value({ time: new Date(atMs).toISOString(), local: pair.local, ...rest })
    }
    return
  }
  const rows = last.map(({ pair, entry }) => [localTime(entry.atMs), ...wordsOf(pair, entry)])
  for (const line of columns(rows)) context.line(shown(line))
  if (pairs.length === 0) context.note(`no folders are being synced; ${ADD_HINT}`)
  else if (all.length === 0) context.note('no sync activity to show')
  else if (all.length > last.length)
    context.note(
      `${count(all.length - last.length, 'earlier line')} omitted; use --limit to see more`,
    )
}

function wordsOf(pair: SyncPair, entry: SyncActivity): [what: string, details: string] {
  if (entry.event === 'state')
    return [entry.state, `${tilde(pair.local)}${entry.message && `: ${entry.message}`}`]
  const path = localPathOf(pair, entry.path)
  if (entry.event === 'problem') return ['not synced', `${path}: ${entry.reason}`]
  const to = entry.to === undefined ? '' : ` -> ${localPathOf(pair, entry.to)}`
  return [stepVerb(entry), `${path}${entry.isFolder ? '/' : ''}${to}`]
}

/** Implements `sync trash ls`: lists the files in the local trash of one pair or all pairs. */
export const syncTrashList: CliCommand = async (context, [folder]) => {
  const rows: string[][] = []
  const code = await forEachTrash(context, folder, async (pair, trash) => {
    for (const file of await trash.list(context)) {
      if (context.json) context.value(fileJson(pair, file))
      const when = Number.isNaN(file.atMs) ? '' : localMinute(file.atMs)
      const path = `${localPathOf(pair, file.path)}${file.isRescued ? ' (rescued)' : ''}`
      rows.push([shown(file.version), when, humanBytes(file.stat.sizeBytes), path])
    }
  })
  if (context.json) return code
  if (rows.length === 0 && code === 0) context.note('the local trash is empty')
  if (rows.length === 0) return code
  for (const line of columns([['VERSION', 'SINCE', 'SIZE', 'PATH'], ...rows], [2]))
    context.line(line)
  context.note('to restore a file, run: dps-node sync trash restore PATH')
  return code
}

/**
 * Implements `sync trash restore`: restores a file or folder from the local trash, using the newest
 * version of each file by default. Exits with 3 if some files of a folder could not be restored.
 */
export const syncTrashRestore: CliCommand = async (context, [given, version], options) => {
  const absolute = placeOf(context, String(given))
  const pair = allPairs(context).find(({ local }) => isWithin(absolute, local))
  const hint = 'list the trash with: dps-node sync trash ls'
  if (pair === undefined)
    throw new DpsError(
      'NOT_FOUND',
      `${tilde(absolute)} is not in a synced folder on this computer`,
      {
        hint: `use the local path rather than the path in the drive; ${hint}`,
      },
    )
  const inPair = (path: string) => relative(pair.local, path).replaceAll(sep, '/')
  const path = inPair(absolute)
  const to = options.to === undefined ? path : inPair(placeOf(context, String(options.to)))
  if (to.split('/')[0] === '..' || isAbsolute(to))
    throw usageError(`--to ${options.to} is not in ${tilde(pair.local)}`)
  const trash = await trashOf(context, pair)
  // The listing has the newest version of each file first.
  const wanted = new Map<string, TrashedFile>()
  for (const file of await trash.list(context)) {
    const isNamed = path === '' || `${file.path}/`.startsWith(`${path}/`)
    if (isNamed && (version ?? file.version) === file.version && !wanted.has(file.path))
      wanted.set(file.path, file)
  }
  if (wanted.size === 0) {
    const what = version === undefined ? '' : `version ${version} of `
    throw new DpsError('NOT_FOUND', `${what}${tilde(absolute)} is not in the local trash`, { hint })
  }
  let code = 0
  for (const file of wanted.values()) {
    context.signal.throwIfAborted()
    const target = [to, file.path.slice(path.length).replace(/^\//, '')].filter(Boolean).join('/')
    try {
      await trash.restore(file, target)
    } catch (error) {
      if (wanted.size === 1) throw error
      context.noteAsIs(`warning: not restored: ${(error as Error).message}`)
      code = EXIT_PARTIAL
      continue
    }
    if (!context.json) context.line(`restored ${localPathOf(pair, target)}`)
    else
      context.value({ event: 'restored', ...fileJson(pair, file), path: join(pair.local, target) })
  }
  return code
}

/**
 * Implements `sync trash empty`: permanently deletes the files in the local trash, except for
 * rescued files. Asks for confirmation if some of them may have no copy in the drive.
 */
export const syncTrashEmpty: CliCommand = async (context, [folder], { force }) => {
  const found: { pair: SyncPair; trash: Trash; files: TrashedFile[] }[] = []
  const doubtful: string[] = []
  let isUnchecked = false
  const code = await forEachTrash(context, folder, async (pair, trash) => {
    const all = await trash.list(context)
    const files = all.filter(({ isRescued }) => !isRescued)
    found.push({ pair, trash, files })
    if (all.length > files.length)
      context.note(
        `${count(all.length - files.length, 'rescued file')} will be kept; see: dps-node sync trash ls ${pairWord(pair)}`,
      )
    if (files.length === 0) return
    const unsent = await context
      .running()
      .then(({ client }) => trash.unsent(files, client, context))
      .catch(() => context.signal.throwIfAborted())
    isUnchecked ||= unsent === undefined
    for (const { path } of unsent ?? files) doubtful.push(tilde(join(pair.local, path)))
  })
  if (doubtful.length > 0) {
    const why = isUnchecked
      ? "the drive can't confirm right now that it has"
      : 'the drive never received, or may have lost,'
    const names = someOf(doubtful.slice(0, EXAMPLES), doubtful.length)
    const warning = `${why} the contents of ${count(doubtful.length, 'file')} in the local trash: ${names}`
    const hint = 'restore what you need, then continue with: --force'
    await confirmLoss(context, { warning, force: force === true, hint })
  }
  for (const { pair, trash, files } of found) {
    const deleted = trash.delete(files)
    const sizeBytes = deleted.reduce((sum, { stat }) => sum + stat.sizeBytes, 0)
    const what = `${count(deleted.length, 'file')}, ${humanBytes(sizeBytes)}`
    if (!context.json) context.line(`${shown(tilde(pair.local))}: deleted ${what}`)
    else context.value({ event: 'emptied', local: pair.local, files: deleted.length, sizeBytes })
  }
  return code
}

/**
 * Resolves a local path like {@link realPath}, but without following symlinks inside a pair's
 * folder.
 */
function placeOf(context: CommandContext, given: string): string {
  const path = resolve(context.io.cwd, given)
  const pairs = allPairs(context)
  const isInPair = (each: string) => pairs.some(({ local }) => isWithin(each, local))
  let place = parse(path).root
  for (const name of relative(place, path).split(sep)) {
    place = join(place, name)
    if (!isInPair(place)) place = realPath(context, place)
  }
  return place
}

type Trash = Awaited<ReturnType<typeof trashOf>>

async function trashOf(context: CommandContext, pair: SyncPair) {
  const { checkResponsive, TrashContents } = await import('../../sync/index.js')
  await checkResponsive(pair.local, context)
  return TrashContents.open(pair)
}

/**
 * Calls `use` with the local trash of each selected pair. If there are several pairs, a folder that
 * is missing or unresponsive is skipped with a warning.
 *
 * @returns the exit code, which is 3 if a pair was skipped
 */
async function forEachTrash(
  context: CommandContext,
  folder: Parameters<typeof selectPairs>[1],
  use: (pair: SyncPair, trash: Trash) => Promise<void>,
): Promise<number> {
  const pairs = selectPairs(context, folder)
  if (pairs.length === 0)
    throw new DpsError('FAILED_PRECONDITION', 'no folders are being synced', { hint: ADD_HINT })
  let code = 0
  for (const pair of pairs) {
    const trash = await trashOf(context, pair).catch((error: Error) => {
      if (pairs.length === 1 || context.signal.aborted) throw error
      context.noteAsIs(`warning: ${error.message}`)
      code = EXIT_PARTIAL
    })
    if (trash) await use(pair, trash)
  }
  return code
}

function fileJson({ local }: SyncPair, { path, version, atMs, stat, isRescued }: TrashedFile) {
  const time = Number.isNaN(atMs) ? null : new Date(atMs).toISOString()
  const { kind, sizeBytes } = stat
  return { local, path: join(local, path), version, time, kind, sizeBytes, rescued: isRescued }
}
