/** Lists the files and folders that a NAS or an operating system adds to a disk or shared folder. */

/**
 * Patterns for sidecar files, which hold thumbnails and attributes of neighbouring files and are
 * meaningless without them.
 */
export const NAS_SIDECARS = [
  // Synology
  '@eaDir',
  // QNAP
  '.@__thumb',
  // Netatalk, and macOS on file systems without extended attributes
  '.AppleDouble',
  '._*',
]

/** Default ignore patterns for a new sync pair. A leading `#` in a pattern must be escaped. */
export const NAS_PATTERNS: readonly string[] = [
  ...NAS_SIDECARS,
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

/** The patterns as names. Those with wildcards all start with a dot. */
const NAS_NAMES = new Set(NAS_PATTERNS.map((pattern) => pattern.replace(/^\\/, '')))

/** Checks whether a name starts with a dot, or is that of a system file or folder. */
export function isHiddenOrSystemName(name: string): boolean {
  return name.startsWith('.') || NAS_NAMES.has(name)
}
