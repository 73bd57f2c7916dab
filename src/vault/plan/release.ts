/**
 * A pure function that decides whether the cluster may release its own copies of a file, which
 * leaves the only copy in the vault.
 */
import type { FileId } from '../../metadata/index.js'

export interface ReleaseFacts {
  /** The file or segment to release. Its policy must allow cold storage in this vault. */
  readonly fileId: FileId
  /**
   * What is known about the vault's copy.
   *
   * - `read-back`: every byte has just been downloaded from reliable packs.
   * - `listed`: the pack tables list every blob.
   * - `incomplete`: neither of the above.
   */
  readonly vaultCopy: 'read-back' | 'listed' | 'incomplete'
  /** Whether any member stores the file. This is false after a rebuild, for example. */
  readonly hasHolders: boolean
  /**
   * True if the file was chosen because the disks are filling up, rather than because of its age.
   */
  readonly isForRoom: boolean
}

/**
 * A plan step that makes a file cold, for one of these reasons:
 *
 * - `unused`: the file has not been read for the time that its policy specifies
 * - `disks-full`: the vault is the overflow, and the file is among the least recently used
 * - `no-holders`: the cluster has no copy of the file, so nothing is released
 */
export interface ReleaseStep {
  readonly fileId: FileId
  readonly reason: 'unused' | 'disks-full' | 'no-holders'
  /**
   * The segments that were not read back because they were already cold. The step is valid only as
   * long as they stay cold.
   */
  readonly skippedSegments?: readonly FileId[]
}

/**
 * Returns the step that makes a file cold, or undefined if the cluster must keep its copies
 * (invariant V4).
 */
export function planRelease(facts: ReleaseFacts): ReleaseStep | undefined {
  const { fileId, vaultCopy, hasHolders, isForRoom } = facts
  if (vaultCopy === 'read-back') return { fileId, reason: isForRoom ? 'disks-full' : 'unused' }
  return vaultCopy === 'listed' && !hasHolders ? { fileId, reason: 'no-holders' } : undefined
}
