/**
 * Recognises the errors of a file system that is missing a feature which LevelDB needs.
 *
 * LevelDB reports a failed system call only as `IO error: <path>: <strerror>`, so the path tells which call it was. The
 * texts are those of glibc, musl and macOS.
 */

export interface Requirement {
  /** Completes the sentence "The file system doesn't support …". */
  feature: string
  /** What a user can change, other than choosing another file system. */
  remedy?: string
}

const MMAP: Requirement = {
  feature: 'memory-mapped files (mmap)',
  remedy:
    'mount it with file caching (mergerfs: cache.files=auto-full; other FUSE file systems: without direct_io)',
}
const LOCKS: Requirement = {
  feature: 'file locks',
  remedy: 'mount it with local locks (NFS: nolock; SMB: nobrl), and use it from one machine only',
}
const RENAME: Requirement = { feature: 'replacing a file by renaming another' }
const SYNC: Requirement = { feature: 'flushing files and folders to the disk (fsync)' }

/** The errors with which a file system rejects a call as such. A full, read-only or failing disk gives other ones. */
const UNSUPPORTED =
  /: (no such device|invalid argument|no locks available|function not implemented|(operation )?not supported)$/i
const RENAME_REFUSED = /\.dbtmp: (file exists|operation not permitted|.*cross-device link)$/i
const NO_MMAP = /\.(ldb|sst): no such device$/i

/**
 * Returns the requirement that an error of a database in use proves to be missing. Only mmap has an error of its own:
 * the others might also come from corrupt files.
 *
 * @param detail the result of `levelMessage`
 */
export function requirementMissingInUse(detail: string): Requirement | undefined {
  return NO_MMAP.test(detail) ? MMAP : undefined
}

/** Like {@link requirementMissingInUse}, but for a new database, whose files can't be the cause. */
export function requirementMissingInTrial(detail: string): Requirement | undefined {
  if (RENAME_REFUSED.test(detail)) return RENAME
  if (!UNSUPPORTED.test(detail)) return undefined
  if (/\/LOCK: [^:]*$/.test(detail)) return LOCKS
  return /\.ldb: [^:]*$/.test(detail) ? MMAP : SYNC
}

/** Returns the hint for a missing requirement. */
export function remedyFor({ remedy }: Requirement): string {
  const elsewhere = 'use a folder on another file system, such as ext4, XFS, Btrfs or APFS'
  return remedy === undefined ? elsewhere : `${remedy}, or ${elsewhere}`
}
