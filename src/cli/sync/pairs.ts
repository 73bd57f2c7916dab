/**
 * The commands that change sync pairs: `sync add`, `set`, `pause`, `resume` and `rm`. A pair links
 * a local folder with a folder in the drive.
 *
 * These commands never sync anything themselves. They validate the request and write the pair's
 * files in the data directory, where the sync daemon or the next `sync run` picks them up. They
 * therefore work without a running node, and while the drive is unreachable. Checks against the
 * drive are best effort: they report early what the first pass would fail on, and are skipped when
 * there is no connection.
 *
 * A wrong setting can delete local files or upload private ones, so the input is checked before a
 * pair is saved:
 *
 * - A local folder may not overlap another pair, or a folder in which dps-node keeps its own data
 *   and secrets.
 * - A subfolder is rejected if it is known not to exist on either side, because a typo would
 *   deselect all the real subfolders, or upload the one that was meant to be excluded.
 * - A new ignore pattern or subfolder is added to the earlier ones, because dropping one would
 *   upload what it keeps local, or stop syncing a folder.
 *
 * When a pair has halted to ask the user a question, `sync resume` saves the decision for the
 * pair's next pass.
 */
import { randomBytes, randomUUID } from 'node:crypto'
import { existsSync, mkdirSync, statSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { isAbsolute, join, posix, relative, sep } from 'node:path'
import {
  DpsError,
  IGNORE_FILE,
  NAS_PATTERNS,
  otherDisks,
  toDpsError,
  WriteScope,
} from '../../base/index.js'
import { hasDataDir } from '../../client/index.js'
import type { SyncPair } from '../../sync/index.js'
import { type CliCommand, type CommandContext, noDataDirError } from '../api/context.js'
import { tilde, usageError } from '../output/errors.js'
import { shown } from '../output/format.js'
import { choicesOf, pairTitle, pairWord, settingsJson, settingsText } from './format.js'
import {
  ADD_HINT,
  allPairs,
  isWithin,
  pairFilesOf,
  realPath,
  remotePath,
  selectPairs,
} from './select.js'

/**
 * Lowest accepted bandwidth limit, in bytes per second. A node aborts uploads that are much slower
 * than this.
 */
const LIMIT_BYTES_MIN = 16 * 1024
/**
 * Maximum number of sync pairs on a device. A node allows 32 connections per device, each pair uses
 * one, and some must remain free for commands.
 */
const DEVICE_PAIRS_MAX = 24

interface PairOptions {
  local?: string
  remote?: string
  twoWay?: boolean
  uploadOnly?: boolean
  downloadOnly?: boolean
  keepRemoved?: boolean
  only?: string[]
  except?: string[]
  ignore?: string[]
  unignore?: string[]
  all?: boolean
  limit?: number
  ask?: boolean
  paused?: boolean
}

/**
 * Implements `sync add`: validates a new pair, writes the sync marker into its local folder, and
 * saves it.
 */
export const syncAdd: CliCommand = async (context, [local, remote], options: PairOptions) => {
  const files = pairFilesOf(context)
  if (!hasDataDir(context.settings.dataDir)) throw noDataDirError(context.settings.dataDir)
  const defaults: SyncPair = {
    id: randomBytes(8).toString('hex'),
    local: '',
    remote: '',
    direction: 'two-way',
    keepsRemoved: false,
    asks: true,
    only: [],
    except: [],
    ignore: NAS_PATTERNS,
    limitBytesPerSecond: 0,
    isPaused: options.paused === true,
  }
  const pair = changedPair(context, defaults, {
    ...options,
    local: String(local),
    remote: String(remote),
  })
  await checkLocal(context, pair)
  if (context.isDevice && files.ids().length >= DEVICE_PAIRS_MAX)
    throw usageError(
      `a device can sync at most ${DEVICE_PAIRS_MAX} folders`,
      'sync a common parent folder instead',
    )
  await checkRemote(context, pair)
  const { claimFolder } = await import('../../sync/index.js')
  await checkSelection(context, pair, options)
  if (pair.direction !== 'download-only') await noteSize(context, pair)
  const isNew = !existsSync(pair.local)
  const wasClaimed = await claimFolder(pair).catch((thrown) => {
    const { code, message } = toDpsError(thrown)
    throw new DpsError(code, `can't write to ${tilde(pair.local)}: ${message}`, {
      hint: 'sync needs to write a marker to the folder, even with --upload-only',
    })
  })
  await files.write(pair)
  announce(context, 'added', pair)
  if (isNew) context.note(`${shown(tilde(pair.local))} did not exist, so it was created`)
  context.note('NAS system files such as @eaDir and ._* are ignored; see: dps-node sync ls')
  if (wasClaimed)
    context.noteAsIs(
      `warning: ${tilde(pair.local)} was previously synced using a different data directory; if that sync still exists, it will now stop`,
    )
  if (pair.isPaused)
    context.note('sync is paused; to preview the changes, run: dps-node sync run --dry-run')
  else await sayWhoSyncs(context)
}

/**
 * Implements `sync set`: validates and saves changes to the settings or folder locations of a pair.
 */
export const syncSet: CliCommand = async (context, [folder], options: PairOptions) => {
  const before = selectPairs(context, folder)[0]!
  if (Object.keys(options).length === 0)
    throw usageError('sync set requires at least one option', 'see: dps-node sync set --help')
  const pair = changedPair(context, before, options)
  const [hasMoved, hasMovedInDrive] = [pair.local !== before.local, pair.remote !== before.remote]
  if (hasMoved && !existsSync(pair.local))
    throw new DpsError('NOT_FOUND', `${tilde(pair.local)} does not exist`)
  if (hasMoved) await checkLocal(context, pair)
  if (hasMovedInDrive || pair.direction !== before.direction)
    await checkRemote(context, pair, { mustExist: hasMovedInDrive })
  await checkSelection(context, pair, options)
  await save(context, pair)
  announce(context, 'changed', pair)
  if (hasMoved || hasMovedInDrive)
    context.note(
      'sync will stop if this is not the same folder as before; see: dps-node sync status',
    )
}

/**
 * Implements `sync pause`: pauses one pair, or all of them, and waits for any running pass to stop.
 */
export const syncPause: CliCommand = async (context, [folder]) => {
  for (const before of somePairs(context, folder)) {
    const pair = { ...before, isPaused: true }
    await save(context, pair)
    announce(context, 'paused', pair)
  }
}

/**
 * Implements `sync resume`: resumes paused pairs or, with `--merge` or `--apply`, records the
 * user's decision for a halted pair. Exits with 1 if a pair is still waiting for a decision.
 */
export const syncResume: CliCommand = async (context, [folder], { merge, apply }) => {
  const files = pairFilesOf(context)
  const pairs = somePairs(context, folder).map((pair) => ({
    pair,
    halt: files.readStatus(pair.id).halt,
  }))
  const halted = pairs.filter(
    ({ halt }) => halt && (!apply || ['mass-change', 'restored', 'unignored'].includes(halt.cause)),
  )
  const isAnswer = merge === true || apply === true
  if (isAnswer && halted.length === 0) {
    const what = apply
      ? 'no folder is waiting for a decision about a mass change, a restore or ignored files'
      : 'no folder is waiting for a decision'
    throw new DpsError('FAILED_PRECONDITION', what, { hint: 'see: dps-node sync status' })
  }
  if (isAnswer && halted.length > 1)
    throw usageError(
      'several folders are waiting for a decision',
      'specify one of them; see: dps-node sync status',
    )
  let code = 0
  for (const { pair, halt } of isAnswer ? halted : pairs) {
    if (halt && isAnswer) {
      const { answerTo } = await import('../../sync/index.js')
      if (halt.cause === 'marker-missing') mkdirSync(pair.local, { recursive: true })
      await files.writeAnswer(pair.id, answerTo(halt, apply ? 'apply' : 'merge', randomUUID()))
    }
    const resumed = { ...pair, isPaused: false }
    const keepsIgnoring = merge && halt?.cause === 'unignored'
    if (keepsIgnoring) resumed.ignore = withPatterns(pair, { ignore: halt.keeping })
    if (pair.isPaused || keepsIgnoring) await files.write(resumed)
    if (!halt || isAnswer || files.readAnswer(pair.id)) announce(context, 'resumed', resumed)
    else {
      context.noteAsIs(
        `warning: ${pairTitle(pair)} is still waiting for a decision: ${files.readStatus(pair.id).message}`,
      )
      for (const choice of choicesOf(context, pair, halt)) context.noteAsIs(`  ${choice}`)
      code = 1
    }
  }
  if (code === 0) await sayWhoSyncs(context)
  return code
}

/**
 * Implements `sync rm`: removes a pair and its sync state. The files on both sides and the local
 * trash are kept.
 */
export const syncRemove: CliCommand = async (context, [folder]) => {
  const files = pairFilesOf(context)
  const pair = selectPairs(context, folder)[0]!
  const { checkResponsive, PairSync, releaseFolder } = await import('../../sync/index.js')
  files.remove(pair.id)
  await PairSync.settled(files, pair.id, { erase: true, signal: context.signal })
  const trash = await checkResponsive(pair.local, context).then(
    () => releaseFolder(pair),
    (error: Error) =>
      context.noteAsIs(`warning: ${error.message}, so its .dps-sync folder was not removed`),
  )
  announce(context, 'removed', pair)
  context.note('the files were kept on both sides')
  if (trash)
    context.noteAsIs(
      `the local trash was also kept, and will no longer be emptied automatically: ${tilde(trash)}`,
    )
}

function somePairs(context: CommandContext, folder: Parameters<typeof selectPairs>[1]): SyncPair[] {
  const pairs = selectPairs(context, folder)
  if (pairs.length > 0) return pairs
  throw new DpsError('FAILED_PRECONDITION', 'no folders are being synced', { hint: ADD_HINT })
}

/**
 * Saves a pair's settings, which stops any running sync pass within a second. If the pair has just
 * been paused, waits for that pass to stop.
 */
async function save(context: CommandContext, pair: SyncPair): Promise<void> {
  const files = pairFilesOf(context)
  const before = files.read(pair.id)
  await files.write(pair)
  // Only wait after a pause. Otherwise a pass with the new settings may start immediately and take
  // hours.
  if (!pair.isPaused || before?.isPaused) return
  const { PairSync } = await import('../../sync/index.js')
  if (!(await PairSync.settled(files, pair.id, { signal: context.signal })))
    context.noteAsIs(
      `warning: the current sync of ${tilde(pair.local)} is not responding, and will stop as soon as it can`,
    )
}

function announce(context: CommandContext, event: string, pair: SyncPair): void {
  // Omit the default patterns here; `sync ls` lists them.
  const ignore = pair.ignore?.filter((pattern) => !NAS_PATTERNS.includes(pattern)) ?? []
  const settings = event === 'added' || event === 'changed' ? settingsText({ ...pair, ignore }) : ''
  if (context.json) context.value({ event, ...settingsJson(pair) })
  else context.line(`${event} ${pairTitle(pair)}${settings && ` (${settings})`}`)
}

async function sayWhoSyncs(context: CommandContext): Promise<void> {
  if (await context.findNode()) context.note('syncing in the background; see: dps-node sync status')
  else {
    context.note('dps-node is not running yet; to sync continuously, start it with: dps-node')
    context.note('to sync once, run: dps-node sync run')
  }
}

function changedPair(context: CommandContext, before: SyncPair, options: PairOptions): SyncPair {
  const { twoWay, uploadOnly, downloadOnly, limit = before.limitBytesPerSecond } = options
  if (options.local === '' || options.remote === '')
    throw usageError("the folder name can't be empty")
  const local = options.local === undefined ? before.local : realPath(context, options.local)
  if (options.remote?.startsWith('s3://'))
    throw usageError(
      `${shown(options.remote)} is a bucket, but sync requires a folder`,
      'specify a folder like /photos; to copy the objects in a bucket, use an S3 client',
    )
  const remote = remotePath(options.remote ?? before.remote)
  if (remote.split('/').includes('..'))
    throw usageError(`${remote}: a path in the drive can't contain ".."`)
  const direction = uploadOnly
    ? 'upload-only'
    : downloadOnly
      ? 'download-only'
      : twoWay
        ? 'two-way'
        : before.direction
  const keepsRemoved = options.keepRemoved ?? (direction !== 'two-way' && before.keepsRemoved)
  if (keepsRemoved && direction === 'two-way')
    throw usageError('--keep-removed requires --upload-only or --download-only')
  if (limit > 0 && limit < LIMIT_BYTES_MIN)
    throw usageError(`--limit ${limit} is too low`, 'use 16KiB or more, or 0 for no limit')
  const subfolders = (given: string[] = []) => given.map((each) => subfolder(context, each, local))
  const kept = options.all ? { only: [], except: [] } : before
  return {
    ...before,
    local,
    remote,
    direction,
    keepsRemoved,
    asks: options.ask ?? before.asks,
    only: [...new Set([...kept.only, ...subfolders(options.only)])],
    except: [...new Set([...kept.except, ...subfolders(options.except)])],
    ignore: withPatterns(before, options),
    limitBytesPerSecond: limit,
  }
}

/**
 * Returns a pair's ignore patterns after applying `--ignore` and `--unignore`. Patterns are added
 * and removed individually, because replacing the whole list could drop a pattern by accident and
 * upload private files.
 */
function withPatterns(
  { ignore: before = [] }: SyncPair,
  { ignore = [], unignore: given = [] }: PairOptions,
): string[] {
  // A pattern that starts with "#" is stored with a leading backslash, which the shell strips from
  // the argument.
  const unignore = given.map((pattern) => pattern.replace(/^#/, '\\#'))
  const unknown = unignore.find((pattern) => !before.includes(pattern))
  if (unknown !== undefined)
    throw usageError(
      `${shown(unknown)} is not an ignore pattern on this computer`,
      'see: dps-node sync ls',
    )
  const others = before.filter(
    (pattern) => !unignore.includes(pattern) && !ignore.includes(pattern),
  )
  return [...others, ...ignore]
}

/**
 * Normalises a subfolder argument to a `/`-separated path relative to the pair's local folder.
 * Throws a usage error if it is not inside that folder.
 */
function subfolder(context: CommandContext, given: string, local: string): string {
  const path = isAbsolute(given) ? relative(local, realPath(context, given)) : given
  const plain = remotePath(path.replaceAll(sep, '/')).slice(1)
  if (plain !== '' && !plain.split('/').includes('..')) return plain
  throw usageError(
    `${given} is not a subfolder of ${tilde(local)}`,
    'use a path relative to that folder, for example: photos/2026',
  )
}

async function checkLocal(context: CommandContext, { id, local }: SyncPair): Promise<void> {
  if (statSync(local, { throwIfNoEntry: false })?.isDirectory() === false)
    throw usageError(`${tilde(local)} is not a folder`)
  const overlaps = (other: string) => isWithin(local, other) || isWithin(other, local)
  const other = allPairs(context).find((each) => each.id !== id && overlaps(each.local))
  if (other !== undefined) {
    const what = other.local === local ? 'is already being synced' : 'overlaps a synced folder'
    throw new DpsError('ALREADY_EXISTS', `${tilde(local)} ${what}: ${pairTitle(other)}`, {
      hint: `to stop syncing that folder, run: dps-node sync rm ${pairWord(other)}`,
    })
  }
  const { dataDir } = context.settings
  const own = [dataDir, ...(await otherDisks(dataDir)).map(({ path }) => path)]
  const data = own.map((path) => realPath(context, path)).find(overlaps)
  if (data === undefined) return
  throw usageError(
    `${tilde(local)} overlaps ${tilde(data)}, where dps-node keeps its own data and secrets`,
    "choose a folder that doesn't overlap it; you can sync several folders separately",
  )
}

/** Warns if the local folder may not fit in the drive. Does nothing if the node is not running. */
async function noteSize(context: CommandContext, pair: SyncPair): Promise<void> {
  const { local, remote } = pair
  const connection = await context.running().catch(() => undefined)
  if (connection === undefined) return
  const { noteImportSize } = await import('../namespace/import-size.js')
  const advice = "it won't fit. Exclude subfolders with --except, or add a disk"
  const { PathFilter } = await import('../../sync/index.js')
  const patterns = await readFile(join(local, IGNORE_FILE), 'utf8').catch(() => '')
  const filter = new PathFilter(patterns, pair)
  await noteImportSize(context, connection.client, {
    local,
    path: remote,
    advice,
    includes: ({ path, stats }) =>
      !filter.isExcluded(path.slice(local.length + 1).replaceAll(sep, '/'), stats.isDirectory()),
  })
}

/**
 * Validates the `--ignore`, `--only` and `--except` options. This matters most for `--only`, where
 * a typo would cause all local subfolders to be removed.
 */
async function checkSelection(
  context: CommandContext,
  { local, remote }: SyncPair,
  options: PairOptions,
): Promise<void> {
  const { checkResponsive, isPattern } = await import('../../sync/index.js')
  const wrong = options.ignore?.find(
    (pattern) => !isPattern(pattern) || pattern.startsWith('./') || pattern.startsWith(local + sep),
  )
  if (wrong !== undefined) {
    const hint =
      'use a single .gitignore pattern, relative to the synced folder, with at most four * and two **'
    throw usageError(`--ignore ${JSON.stringify(wrong)} would not match any files`, hint)
  }
  const given = [...(options.only ?? []), ...(options.except ?? [])]
  const names = given.map((each) => subfolder(context, each, local))
  if (names.length > 0) await checkResponsive(local, context)
  for (const name of names) {
    if (existsSync(join(local, name))) continue
    const request = { path: posix.join(remote, name) }
    const isInDrive = await context
      .running()
      .then(({ client }) => client.sync.checkFolder(request, { signal: context.signal }))
      .then(
        ({ folder }) => folder !== undefined,
        () => undefined,
      )
    if (isInDrive) continue
    const what = `the subfolder ${shown(name)} does not exist locally${isInDrive === false ? ' or in the drive' : ''}`
    if (isInDrive === false)
      throw new DpsError('NOT_FOUND', what, { hint: 'check its name, or create it first' })
    context.noteAsIs(`warning: ${what}`)
  }
}

/**
 * Pauses all pairs when a device leaves its drive. Otherwise they would start syncing with any node
 * that later runs on this computer.
 */
export async function pauseAll(context: CommandContext): Promise<void> {
  const pairs = allPairs(context)
  for (const pair of pairs) await pairFilesOf(context).write({ ...pair, isPaused: true })
  if (pairs.length === 0) return
  context.note(
    'syncing is paused for all folders; after joining again, resume it with: dps-node sync resume',
  )
  context.note('to stop syncing a folder, run: dps-node sync rm FOLDER')
}

/**
 * Checks the pair's folder in the drive, so that errors are reported now rather than during the
 * first sync. The check is skipped if the drive is unreachable, so that a pair can be added
 * offline.
 */
async function checkRemote(
  context: CommandContext,
  { remote, direction }: SyncPair,
  { mustExist = false } = {},
): Promise<void> {
  const call = { signal: context.signal }
  try {
    const { client } = await context.running()
    const { role, paths, readOnlyPaths } = await client.access.whoAmI({}, call)
    if (!paths.some((each) => each === '/' || `${remote}/`.startsWith(`${each}/`))) {
      const what = `this device only has access to ${shown(paths.join(', '))}`
      throw new DpsError('PERMISSION_DENIED', what, {
        hint: 'choose a folder that it has access to',
      })
    }
    const isWritable = new WriteScope({ paths, readOnlyPaths }).leadsTo(remote)
    if ((role === 'reader' || !isWritable) && direction !== 'download-only') {
      const what = `this device has read-only access${role === 'reader' ? '' : ` to ${shown(remote)}`}`
      throw new DpsError('PERMISSION_DENIED', what, {
        hint: 'sync it one way with: --download-only',
      })
    }
    await client.namespace.statPath({ path: remote, stale: true }, call).catch((error) => {
      if (toDpsError(error).reason === 'IS_BUCKET') throw error
    })
    // The first pass creates missing folders, unless a file is in the way.
    for (let path = remote; ; path = posix.dirname(path)) {
      const { folder } = await client.sync.checkFolder({ path }, call)
      if (folder && folder.kind !== 'directory')
        throw usageError(`${path} is a ${folder.kind}, not a folder`)
      if (!folder && (mustExist || direction === 'download-only'))
        throw new DpsError('NOT_FOUND', `${remote} does not exist`)
      if (folder || path === '/' || paths.includes(path)) return
    }
  } catch (thrown) {
    const { code, reason, message } = toDpsError(thrown)
    if (code !== 'UNAVAILABLE' && code !== 'DEADLINE_EXCEEDED') throw thrown
    if (reason !== 'NODE_NOT_RUNNING')
      context.noteAsIs(`warning: could not check ${remote}: ${message}`)
  }
}
