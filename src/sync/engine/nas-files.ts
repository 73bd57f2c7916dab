/** The files and folders that a NAS or an operating system adds to a disk or a shared folder. New pairs ignore them. */
import { isUnfinishedMove } from '../../base/index.js'

/** Patterns for the thumbnails and attributes of the files beside them. Without those files, they mean nothing. */
const SIDECARS = [
  // Synology
  '@eaDir',
  // QNAP
  '.@__thumb',
  // Netatalk, and macOS on file systems without extended attributes
  '.AppleDouble',
  '._*',
]

/** The ignore patterns with which a new pair starts. In a pattern, a leading `#` must be escaped. */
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
  // What Linux and Windows keep at the top of a disk. Synology's `@tmp` is left out, because people use that name too.
  'lost+found',
  '.Trash-[0-9]*',
  '$RECYCLE.BIN',
  '$Recycle.Bin',
  'System Volume Information',
]

/**
 * Whether an ignored entry with this name follows its folder into the trash, instead of keeping the folder in place. The
 * unfinished copy of a move does too, because its original was never deleted.
 */
export function isSidecar(name: string, isFolder = false): boolean {
  return SIDECARS.includes(name) || (name.startsWith('._') && !isFolder) || isUnfinishedMove(name)
}
