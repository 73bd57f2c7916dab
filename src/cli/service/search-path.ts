/**
 * The `PATH` of a service. Service managers pass only a few system folders, so a service would miss programs that work
 * in the user's terminal, such as `ffmpeg` and `smartctl` from Homebrew, Nix or `~/.local/bin`.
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
/** Folders that npm puts first, only for the script that it runs. */
const ADDED_BY_NPM = /\/node_modules\/\.bin$|\/node-gyp-bin$/

/**
 * Returns the folders of the installing shell that are safe to keep, in their order, followed by the standard ones.
 *
 * @param shellPath the `PATH` of the shell that installs the service
 * @param packageFolders where the system's package managers install programs, in case one is set up later
 */
export function serviceSearchPath(shellPath = '', packageFolders: readonly string[] = []): string {
  const kept = shellPath.split(':').filter(isSafeToKeep)
  return [...new Set([...kept, ...packageFolders, ...SYSTEM_FOLDERS])].join(':')
}

/** A relative folder would depend on the working directory, and a unit or plist can't hold control characters. */
function isSafeToKeep(folder: string): boolean {
  if (!posix.isAbsolute(folder) || /\p{Cc}/u.test(folder)) return false
  return !ADDED_BY_NPM.test(folder) && !isInPublicFolder(folder)
}

/** A folder below `/tmp` may be gone after a reboot, and any user could then recreate it with programs of their own. */
function isInPublicFolder(path: string): boolean {
  const parent = posix.dirname(path)
  return isWorldWritable(path) || (parent !== path && isInPublicFolder(parent))
}

function isWorldWritable(path: string): boolean {
  try {
    return (statSync(path).mode & 0o002) !== 0
  } catch {
    // The folder is missing or private, so its parents decide who can create it.
    return false
  }
}
