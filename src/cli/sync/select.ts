/** Resolves a command's folder argument to sync pairs. */
import { readFileSync, realpathSync } from 'node:fs'
import { basename, dirname, isAbsolute, join, relative, resolve, sep } from 'node:path'
import { DpsError, toDpsError } from '../../base/index.js'
import { PairFiles, type SyncPair } from '../../sync/index.js'
import type { CommandContext, Operand } from '../api/context.js'
import { deviceNameOf } from '../api/node-process.js'
import { tilde, usageError } from '../output/errors.js'

export const ADD_HINT = 'add one with: dps-node sync add ~/Documents /documents'

/**
 * Returns the store of this computer's sync pairs.
 *
 * @throws a usage error if the command targets a node on another machine
 */
export function pairFilesOf({ remote, settings }: CommandContext): PairFiles {
  if (remote === undefined) return new PairFiles(settings.dataDir)
  throw usageError(
    `sync must run on a node or device, and can't be used through ${remote.url}`,
    'set up this computer as a device; on the node, run: dps-node device invite --path /',
  )
}

/**
 * Returns all pairs, sorted by local path. A pair whose settings can't be read is skipped with a
 * warning.
 */
export function allPairs(context: CommandContext): SyncPair[] {
  const files = pairFilesOf(context)
  const pairs = files.ids().flatMap((id) => {
    try {
      return files.read(id) ?? []
    } catch (thrown) {
      const { message, hint, reason } = toDpsError(thrown)
      // Don't skip a pair that is stored in another format, or `sync add` could take over its
      // folder.
      if (reason === 'OTHER_FORMAT') throw thrown
      context.noteAsIs(`warning: ${message}${hint ? `; ${hint}` : ''}`)
      return []
    }
  })
  return pairs.sort((a, b) => (a.local < b.local ? -1 : 1))
}

/**
 * Returns the pair with the given local folder or drive folder, or all pairs if no folder is given.
 *
 * @throws NOT_FOUND if no pair matches
 * @throws INVALID_ARGUMENT if several pairs match
 */
export function selectPairs(context: CommandContext, folder: Operand): SyncPair[] {
  const pairs = allPairs(context)
  if (folder === undefined) return pairs
  const given = String(folder)
  // Try an exact match first, to avoid touching a pair's folder, which could hang.
  const exact = pairs.find(({ local }) => local === resolve(context.io.cwd, given))
  if (exact) return [exact]
  const path = realPath(context, given)
  const isMovedHere = ({ id, local }: SyncPair) =>
    markerIn(path).startsWith(id) && realPath(context, local) === path
  const byLocal = pairs.filter((pair) => pair.local === path || isMovedHere(pair))
  const found =
    byLocal.length > 0 ? byLocal : pairs.filter(({ remote }) => remote === remotePath(given))
  if (found.length === 1) return found
  const hint = 'list the synced folders with: dps-node sync ls'
  if (found.length > 1)
    throw usageError(
      `several local folders are synced with ${given}`,
      `specify the local folder instead; ${hint}`,
    )
  const above = pairs.find(({ local }) => isWithin(path, local))
  const what = above
    ? `${given} is only a subfolder of the synced folder ${tilde(above.local)}`
    : `${given} is not a synced folder`
  throw new DpsError('NOT_FOUND', what, { hint })
}

function markerIn(folder: string): string {
  try {
    return readFileSync(join(folder, '.dps-sync', 'marker'), 'utf8')
  } catch {
    return ''
  }
}

/**
 * Returns the absolute path with all symlinks resolved, even if its last components don't exist.
 */
export function realPath(context: CommandContext, given: string): string {
  const path = resolve(context.io.cwd, given)
  try {
    return realpathSync.native(path)
  } catch {
    return dirname(path) === path ? path : join(realPath(context, dirname(path)), basename(path))
  }
}

/**
 * Normalises a path in the drive, so that it has a leading slash and no empty or `.` components.
 */
export function remotePath(given: string): string {
  return `/${given
    .split('/')
    .filter((name) => name !== '' && name !== '.')
    .join('/')}`
}

/** Checks whether a local path is the given folder or is inside it. */
export function isWithin(path: string, folder: string): boolean {
  const below = relative(folder, path)
  return below !== '..' && !below.startsWith(`..${sep}`) && !isAbsolute(below)
}

/** Returns this computer's device or node name, which is used in the names of conflict copies. */
export function machineName({ settings }: CommandContext): string {
  return deviceNameOf(settings.dataDir) ?? settings.node.name
}
