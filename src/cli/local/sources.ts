/** Validates the local paths passed to a command, before a node is started. */
import { lstat } from 'node:fs/promises'
import { resolve } from 'node:path'
import { DpsError, toDpsError } from '../../base/index.js'
import { usageError } from '../output/errors.js'

export interface PathSource {
  /** The path as the user typed it. */
  given: string
  path: string
  dev: string
  ino: string
  isDirectory: boolean
}

/**
 * Resolves a local path, and returns its type, device and inode. Throws if it doesn't exist, or if
 * it is a folder and `recursive` is false.
 */
export async function sourceOf(
  cwd: string,
  given: string,
  { recursive, verb }: { recursive: boolean; verb: string },
): Promise<PathSource> {
  const path = resolve(cwd, given)
  const stats = await lstat(path, { bigint: true }).catch((error) => {
    const { code } = toDpsError(error)
    const what = code === 'NOT_FOUND' ? 'no such file or folder' : (error as Error).message
    const exitCode = code === 'NOT_FOUND' ? 4 : 1
    throw new DpsError(code, `${given}: ${what}`, { cause: error, exitCode })
  })
  if (stats.isDirectory() && !recursive) {
    throw usageError(`${given} is a folder`, `${verb} it and everything in it with: -r`)
  }
  return {
    given,
    path,
    dev: String(stats.dev),
    ino: String(stats.ino),
    isDirectory: stats.isDirectory(),
  }
}

/**
 * Checks whether an error means that the node can't read a local file. The node may be running in a
 * container or as another user, so the file may still be readable by this process.
 */
export function isUnreadableForNode(error: unknown): boolean {
  const { code } = toDpsError(error)
  return code === 'FAILED_PRECONDITION' || code === 'NOT_FOUND' || code === 'PERMISSION_DENIED'
}
