/**
 * Builds the `PATH` for a service. Service managers provide only a few system folders, so the
 * service would otherwise not find programs that work in the user's terminal, such as `ffmpeg` and
 * `smartctl` from Homebrew, Nix or `~/.local/bin`.
 */
import { statSync } from 'node:fs'
import { posix } from 'node:path'

const SYSTEM_FOLDERS = [
  '/usr/local/bin',
  '/usr/local/sbin',
  '/usr/bin',
  '/usr/sbin',
  '/bin',
  '/sbin',
]
/** Matches the folders that npm temporarily prepends to `PATH` while it runs a script. */
const ADDED_BY_NPM = /\/node_modules\/\.bin$|\/node-gyp-bin$/

/**
 * Returns the `PATH` for a service: the folders from the installing shell that are safe to keep, in
 * their original order, followed by the standard folders.
 *
 * @param shellPath the `PATH` of the shell that installs the service
 * @param packageFolders the folders where package managers install programs, included in case one
 *   is set up later
 */
export function serviceSearchPath(shellPath = '', packageFolders: readonly string[] = []): string {
  const kept = shellPath.split(':').filter(isSafeToKeep)
  return [...new Set([...kept, ...packageFolders, ...SYSTEM_FOLDERS])].join(':')
}

/**
 * Checks whether a `PATH` entry is safe to keep. A relative folder would depend on the working
 * directory, and a unit or plist can't contain control characters. Folders added by npm or inside a
 * world-writable folder are also rejected.
 */
function isSafeToKeep(folder: string): boolean {
  if (!posix.isAbsolute(folder) || /\p{Cc}/u.test(folder)) return false
  return !ADDED_BY_NPM.test(folder) && !isInPublicFolder(folder)
}

/**
 * Checks whether a path or any of its ancestors is world-writable. A folder below `/tmp` may be
 * gone after a reboot, and any user could then recreate it with their own programs in it.
 */
function isInPublicFolder(path: string): boolean {
  const parent = posix.dirname(path)
  return isWorldWritable(path) || (parent !== path && isInPublicFolder(parent))
}

function isWorldWritable(path: string): boolean {
  try {
    return (statSync(path).mode & 0o002) !== 0
  } catch {
    // The folder is missing or inaccessible, so its parents determine who can create it.
    return false
  }
}
