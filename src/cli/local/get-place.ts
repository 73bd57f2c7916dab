/** Determines the local path that `get` writes to, and guards against overwriting files. */
import { lstat, readdir, stat } from 'node:fs/promises'
import paths, { basename, dirname, join, resolve } from 'node:path'
import { DpsError, shellWord } from '../../base/index.js'
import { fileNameProblem } from '../../content/index.js'
import { statOf } from '../../localfs/index.js'
import type { Options } from '../api/context.js'
import type { Target } from '../api/target.js'
import { usageError } from '../output/errors.js'
import { shown } from '../output/format.js'

const NAME_BYTES_MAX = 255

/**
 * Returns the path that the options of `get` ask for, after the checks that need no download. The
 * caller repeats them before writing, because local files may change in the meantime.
 *
 * @param name the name to use if there is no `-o`
 */
export async function wantedPlace(cwd: string, name: string, options: Options): Promise<string> {
  const output = options.output as string | undefined
  if (output === undefined) requireFileName(name)
  const wanted = resolve(cwd, output ?? name)
  await refuseOverwrite(wanted, options.force === true)
  await requireParentFolder(wanted)
  return wanted
}

/**
 * Returns the path at which to save a download. If `wanted` is an existing folder, a file is saved
 * inside it, as `cp` does.
 */
export async function placeFor(wanted: string, kind: string, name: string): Promise<string> {
  if (kind === 'directory' || !(await isFolder(wanted))) return wanted
  requireFileName(name)
  return join(wanted, name)
}

/**
 * Returns the path at which to save a CID or a ticket. For a ticket, an existing folder always
 * means "inside", because only the sender knows whether it is a file or a folder.
 *
 * @param output the value of `-o`, which resolves to `wanted`
 * @throws INVALID_ARGUMENT if `force` is set and `wanted` looks like an earlier download itself
 */
export async function placeForTarget(
  target: Target,
  { wanted, output, force }: { wanted: string; output: string | undefined; force: boolean },
  kind: string,
): Promise<string> {
  const name = nameOfTarget(target)
  if (target.publisher === undefined) return await placeFor(wanted, kind, name)
  if (output === undefined) return wanted
  const isFolderPath = /(^|[/\\])\.{0,2}$/.test(output)
  if (isFolderPath) await requireParentFolder(join(wanted, name))
  const path = await placeFor(wanted, 'file', name)
  if (!force || kind !== 'directory' || path === wanted || statOf(path) !== undefined) return path
  // There is nothing to overwrite, so the user may have meant `-o EARLIER_DOWNLOAD --force`.
  const hasSameName = basename(wanted) === name
  if ((isFolderPath && !hasSameName) || (await readdir(wanted)).length === 0) return path
  const update = `to update an earlier download there, ${updateHint(target, wanted)}`
  throw usageError(
    `-o names the folder that a ticket is saved in, and ${wanted} has no ${shown(name)} to update`,
    hasSameName ? update : `${update}. To save it inside instead, omit --force`,
  )
}

/** Returns how to update the folder at `path` from a target, as the end of a sentence. */
export function updateHint(target: Target | string, path: string): string {
  if (typeof target === 'string' || target.publisher === undefined)
    return 'run the command again with --force'
  const name = nameOfTarget(target)
  const rename = basename(path) === name ? '' : `rename it to ${shown(name)}, and `
  return `${rename}name its parent: -o ${shellWord(dirname(path))} --force`
}

/**
 * Returns the default name under which a target is saved.
 *
 * The name in a ticket, or in the path after it, is untrusted. It is used only if it is a plain,
 * non-hidden file name, because a new `.profile` or `.git` could run commands. Otherwise a name's
 * label is used, so that all of its versions are saved in one place, or else the CID.
 */
export function nameOfTarget({ cid, names, ticketName, versionOf = '' }: Target): string {
  const name = names.at(-1) ?? ticketName ?? cid
  if (isPlain(name) || ticketName === undefined) return name
  return names.length === 0 && isPlain(versionOf) ? versionOf : cid
}

function isPlain(name: string): boolean {
  return (
    /^[^.\-\s][^/\\\p{Cc}\p{Bidi_Control}]*$/u.test(name) &&
    Buffer.byteLength(name) <= NAME_BYTES_MAX &&
    fileNameProblem(name) === undefined
  )
}

/**
 * Checks that `name` is a valid file name on this system.
 *
 * @throws INVALID_ARGUMENT if it isn't
 */
export function requireFileName(name: string): void {
  if (fileNameProblem(name) === undefined) return
  const what =
    name === ''
      ? '/ has no name to save it under'
      : `${shown(name)} is not a valid file name on this system`
  throw usageError(what, 'choose a name with: -o OUT')
}

async function isFolder(path: string): Promise<boolean> {
  return await stat(path).then(
    (stats) => stats.isDirectory(),
    () => false,
  )
}

/**
 * Checks that saving to `path` won't overwrite anything, unless `force` allows it. An empty folder
 * may always be replaced by a folder.
 *
 * @param kind the kind of the download, if it is already known. If omitted, an existing folder at
 *   `path` is accepted for now
 * @throws ALREADY_EXISTS if `get` would overwrite something
 */
export async function refuseOverwrite(path: string, force: boolean, kind?: string): Promise<void> {
  const stats = await lstat(path).catch(() => undefined)
  if (stats === undefined) return
  // Saving would replace a device or a pipe with a regular file. `/dev/stdout` is a symlink to one.
  const target = await stat(path).catch(() => stats)
  if (!target.isFile() && !target.isDirectory() && !target.isSymbolicLink())
    throw usageError(`${path} is a device or a pipe`, 'write to standard output instead: -o -')
  // A symlink to a folder doesn't count as a folder.
  const isRealFolder = stats.isDirectory()
  if (isRealFolder && kind === undefined) return
  if (isRealFolder && kind !== 'directory') {
    const message = `${path} is a folder, but the download is a file`
    throw new DpsError('ALREADY_EXISTS', message, { hint: 'choose another name with: -o OUT' })
  }
  if (force) {
    if (kind !== 'directory' || isRealFolder) return
    const message = `${path} is a file, but the download is a folder`
    throw new DpsError('ALREADY_EXISTS', message, { hint: 'choose another name with: -o OUT' })
  }
  if (isRealFolder && (await readdir(path)).length === 0) return
  throw new DpsError('ALREADY_EXISTS', `${path} already exists`, {
    hint: 'choose another name with: -o OUT, or overwrite it with: --force',
  })
}

/**
 * Checks that the parent folder of `path` exists. It isn't created automatically, because the path
 * may contain a typo.
 *
 * @throws NOT_FOUND if the parent folder doesn't exist
 */
export async function requireParentFolder(path: string): Promise<void> {
  const folder = dirname(path)
  if (await isFolder(folder)) return
  throw new DpsError('NOT_FOUND', `the folder ${folder} does not exist`, {
    hint: 'create it first, or choose another path with: -o OUT',
    exitCode: 1,
  })
}

/**
 * Formats a path for display: relative to `cwd` if it is inside that directory, and unchanged
 * otherwise.
 */
export function displayPath(cwd: string, path: string): string {
  return pathBelow(cwd, path) || path
}

/**
 * Returns `path` relative to `folder`, an empty string if they are the same, or undefined if `path`
 * is outside `folder`. Both must be absolute.
 */
export function pathBelow(
  folder: string,
  path: string,
  { relative, isAbsolute, sep } = paths,
): string | undefined {
  const way = relative(folder, path)
  // On Windows, `relative` returns an absolute path if the target is on another drive.
  return way.split(sep)[0] === '..' || isAbsolute(way) ? undefined : way
}
