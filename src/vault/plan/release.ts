/** Decides whether the cluster may give up its own copies of a file, so that the vault has the only one. Pure. */
import type { FileId } from '../../metadata/index.js'

export interface ReleaseFacts {
  /** A file or a segment whose policy allows it to be cold in this vault. */
  readonly fileId: FileId
  /**
   * What is known about the vault's copy. `read-back`: the store has just sent every byte, from reliable packs.
   * `listed`: the tables of the packs list every blob. `incomplete`: neither is true.
   */
  readonly vaultCopy: 'read-back' | 'listed' | 'incomplete'
  /** False if no member is a holder of the file, as after a rebuild. */
  readonly hasHolders: boolean
  /** True if it was chosen because the disks are filling up, and not because of its age. */
  readonly isForRoom: boolean
}

/**
 * Makes a file cold.
 *
 * - `unused`: it has not been read for as long as its policy says
 * - `disks-full`: the vault is the overflow, and the file is among those that were used least recently
 * - `no-holders`: the cluster has no copy, so no bytes are given up
 */
export interface ReleaseStep {
  readonly fileId: FileId
  readonly reason: 'unused' | 'disks-full' | 'no-holders'
  /** The segments that were not read back because they were cold. The step is valid only while they stay so. */
  readonly skippedSegments?: readonly FileId[]
}

/** Returns the step for one file, or undefined if it must stay as it is (invariant V4). */
export function planRelease(facts: ReleaseFacts): ReleaseStep | undefined {
  const { fileId, vaultCopy, hasHolders, isForRoom } = facts
  if (vaultCopy === 'read-back') return { fileId, reason: isForRoom ? 'disks-full' : 'unused' }
  return vaultCopy === 'listed' && !hasHolders ? { fileId, reason: 'no-holders' } : undefined
}
