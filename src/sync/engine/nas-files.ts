/**
 * Lists the files and folders that a NAS or an operating system adds to a disk or shared folder.
 * New pairs ignore them.
 */
import { isUnfinishedMove } from '../../base/index.js'

/**
 * Patterns for sidecar files, which hold thumbnails and attributes of neighbouring files and are
 * meaningless without them.
 */
const SIDECARS = [
  // Synology
  '@eaDir',
  // QNAP
  '.@__thumb',
  // Netatalk, and macOS on file systems without extended attributes
  '.AppleDouble',
  '._*',
]

/** Default ignore patterns for a new pair. A leading `#` in a pattern must be escaped. */
export const NAS_PATTERNS: readonly string[] = [
  ...SIDECARS,
  // Recycle bins and snapshots of Synology, QNAP, Samba and ZFS
  '\\#recycle',
  '\\#snapshot',
  '@Recycle',
  '@Recently-Snapshot',
  '.recycle',
  '.zfs',
  // Netatalk's databases
  '.AppleDB',
  '.AppleDesktop',
  // System folders that Linux and Windows create at the root of a disk. Synology's `@tmp` is
  // omitted, because users choose that name too.
  'lost+found',
  '.Trash-[0-9]*',
  '$RECYCLE.BIN',
  '$Recycle.Bin',
  'System Volume Information',
]

/**
 * Checks whether an ignored entry with this name is moved to the trash along with its folder,
 * instead of blocking the folder's removal. This also applies to the partial copy left by an
 * unfinished move, because its original was never deleted.
 */
export function isSidecar(name: string, isFolder = false): boolean {
  return SIDECARS.includes(name) || (name.startsWith('._') && !isFolder) || isUnfinishedMove(name)
}
