/** Determines where `get` writes to, and refuses to overwrite files. */
import { lstat, readdir, stat } from 'node:fs/promises'
import paths, { dirname, join } from 'node:path'
import { DpsError } from '../../base/index.js'
import { fileNameProblem } from '../../content/index.js'
import type { Target } from '../api/target.js'
import { usageError } from '../output/errors.js'
import { shown } from '../output/format.js'

const NAME_BYTES_MAX = 255

/**
 * If `wanted` is an existing folder, a file is written into it, as `cp` does.
 *
 * @param name undefined if a ticket has chosen `wanted`. It may then be a symlink that leads out of the current folder
 */
export async function placeFor(
  wanted: string,
  kind: string,
  name: string | undefined,
): Promise<string> {
  if (name === undefined || kind === 'directory' || !(await isFolder(wanted))) return wanted
  requireFileName(name)
  return join(wanted, name)
}

/**
 * Returns the name under which a CID is saved by default.
 *
 * A stranger has chosen the name in a ticket, or after it. It is used only if it is a plain, visible file name, because a new `.profile`
 * or `.git` could run commands. Otherwise the CID takes its place.
 */
export function nameOfTarget({ cid, names, ticketName }: Target): string {
  const name = names.at(-1) ?? ticketName ?? cid
  const isPlain =
    /^[^.\-\s][^/\\\p{Cc}\p{Bidi_Control}]*$/u.test(name) &&
    Buffer.byteLength(name) <= NAME_BYTES_MAX &&
    fileNameProblem(name) === undefined
  return isPlain || ticketName === undefined ? name : cid
}

/** @throws INVALID_ARGUMENT if this system can't save anything under the name */
export function requireFileName(name: string): void {
  if (fileNameProblem(name) === undefined) return
  const what =
    name === '' ? '/ has no name to be saved under' : `${shown(name)} is no file name here`
  throw usageError(what, 'give one with: -o OUT')
}

async function isFolder(path: string): Promise<boolean> {
  return await stat(path).then(
    (stats) => stats.isDirectory(),
    () => false,
  )
}

/**
 * An empty folder doesn't count as something to overwrite.
 *
 * @param kind the kind of the content, if it is known already. Without it, a folder at `path` is accepted for now
 * @throws ALREADY_EXISTS if `get` would overwrite something
 */
export async function refuseOverwrite(path: string, force: boolean, kind?: string): Promise<void> {
  const stats = await lstat(path).catch(() => undefined)
  if (stats === undefined) return
  // Saving would replace a device or a pipe with a regular file. `/dev/stdout` is a symlink to one.
  const target = await stat(path).catch(() => stats)
  if (!target.isFile() && !target.isDirectory() && !target.isSymbolicLink())
    throw usageError(`${path} is a device or a pipe`, 'write to standard output instead: -o -')
  // A symbolic link to a folder is not one.
  const isRealFolder = stats.isDirectory()
  if (isRealFolder && kind === undefined) return
  if (isRealFolder && kind !== 'directory') {
    const message = `${path} is a folder, the content is a file`
    throw new DpsError('ALREADY_EXISTS', message, { hint: 'write to another name with: -o OUT' })
  }
  if (force) {
    if (kind !== 'directory' || isRealFolder) return
    const message = `${path} is a file, the content is a folder`
    throw new DpsError('ALREADY_EXISTS', message, { hint: 'write to another name with: -o OUT' })
  }
  if (isRealFolder && (await readdir(path)).length === 0) return
  throw new DpsError('ALREADY_EXISTS', `${path} exists`, {
    hint: 'write to another name with: -o OUT, or overwrite it with: --force',
  })
}

/**
 * The folder is not created, because the path may contain a typing error.
 * @throws NOT_FOUND if the parent folder of `path` doesn't exist
 */
export async function requireParentFolder(path: string): Promise<void> {
  const folder = dirname(path)
  if (await isFolder(folder)) return
  throw new DpsError('NOT_FOUND', `there is no folder ${folder}`, {
    hint: 'make it first, or write to another name with: -o OUT',
    exitCode: 1,
  })
}

/** Leaves out the current directory. */
export function displayPath(cwd: string, path: string): string {
  return pathBelow(cwd, path) || path
}

/**
 * Returns the way from a folder down to a path, which is empty for the folder itself. Undefined if the path is outside.
 * Both are absolute.
 */
export function pathBelow(
  folder: string,
  path: string,
  { relative, isAbsolute, sep } = paths,
): string | undefined {
  const way = relative(folder, path)
  // On Windows, the way to another drive is absolute.
  return way.split(sep)[0] === '..' || isAbsolute(way) ? undefined : way
}
