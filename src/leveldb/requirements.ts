/**
 * Recognises errors caused by a file system that doesn't support a feature LevelDB needs.
 *
 * LevelDB reports a failed system call only as `IO error: <path>: <strerror>`, so we infer the call
 * from the path. The patterns match the error strings of glibc, musl and macOS.
 */

export interface Requirement {
  /**
   * The name of the feature, worded to complete the sentence "The file system doesn't support …".
   */
  feature: string
  /** Advice on how the user can enable the feature without switching to another file system. */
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
const RENAME: Requirement = { feature: 'renaming a file over an existing one' }
const SYNC: Requirement = { feature: 'flushing files and folders to disk (fsync)' }

/**
 * Matches the errors that a file system returns for an unsupported call. A full, read-only or
 * failing disk returns different errors.
 */
const UNSUPPORTED =
  /: (no such device|invalid argument|no locks available|function not implemented|(operation )?not supported)$/i
const RENAME_REFUSED = /\.dbtmp: (file exists|operation not permitted|.*cross-device link)$/i
const NO_MMAP = /\.(ldb|sst): no such device$/i

/**
 * Returns the missing file system feature that explains an error from an existing database, if any.
 * Only mmap can be identified this way, because the errors for the other features can also be
 * caused by corrupt files.
 *
 * @param detail the result of `levelMessage`
 */
export function requirementMissingInUse(detail: string): Requirement | undefined {
  return NO_MMAP.test(detail) ? MMAP : undefined
}

/**
 * Returns the missing file system feature that explains an error from a new trial database, if any.
 * It identifies more features than {@link requirementMissingInUse}, because corrupt files can't be
 * the cause.
 */
export function requirementMissingInTrial(detail: string): Requirement | undefined {
  if (RENAME_REFUSED.test(detail)) return RENAME
  if (!UNSUPPORTED.test(detail)) return undefined
  if (/\/LOCK: [^:]*$/.test(detail)) return LOCKS
  return /\.ldb: [^:]*$/.test(detail) ? MMAP : SYNC
}

/** Returns the hint that tells the user how to work around a missing file system feature. */
export function remedyFor({ remedy }: Requirement): string {
  const elsewhere = 'use a folder on another file system, such as ext4, XFS, Btrfs or APFS'
  return remedy === undefined ? elsewhere : `${remedy}, or ${elsewhere}`
}
